import type { Address, ByteSocket, Listener, Network } from "../platform/network.ts";
import type { Platform } from "../platform/platform.ts";
import type { LimitLog } from "../platform/sched/limit-log.ts";
import { type OnTlsLimit, type TlsEndpoint, TlsFileError, type TlsRole } from "../platform/tls.ts";
import type { MemberConfig } from "../replica/config.ts";
import { StartError } from "../replica/start-error.ts";
import { endpointOptions, usesTls, warnAboutTls } from "./tls-settings.ts";

/** Incomplete handshakes of peers: a full listen backlog. */
const PEER_PENDING_MAX = 4096;
/** The part of the peer port's file descriptors that incomplete handshakes may hold. */
const PEER_PENDING_SHARE = 0.25;

/** The TLS layer of a member. Nothing is loaded until an address needs TLS. */
export class MemberTls {
  /** The given platform, with networks that honour `Address.tls`. */
  readonly platform: Platform;
  readonly #networks: readonly TlsNetwork[];

  constructor(config: MemberConfig, world: Platform, clientPendingMax: () => number) {
    const { peerConnectionsMax: peersMax = Infinity } = world;
    const pendingMax = Math.min(PEER_PENDING_MAX, Math.ceil(peersMax * PEER_PENDING_SHARE));
    const network = new TlsNetwork(config, world, "peer", () => pendingMax);
    const clientNetwork = new TlsNetwork(config, world, "client", clientPendingMax);
    const peerConnectionsMax = peersMax - (usesTls(config, "peer") ? pendingMax : 0);
    this.platform = { ...world, network, clientNetwork, peerConnectionsMax };
    this.#networks = [network, clientNetwork];
  }

  /** Checks the settings and loads the certificates. @throws StartError by rejection. */
  async open(limitLog: LimitLog): Promise<void> {
    for (const network of this.#networks) await network.open(limitLog.reachedAt);
  }

  /** Aborts handshakes in flight, and stops reloading files. */
  close(): void {
    for (const network of this.#networks) network.close();
  }
}

/** Adds one role's TLS to a network. Plaintext addresses pass through. */
class TlsNetwork implements Network {
  readonly #config: MemberConfig;
  readonly #world: Platform;
  readonly #network: Network;
  readonly #role: TlsRole;
  readonly #pendingMax: () => number;
  #loading: Promise<TlsEndpoint> | null = null;
  #endpoint: TlsEndpoint | null = null;
  #onLimit: OnTlsLimit | undefined;
  #isClosed = false;

  constructor(config: MemberConfig, world: Platform, role: TlsRole, pendingMax: () => number) {
    this.#config = config;
    this.#world = world;
    this.#network = role === "client" ? (world.clientNetwork ?? world.network) : world.network;
    this.#role = role;
    this.#pendingMax = pendingMax;
  }

  async open(onLimit: OnTlsLimit): Promise<void> {
    this.#onLimit = onLimit;
    warnAboutTls(this.#config, this.#role, this.#world.logger);
    if (usesTls(this.#config, this.#role)) await this.#loaded();
  }

  close(): void {
    this.#isClosed = true;
    this.#endpoint?.close();
  }

  listen(
    { tls, ...address }: Address,
    accept: (socket: ByteSocket) => void,
    ready: (result: Listener | Error) => void,
  ): void {
    if (tls === undefined) return this.#network.listen(address, accept, ready);
    this.#loaded().then((endpoint) => {
      this.#network.listen(address, (socket) => endpoint.accept(socket, tls, accept), ready);
    }, ready);
  }

  connect(
    { tls, ...remote }: Address,
    connected: (socket: ByteSocket) => void,
    failed: (error: Error) => void,
  ): void {
    const address = withLocalHost(this.#config, remote);
    if (tls === undefined) return this.#network.connect(address, connected, failed);
    const name = serverName(this.#config, address);
    const done = (result: ByteSocket | Error): void =>
      result instanceof Error ? failed(result) : connected(result);
    this.#loaded().then((endpoint) => {
      this.#network.connect(address, (socket) => endpoint.connect(socket, name, done), failed);
    }, failed);
  }

  #loaded(): Promise<TlsEndpoint> {
    return (this.#loading ??= this.#load());
  }

  async #load(): Promise<TlsEndpoint> {
    const options = endpointOptions(this.#config, this.#role, this.#pendingMax);
    if (this.#world.openTls === undefined) {
      throw new StartError("this platform does not support TLS", "Use http or unix URLs.");
    }
    this.#endpoint = await this.#world.openTls(options, this.#onLimit).catch((error: unknown) => {
      throw error instanceof TlsFileError ? new StartError(error.message, error.remedy) : error;
    });
    if (this.#isClosed) this.#endpoint.close();
    this.#world.logger.log("info", `starting with ${this.#role} TLS`, {
      "cert-file": options.certFile,
      "trusted-ca-file": options.trustedCaFile,
      "crl-file": options.crlFile,
      "cipher-suites": options.cipherSuites,
    });
    return this.#endpoint;
  }
}

/** The name for which a dialled peer's certificate must be valid. */
function serverName({ discoverySrv, peerTls }: MemberConfig, address: Address): string {
  // A forged SRV record could name any host that has a certificate from a public CA.
  if (discoverySrv !== "" && !peerTls.trustedCaFile) return discoverySrv;
  return address.kind === "tcp" ? address.host : address.path.replace(/:\d*$/u, "");
}

const IP_ADDRESS = /^[\d.]+$|:/u;
const LOOPBACK_OR_WILDCARD = /^(?:127\..*|0\.0\.0\.0|::1?)$/u;

/**
 * With the feature gate SetMemberLocalAddr, dials from the advertised IP address. Peers compare the
 * source address with the certificate, and a host with several addresses could choose another.
 */
function withLocalHost(config: MemberConfig, remote: Address): Address {
  if (!config.featureGates.SetMemberLocalAddr || remote.kind === "unix") return remote;
  const localHost = config.initialAdvertisePeerUrls
    .map(({ address }) => (address.kind === "tcp" ? address.host : ""))
    .find((host) => IP_ADDRESS.test(host) && !LOOPBACK_OR_WILDCARD.test(host));
  return localHost === undefined ? remote : { ...remote, localHost };
}
