// The flags of `skein grpc-proxy start`: those of etcd's proxy, and a few for the cache.

import { isLoopback } from "../../base/address.ts";
import { WATCHES_MAX_DEFAULT } from "../../programs/grpc-proxy/watch-limit.ts";
import { type FlagSet, type FlagSpec } from "../common/flags.ts";
import { checkTlsVersions } from "../server/flags/tls-versions.ts";
import { flag } from "./command.ts";
import { CLIENT_FLAGS } from "./client-flags.ts";
import { DISCOVERY_FLAGS } from "./discover.ts";
import { CORS_FLAG, LISTENER_TLS_FLAGS, METRICS_FLAG, parseAddress } from "./listen.ts";
import { PROCESS_FLAGS } from "./run-program.ts";

/** All flags of the proxy. */
export const GRPC_PROXY_FLAGS: readonly FlagSpec[] = [
  flag("listen-addr", "string", "127.0.0.1:23790", "address for gRPC and HTTP"),
  flag("advertise-client-url", "string", "127.0.0.1:23790", "address that the member list shows"),
  flag("endpoints-auto-sync-interval", "duration", "0", "how often to refresh the member list"),
  flag("resolver-prefix", "string", "", "key prefix under which proxies register"),
  flag("resolver-ttl", "int", "0", "lease time of the registration, in seconds"),
  flag("namespace", "string", "", "prefix for the keys of all requests"),
  flag("shard-routing", "bool", "true", "with shards, send requests to members that have the key"),
  flag("cache-entries", "int", "2048", "most responses in the cache; 0 turns it off"),
  flag("cache-max-staleness", "duration", "0", "how long to serve cache hits unchecked"),
  flag("max-send-bytes", "int", "1572864", "largest request to send to the cluster"),
  flag("max-recv-bytes", "int", "2147483647", "largest response to accept from the cluster"),
  flag("max-watches", "int", `${WATCHES_MAX_DEFAULT}`, "most watches that cannot be merged"),
  flag("dial-keepalive-time", "duration", "0s", "idle time before a member is pinged; 0: never"),
  flag(
    "dial-keepalive-timeout",
    "duration",
    "20s",
    "how long a ping may take; 0 allows any silence",
  ),
  flag("permit-without-stream", "bool", "false", "ping members even when no call is in flight"),
  flag("grpc-keepalive-min-time", "duration", "5s", "least time between two pings of a client"),
  flag("grpc-keepalive-interval", "duration", "2h", "idle time before a client is pinged"),
  flag("grpc-keepalive-timeout", "duration", "20s", "how long a client may take to answer a ping"),
  flag("max-concurrent-streams", "int", "4294967295", "most calls at once on a client connection"),
  flag("allow-clients-without-cert", "bool", "false", "let any host use the proxy's --cert"),
  flag("auto-tls", "bool", "false", "serve TLS with a self-signed certificate"),
  flag("data-dir", "string", "default.proxy", "directory for the certificate of --auto-tls"),
  flag("self-signed-cert-validity", "int", "1", "years for which that certificate is valid"),
  flag("listen-cipher-suites", "strings", "", "TLS 1.2 cipher suites for clients, by Go's names"),
  flag("tls-min-version", "string", "TLS1.2", "lowest TLS version for clients: TLS1.2 or TLS1.3"),
  flag("tls-max-version", "string", "", "highest TLS version for clients"),
  flag("enable-pprof", "bool", "false", "serve profiles at /debug/pprof/"),
  flag("debug", "bool", "false", "the same as --log-level debug"),
  flag("experimental-serializable-ordering", "bool", "false", "reads never go back in revision"),
  flag("experimental-enable-grpc-logging", "bool", "false", "log every call, without its content"),
  flag("experimental-leasing-prefix", "string", "", "not supported"),
  ...CLIENT_FLAGS,
  ...DISCOVERY_FLAGS,
  ...LISTENER_TLS_FLAGS,
  CORS_FLAG,
  METRICS_FLAG,
  ...PROCESS_FLAGS,
];

/** What is wrong with the flags, in etcd's words where it has some; null if nothing is. */
export function problemOf(flags: FlagSet): string | null {
  const prefix = flags.text("resolver-prefix");
  const ttl = flags.number("resolver-ttl");
  if (prefix !== "" && ttl < 1n) return `invalid resolver-ttl ${ttl}`;
  if (prefix === "" && ttl > 0n) return 'invalid resolver-prefix ""';
  if (prefix !== "" && flags.text("advertise-client-url") === "") {
    return 'invalid advertise-client-url ""';
  }
  if (flags.flag("auto-tls") && flags.number("self-signed-cert-validity") <= 0n) {
    return "selfSignedCertValidity is invalid,it should be greater than 0";
  }
  for (const name of [
    "max-send-bytes",
    "max-recv-bytes",
    "max-concurrent-streams",
    "max-watches",
  ]) {
    if (flags.number(name) < 1n) return `--${name} must be positive`;
  }
  if (flags.text("experimental-leasing-prefix") !== "") {
    return "--experimental-leasing-prefix is not supported; without it, reads stay linearizable";
  }
  const isStale = flags.durationMs("cache-max-staleness") > 0;
  if (isStale && flags.flag("experimental-serializable-ordering")) {
    return "--cache-max-staleness cannot be combined with --experimental-serializable-ordering";
  }
  // A certificate may be all that protects the cluster, so the proxy must ask for one too.
  const lendsCertificate = flags.text("cert") !== "" && flags.text("trusted-ca-file") === "";
  const isPublic = !isLoopback(parseAddress(flags.text("listen-addr")));
  if (lendsCertificate && isPublic && !flags.flag("allow-clients-without-cert")) {
    return (
      "any host could reach the cluster with the proxy's --cert. Set --trusted-ca-file, or " +
      "--allow-clients-without-cert if the cluster requires users to log in"
    );
  }
  const min = flags.text("tls-min-version");
  const max = flags.text("tls-max-version");
  return checkTlsVersions(min, max, flags.list("listen-cipher-suites"), "--listen-cipher-suites");
}
