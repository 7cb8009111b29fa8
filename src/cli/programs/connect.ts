// How a tool connects to its cluster.

import { X509Certificate } from "node:crypto";
import { trimAscii } from "../../base/text.ts";
import { loadCertificates } from "../../client/tls.ts";
import { Client, type ClientOptions, TlsConfigError, type TlsOptions } from "../../client/index.ts";
import { Exit, ToolError } from "../../base/terminal/exit.ts";
import { readPassword } from "../common/credentials.ts";
import { type FlagSet, UsageError } from "../common/flags.ts";
import { logOutages } from "../common/outage.ts";
import type { ProgramContext } from "./run-program.ts";

/** Members close a connection that pings too often, so gRPC clients have this minimum. */
export const PING_INTERVAL_MIN_MS = 10_000;

/** The TLS settings in `CLIENT_FLAGS`; no `tls` if none is set. */
export function clientTls(flags: FlagSet): { readonly tls?: TlsOptions } {
  const caFile = flags.text("cacert");
  const certFile = flags.text("cert");
  const keyFile = flags.text("key");
  const tls = {
    ...(caFile === "" ? {} : { caFile }),
    ...(certFile === "" ? {} : { certFile }),
    ...(keyFile === "" ? {} : { keyFile }),
    ...(flags.flag("insecure-skip-tls-verify") ? { insecureSkipVerify: true } : {}),
  };
  return Object.keys(tls).length === 0 ? {} : { tls };
}

/** The common name of the client certificate, if it has one. @throws TlsConfigError */
export function commonNameOf(tls: TlsOptions): string | undefined {
  const { cert } = loadCertificates(tls);
  if (cert === undefined) return undefined;
  // Node has no `subject` for an empty one.
  return /^CN=(.+)$/m.exec(`${new X509Certificate(cert).subject}`)?.[1];
}

/** The user of a client, only for display and for the choice of key ranges. It is not verified. */
export function userOf({ token, auth, tls = {} }: ClientOptions): string | undefined {
  if (token === undefined) return auth?.username ?? commonNameOf(tls);
  const claims = Buffer.from(token.split(".")[1] ?? "", "base64url").toString();
  return /"username": *"([^"\\]+)"/.exec(claims)?.[1];
}

/** The settings in `CLIENT_FLAGS`. @throws ToolError if the password is missing or unreadable. */
export function clientOptions(flags: FlagSet): ClientOptions {
  const endpoints = flags.list("endpoints").map(trimAscii);
  for (const name of ["dial-timeout", "keepalive-timeout"]) {
    if (flags.durationMs(name) <= 0) throw new UsageError(`--${name} must be positive`);
  }
  const connectTimeoutMs = flags.durationMs("dial-timeout");
  const keepalive = {
    timeMs: Math.max(flags.durationMs("keepalive-time"), PING_INTERVAL_MIN_MS),
    timeoutMs: flags.durationMs("keepalive-timeout"),
    withoutStream: false,
  };
  return { endpoints, connectTimeoutMs, keepalive, ...clientTls(flags), ...login(flags) };
}

function login(flags: FlagSet): Pick<ClientOptions, "auth"> {
  const user = flags.text("user");
  if (user === "") return {};
  const file = flags.text("password-file");
  const password = file === "" ? flags.text("password") : readPassword(file);
  if (password !== "") return { auth: { username: user, password } };
  const colon = user.indexOf(":");
  if (colon < 0) throw new ToolError(Exit.error, "--user needs --password or --password-file");
  return { auth: { username: user.slice(0, colon), password: user.slice(colon + 1) } };
}

/**
 * Creates a client that is closed at shutdown. It connects and logs in with its first call, so the
 * cluster need not be up yet. @throws ToolError for bad endpoints or certificates.
 */
export function connect(context: ProgramContext, options: ClientOptions): Client {
  try {
    if (options.tls !== undefined) refusePlainEndpoints([options.endpoints ?? []].flat());
    const client = new Client(options);
    context.onStop(() => client.close());
    context.onStop(logOutages(client, (...line) => context.platform.logger.log(...line)));
    return client;
  } catch (error) {
    if (!(error instanceof RangeError || error instanceof TlsConfigError)) throw error;
    throw new ToolError(Exit.error, error.message);
  }
}

/** Call it if a TLS flag for the cluster is set. @throws ToolError if an endpoint ignores it. */
export function refusePlainEndpoints(endpoints: readonly string[]): void {
  const plain = endpoints.find((each) => /^http:\/\//i.test(trimAscii(each)));
  if (plain === undefined) return;
  const remedy = "Use https, or remove the TLS flags and their ETCDCTL_ variables.";
  throw new ToolError(Exit.error, `TLS settings do not apply to ${plain}. ${remedy}`);
}
