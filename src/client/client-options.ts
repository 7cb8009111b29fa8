import type { ClientPlatform, TlsOptions } from "./platform.ts";
import type { RetryNotice } from "./transport/channel.ts";
import type { Keepalive } from "./transport/connection.ts";

/** Where and how to connect. */
export interface ClientOptions {
  /**
   * Instead of `endpoints` and `auth`: `https://user:password@host1:2379,host2:2379`. The login is
   * optional and percent-encoded: write `%` as `%25` and `,` as `%2C`.
   */
  readonly url?: string | undefined;
  /**
   * `host:port`, `http://…`, `https://…` or `unix:…`, in an array or separated by commas. Default:
   * `127.0.0.1:2379`. An undefined or empty value, as from an unset variable, is an error.
   */
  readonly endpoints?: readonly string[] | string | undefined;
  /**
   * Instead of `endpoints`: the endpoints of each cluster of a federation, the preferred one first.
   * The client uses one cluster at a time, and moves to another when that one stops serving.
   * It does not use a cluster that was wiped, restored or rolled back: see `ClusterHistoryError`.
   */
  readonly clusters?: readonly (readonly string[] | string)[] | undefined;
  /**
   * The endpoints of learners that run with `--learner-reads`, or one address for all of them. They
   * get the reads of keys and the watches, and `endpoints` gets all other calls. While no replica
   * serves, `endpoints` gets everything. Reads stay linearizable. Not together with `clusters`.
   */
  readonly readReplicas?: readonly string[] | string | undefined;
  /** Certificates. If this is given, endpoints without a scheme use TLS. */
  readonly tls?: TlsOptions;
  /**
   * User name and password. The client logs in before the first call, and again whenever the server
   * rejects its token.
   */
  readonly auth?: { readonly username: string; readonly password: string };
  /** A fixed auth token, such as a JWT. It takes precedence over `auth` and is never refreshed. */
  readonly token?: string;
  /**
   * Default timeout of all calls except watches, in ms; `Infinity` for none. Without it, a call
   * fails after `connectTimeoutMs` if no endpoint can be reached, and after 30 s if no member
   * responds. The 30 s do not apply to streams, `compact`, `defragment`, hashes and `call`.
   */
  readonly timeoutMs?: number;
  /** How long a connection may take to open, in ms. Default: 5000. */
  readonly connectTimeoutMs?: number;
  /**
   * How the client detects a dead connection. By default, it checks a connection that has calls in
   * flight and has been silent for 2 s. That check is not a ping, so servers do not limit it. Null
   * turns the check off.
   *
   * An object adds HTTP/2 pings, of which servers allow one per 5 s. The timeout of the pings then
   * decides when a write to a silent member fails.
   */
  readonly keepalive?: Keepalive | null;
  /** The largest request. Default: 2 MiB. */
  readonly maxSendBytes?: number;
  /** The largest response; a watch has `maxBatchBytes` instead. Default: 2 GiB - 1. */
  readonly maxReceiveBytes?: number;
  /** Maximum attempts per call. Default: 100. */
  readonly retriesMax?: number;
  /** Called for every attempt that failed and is followed by another. */
  readonly onRetry?: (notice: RetryNotice) => void;
  /**
   * In a sharded cluster, a busy client sends each request to an endpoint whose member has the key.
   * False turns that off, and so do `clusters` and `readReplicas`. Default: true.
   */
  readonly shardRouting?: boolean;
  /** Sockets and timers; for tests. */
  readonly platform?: ClientPlatform;
}
