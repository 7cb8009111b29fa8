/** `skein grpc-proxy` on the benchmark's own host, in front of Skein or etcd. */
import { spawn } from "node:child_process";
import { closeSync, openSync } from "node:fs";
import { waitFor } from "../../test/until.ts";
import {
  commandOf,
  createCertificates,
  isListening,
  type StartOptions,
  type TlsSettings,
} from "../servers.ts";
import type { HostedMember } from "./cluster.ts";
import { clientIpOf, HOSTS, OWN_IP, peerIpOf } from "./network.ts";

/** The address of the proxy, as `host:port`. */
export const PROXY_ADDRESS = `${OWN_IP}:23790`;

/** Writes certificates into `dir`, for the members on all hosts and for the proxy. */
export function createHostCertificates(dir: string): Promise<TlsSettings> {
  return createCertificates(dir, [OWN_IP, ...HOSTS.map(clientIpOf), ...HOSTS.map(peerIpOf)]);
}

/** Starts the proxy with mutual TLS on both sides. `cluster` says which Skein runs it. */
export async function startProxy(
  cluster: StartOptions & { readonly tls: TlsSettings },
  members: readonly HostedMember[],
  logFile: string,
): Promise<Disposable> {
  const [file, ...args] = [
    ...commandOf({ ...cluster, name: "skein" }),
    ...["grpc-proxy", "start", ...cluster.tls.proxyFlags],
    `--endpoints=${members.map(({ tlsUrl }) => tlsUrl).join()}`,
    `--listen-addr=${PROXY_ADDRESS}`,
  ];
  const log = openSync(logFile, "w");
  using stack = new DisposableStack();
  stack.use(spawn(file!, args, { stdio: ["ignore", log, log] }));
  closeSync(log);
  await waitFor("the proxy", () => isListening(PROXY_ADDRESS));
  return stack.move();
}
