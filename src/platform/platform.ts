import type { MetricsRegistry } from "../base/metrics/registry.ts";
import type { Clock } from "./clock.ts";
import type { Crypto } from "./crypto.ts";
import type { Disk } from "./disk.ts";
import type { Gzip } from "./gzip.ts";
import type { LogFile, LogRotation } from "./log-file.ts";
import type { Logger } from "./logger.ts";
import type { Network } from "./network.ts";
import type { Random } from "./random.ts";
import type { Resolver } from "./resolver.ts";
import type { OnTlsLimit, TlsEndpoint, TlsEndpointOptions } from "./tls.ts";

/**
 * Everything outside that a member uses. The real one is in platform/node, the simulated one in
 * sim/world.
 */
export interface Platform {
  /** The release of Skein that runs. A simulated member has none. */
  readonly skeinVersion?: string;
  readonly clock: Clock;
  readonly disk: Disk;
  readonly network: Network;
  /** The network for client listeners, with a connection limit. Defaults to `network`. */
  readonly clientNetwork?: Network;
  /** The connection limit of `clientNetwork`. */
  readonly clientConnectionsMax?: number;
  /** How many connections the peer port may have; no limit without it. */
  readonly peerConnectionsMax?: number;
  /** The memory limit of the cgroup or the machine; unlimited if absent. */
  readonly memoryLimitBytes?: number;
  /** Memory that the platform's threads take, which the memory budget must leave to them. */
  readonly reservedMemoryBytes?: number;
  /** For tests; see `BufferPool.overwrites`. */
  readonly overwritesBuffers?: boolean;
  /**
   * True while output piles up because the platform's threads cannot send it fast enough. A client
   * that does not read never causes this. Absent if a write does its work before it returns.
   */
  readonly isNetworkBehind?: (() => boolean) | undefined;
  /** Loads certificates. Absent if there is no TLS. @throws TlsFileError by rejection. */
  readonly openTls?: (options: TlsEndpointOptions, onLimit?: OnTlsLimit) => Promise<TlsEndpoint>;
  readonly resolver: Resolver;
  readonly random: Random;
  readonly crypto: Crypto;
  readonly logger: Logger;
  /** Opens a file for the audit log. @throws Error */
  readonly openLogFile?: (path: string, rotation: LogRotation) => LogFile;
  /** One for each member; its parts use it as `Metrics`. */
  readonly metrics: MetricsRegistry;
  readonly gzip?: Gzip;
}
