/** The rows of `npm run bench -- cores`, and what follows from their figures. */

/**
 * A target is the highest acceptable ratio of Skein's main thread to all threads of etcd. At 0.125,
 * one thread equals eight perfectly used cores. A fifth of etcd's write is serial.
 */
export const ROWS = {
  lease: { label: "update of a node lease", target: 0.2 },
  pod: { label: "update of a pod", target: 0.25 },
  "list-500": { label: "list in pages of 500, per pod", target: 0.125 },
  "list-10000": { label: "list in pages of 10,000, per pod", target: 0.125 },
  "list-older": { label: "list at an older revision, per pod", target: 0.125 },
  stream: { label: "RangeStream, per pod", target: 0.125 },
  "catch-up": { label: "watch catch-up, per event", target: 0.25 },
  get: { label: "linearizable get", target: 0.125 },
  connect: { label: "new connection and a get", target: 0.125 },
  "fan-out": { label: "event to many connections, each", target: 0.125 },
  "keep-alive": { label: "keep-alive, one lease a connection", target: 0.125 },
  compaction: { label: "compaction, per stored pod", target: 0.5 },
} as const;
export type RowName = keyof typeof ROWS;

/** The leader's CPU time for one unit of a row, in µs. */
export interface Cost {
  readonly main: number;
  readonly busiestOther: number;
  readonly all: number;
}

/** The cost of one of `units`, from the CPU times of the threads of the process `pid`. */
export function costOf(
  pid: number,
  before: ReadonlyMap<number, number>,
  after: ReadonlyMap<number, number>,
  units: number,
): Cost {
  const used = (id: number): number => (after.get(id)! - (before.get(id) ?? 0)) / units;
  const others = [...after.keys()].filter((id) => id !== pid).map(used);
  return {
    main: used(pid),
    busiestOther: Math.max(0, ...others),
    all: others.reduce((sum, us) => sum + us, used(pid)),
  };
}

const CORES = 8;
/** The part of etcd's CPU time for a write that cannot run in parallel. */
const ETCD_SERIAL_WRITE = 1 / 5;

/** The least time for a unit of a row on a saturated machine with eight cores, in µs. */
export function onEightCores(row: RowName, skein: Cost, etcd: Cost) {
  const isWrite = row === "lease" || row === "pod";
  return {
    skein: Math.max(skein.main, skein.all / CORES),
    etcd: etcd.all * (isWrite ? ETCD_SERIAL_WRITE : 1 / CORES),
  };
}

export const EIGHT_CORES_MODEL = `**These figures are calculated, not measured.** They follow from
the [CPU times](#cpu-time-by-thread), and are the least time that a saturated leader needs for
a request. For Skein, with I/O threads, that is the time of its main thread, or an eighth of all
threads if that is more. For etcd it is an eighth of its CPU time, or a fifth for updates, which are
partly serial. That favours etcd, which runs a compaction or a single list on about one core.`;

const PODS_PER_NODE = 10;
/** Kubernetes reports a node's status, compacts and verifies its caches about this often. */
const PERIOD_SECONDS = 300;
/** The units of each row that one node causes on a member in a second. */
const UNITS_PER_NODE: Partial<Record<RowName, number>> = {
  // An event costs about as much as a lease, and a node's status as much as a pod.
  lease: 0.1 + 0.004,
  pod: 0.02 + 1 / PERIOD_SECONDS,
  "list-older": PODS_PER_NODE / PERIOD_SECONDS,
  compaction: PODS_PER_NODE / PERIOD_SECONDS,
};
/** The time of each second for which a thread may be busy. The rest is for bursts. */
const BUSY_US_MAX = 700_000;

export const NODE_MODEL = `The number of nodes is calculated, not measured. Each second a node
causes 0.1 lease updates, 0.02 pod updates and 0.004 events. Every five minutes it reports its
status, and its ${PODS_PER_NODE} pods are listed and compacted. No thread of the leader may
be busy for more than 70 % of the time, and each has a core of its own.`;

/** The Kubernetes nodes that a cluster with these costs carries. NaN if a needed row is missing. */
export function nodesCarried(costs: ReadonlyMap<string, Cost>): number {
  const usPerNode = (thread: keyof Cost): number =>
    Object.entries(UNITS_PER_NODE).reduce(
      (sum, [row, units]) => sum + units * (costs.get(row)?.[thread] ?? NaN),
      0,
    );
  return BUSY_US_MAX / Math.max(usPerNode("main"), usPerNode("busiestOther"));
}
