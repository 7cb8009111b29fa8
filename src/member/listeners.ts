import type { Address, ByteSocket, Listener, Network } from "../platform/network.ts";
import { httpUrl, isSecure, type MemberConfig, type MemberUrl } from "../replica/config.ts";
import { StartError } from "../replica/start-error.ts";
import type { Logger } from "../platform/logger.ts";

/** The purpose of a listener, as in the name of its flag `--listen-KIND-urls`. */
export type ListenerKind = "client" | "client-http" | "metrics" | "peer";

/** The flag that must change together with a listen flag. */
const ADVERTISE_FLAGS: Partial<Record<ListenerKind, string>> = {
  client: "--advertise-client-urls",
  peer: "--initial-advertise-peer-urls",
};

const DEFAULT_CLIENT_URL = "http://localhost:2379";
/**
 * A server that has the default client port usually has the default peer port too. The new name
 * also selects another data directory, and an initial cluster with the new peer URL.
 */
const SECOND_SERVER =
  "These flags start a separate, empty server beside it: --name=second " +
  "--listen-client-urls=http://localhost:12379 --advertise-client-urls=http://localhost:12379 " +
  "--listen-peer-urls=http://localhost:12380 --initial-advertise-peer-urls=http://localhost:12380";

/** Listening sockets that are closed together. Every listener of a member is opened here. */
export class Listeners {
  readonly #network: Network;
  readonly #reusePort: boolean;
  readonly #open: Listener[] = [];
  #isClosed = false;

  constructor(network: Network, reusePort = false) {
    this.#reusePort = reusePort;
    this.#network = network;
  }

  /**
   * Listens on `urls` and passes their connections to `server`. Resolves with the URLs as bound.
   * @throws StartError by rejection; the URLs bound so far stay open until `close`.
   */
  async bind(
    kind: ListenerKind,
    urls: readonly MemberUrl[],
    server: { accept(socket: ByteSocket): void },
  ): Promise<MemberUrl[]> {
    const accept = (socket: ByteSocket): void =>
      this.#isClosed ? socket.destroy() : server.accept(socket);
    const bound: MemberUrl[] = [];
    for (const group of byListener(kind, urls)) {
      const listener = await new Promise<Listener | Error>((resolve) => {
        const address = { ...listenAddress(kind, group), reusePort: this.#reusePort };
        this.#network.listen(address, accept, resolve);
      });
      if (listener instanceof Error) throw listenError(kind, group[0]!.text, listener);
      if (this.#isClosed) listener.close();
      else this.#open.push(listener);
      bound.push(...group.map((url) => boundUrl(url, listener.address)));
    }
    return bound;
  }

  /** Stops accepting connections; established ones stay open. Idempotent. */
  close(): void {
    this.#isClosed = true;
    for (const listener of this.#open.splice(0)) listener.close();
  }
}

/** As in etcd, an http and an https client URL with the same address share one listener. */
function byListener(kind: ListenerKind, urls: readonly MemberUrl[]): Iterable<MemberUrl[]> {
  const mayShare = kind === "client" || kind === "client-http";
  return Map.groupBy(urls, ({ address }, at) => (mayShare ? JSON.stringify(address) : at)).values();
}

function listenAddress(kind: ListenerKind, group: readonly MemberUrl[]): Address {
  const { address } = group[0]!;
  if (!group.some(isSecure)) return address;
  const tls = {
    offersHttp2: kind !== "peer",
    allowsPlaintext: !group.every(isSecure),
    // etcd makes this check on metrics listeners too.
    checksRemoteAddress: address.kind === "tcp" && (kind === "peer" || kind === "metrics"),
  };
  return { ...address, tls };
}

/** The URL as configured, or with the port that the system chose if its port was 0. */
export function boundUrl(url: MemberUrl, address: Address): MemberUrl {
  if (address.kind === "unix" || url.address.kind === "unix" || url.address.port !== 0) return url;
  return httpUrl(address.host, address.port, isSecure(url) ? "https" : "http");
}

function listenError(kind: ListenerKind, url: string, error: Error): StartError {
  const flag = `--listen-${kind}-urls`;
  if (!error.message.includes("EADDRINUSE")) {
    const remedy = `Choose an address of this machine with ${flag}.`;
    return new StartError(`cannot listen on ${url}: ${error.message}`, remedy, error);
  }
  const flags = kind in ADVERTISE_FLAGS ? `${flag} and ${ADVERTISE_FLAGS[kind]}` : flag;
  const remedy = `Stop that process, or choose other ports with ${flags}.`;
  const example = url === DEFAULT_CLIENT_URL ? ` ${SECOND_SERVER}` : "";
  return new StartError(`${url} is taken by another process`, remedy + example, error);
}

/** Logs etcd's line for each client listener. `clientUrls` are --listen-client-urls as bound. */
export function logClientListeners(
  logger: Logger,
  config: MemberConfig,
  clientUrls: readonly string[],
): void {
  const log = (url: string, traffic: string): void => {
    const how = /^(https|unixs):/.test(url)
      ? "securely"
      : "insecurely; this is strongly discouraged!";
    const address = url.replace(/^\w+:(\/\/)?/, "");
    logger.log("info", `serving client traffic ${how}`, { traffic, address });
  };
  const isSplit = config.listenClientHttpUrls.length > 0;
  for (const url of clientUrls) log(url, isSplit ? "grpc" : "grpc+http");
  for (const url of config.listenClientHttpUrls) log(url.text, "http");
}
