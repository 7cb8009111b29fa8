import { overwritesBuffers } from "./io/ring-buffers.ts";
import { totalmem } from "node:os";
import { MetricsRegistry } from "../../base/metrics/registry.ts";
import type { Disk } from "../disk.ts";
import type { Logger } from "../logger.ts";
import type { Platform } from "../platform.ts";
import { NodeClock } from "./clock.ts";
import { nodeCrypto } from "./crypto.ts";
import { NodeDisk, type NodeDiskOptions } from "./disk.ts";
import type { IoThreads } from "./io/io-threads.ts";
import { openLogFile } from "./log-file.ts";
import { NodeNetwork, type SocketTraffic } from "./network.ts";
import { ownVersion } from "./assets.ts";
import { maxDescriptors, registerProcessMetrics } from "./process-metrics.ts";
import { NodeRandom } from "./random.ts";
import { NodeResolver } from "./resolver.ts";
import type { NodeTls } from "./tls/endpoint.ts";

/**
 * Open files and sockets that clients cannot use: they are for the log, the database, calls to
 * other members and Node itself. etcd reserves 150.
 */
const RESERVED_DESCRIPTORS = 256;
/**
 * Connections to the peer port, if a quarter of all descriptors is not less. A member in Skein
 * needs some 130, mostly for leases; one in etcd has no limit.
 */
const PEER_CONNECTIONS_MAX = 4096;
/**
 * An I/O thread accepts peers while the main thread is busy. It may exceed the peer port's limit by
 * this many, for which the main thread then closes idle connections.
 */
const PEER_CONNECTIONS_EXTRA = 32;

/** The platform of a real process, with its means to close it. */
export interface NodePlatform extends Platform {
  readonly clock: NodeClock;
  readonly memoryLimitBytes: number;
  /** The main thread's work on client connections. With I/O threads, its counts stay 0. */
  readonly clientTraffic: SocketTraffic;
  /** Ends the disk thread. To be called after the member has closed. */
  close(): void;
}

/** The oldest Node that runs a member, as in `engines` of package.json. */
const OLDEST_NODE = { major: 26, minor: 10 };

/**
 * Checks that this runtime can run a member. npm only warns of a Node that is too old.
 * @throws Error if it cannot.
 */
export function requireMemberNode(
  storage: "in memory" | "on disk",
  versions: { readonly node: string } = process.versions,
): void {
  if (storage === "on disk") requireNodeForDisk(versions);
  // Bun and Deno name a version of Node that says little about them.
  if (otherRuntime(versions) !== undefined) return;
  const [major = 0, minor = 0] = versions.node.split(".").map(Number);
  if ((major - OLDEST_NODE.major || minor - OLDEST_NODE.minor) >= 0) return;
  const oldest = `${OLDEST_NODE.major}.${OLDEST_NODE.minor}`;
  throw new Error(`a Skein member needs Node ${oldest} or newer, and this is ${versions.node}`);
}

function otherRuntime(versions: object): string | undefined {
  return ["Bun", "Deno"].find((name) => name.toLowerCase() in versions);
}

/**
 * Checks that this is Node itself. Bun and Deno lack interfaces that the disk threads use.
 * @throws Error with the remedy, in those runtimes.
 */
export function requireNodeForDisk(versions: object = process.versions): void {
  const runtime = otherRuntime(versions);
  if (runtime === undefined) return;
  throw new Error(
    `Skein cannot keep a data directory in ${runtime}: run this program with Node, ` +
      "or use a member in memory, such as that of skeindb/testing",
  );
}

/** The memory limit of the cgroup or the machine, in bytes. */
export function systemMemoryBytes(): number {
  // libuv reads the limit of cgroup v1 or v2. Without one it reports 0 or a huge number.
  return Math.min(process.constrainedMemory() || Infinity, totalmem());
}

/**
 * The platform of the operating system, for one member. `givenDisk` replaces the file system. With
 * `io`, sockets and TLS run in those threads.
 */
export function nodePlatform(
  logger: Logger,
  givenDisk?: Disk,
  io?: IoThreads,
  startCopier?: NodeDiskOptions["startCopier"],
): NodePlatform {
  if (givenDisk === undefined) requireMemberNode("on disk");
  // One wake-up by an I/O thread can bring many requests, so a busy loop would seem quiet.
  const disk = givenDisk ?? new NodeDisk({ mayBlock: io === undefined, startCopier });
  const metrics = new MetricsRegistry();
  const clock = new NodeClock();
  registerProcessMetrics(metrics, clock);
  // It is read now, because an upgrade may replace the package while this process runs.
  const skeinVersion = ownVersion();
  const help = "Always 1; the label has the version of Skein.";
  metrics.collected({ name: "skein_version", help, type: "gauge", labels: ["version"] }, (emit) =>
    emit(1, [skeinVersion]),
  );
  io?.registerMetrics(metrics);
  const descriptorsMax = maxDescriptors() || Infinity;
  const peersMax = Math.min(PEER_CONNECTIONS_MAX, Math.floor(descriptorsMax / 4));
  const clientsMax = clientConnectionsMax(descriptorsMax - peersMax);
  const resolver = new NodeResolver();
  const localClients = new NodeNetwork({ maxConnections: clientsMax });
  let tls: NodeTls | undefined;
  return {
    skeinVersion,
    clock,
    disk,
    network:
      io?.network("peer", peersMax + PEER_CONNECTIONS_EXTRA) ?? new NodeNetwork({ resolver }),
    peerConnectionsMax: peersMax,
    clientConnectionsMax: clientsMax,
    clientNetwork: io?.network("client", clientsMax) ?? localClients,
    clientTraffic: localClients.traffic,
    memoryLimitBytes: systemMemoryBytes(),
    overwritesBuffers: overwritesBuffers(),
    reservedMemoryBytes: io?.reservedBytes ?? 0,
    isNetworkBehind: io?.isBehind,
    openTls: async (options, onLimit) => {
      const { NodeTls } = await import("./tls/endpoint.ts");
      tls ??= new NodeTls({ clock, logger, metrics, newHandshaker: io?.newHandshaker });
      return tls.open(options, onLimit);
    },
    resolver,
    random: new NodeRandom(),
    crypto: nodeCrypto,
    logger,
    openLogFile,
    metrics,
    close: () => {
      resolver.cancel();
      if (disk instanceof NodeDisk) disk.close(() => {});
    },
  };
}

/**
 * How many connections clients may have when the process may open `descriptorsMax` files and
 * sockets for them and itself. A member that cannot open the next segment of its log stops.
 */
export function clientConnectionsMax(descriptorsMax: number): number {
  return Math.max(descriptorsMax - RESERVED_DESCRIPTORS, Math.floor(descriptorsMax / 2));
}
