/** The rows of the everyday table. A round runs them in this order on one pair of clusters. */
import { setTimeout as sleep } from "node:timers/promises";
import { load, type LoadFlags } from "../loader.ts";
import { exactCpuMs, memoryOf } from "../proc.ts";
import { requireVerified } from "../round.ts";
import type { Target, TlsSettings } from "../servers.ts";
import { measure as measureStreams } from "../streams/driver.ts";
import { EIGHT_CORES } from "./eight-cores.ts";

/** One line of the table. Its targets are the highest Skein ÷ etcd for one and three members. */
export interface Figure {
  readonly label: string;
  readonly unit: string;
  readonly targets: readonly number[];
}

export const FIGURES = {
  coldCpu: { label: "CPU, light load, first 30 s", unit: "ms/s", targets: [1, 1] },
  warmCpu: {
    label: "CPU, light load, after 10 min",
    unit: "ms/s",
    targets: [0.5, 0.5],
  },
  idleCpu: { label: "CPU, idle", unit: "ms/s", targets: [0.7, 0.7] },
  rss: { label: "RSS, light load, after 10 min", unit: "MiB", targets: [1.5, 1.5] },
  anonymous: { label: "Anonymous memory, light load, after 10 min", unit: "MiB", targets: [] },
  eightCoresCpu: { label: `CPU, light load, ${EIGHT_CORES}`, unit: "ms/s", targets: [0.5, 0.5] },
  eightCoresRss: { label: `RSS, light load, ${EIGHT_CORES}`, unit: "MiB", targets: [1.5, 1.5] },
  eightCoresAnonymous: {
    label: `Anonymous memory, light load, ${EIGHT_CORES}`,
    unit: "MiB",
    targets: [],
  },
  coldWatchP99: { label: "Put to watch event, p99, cold", unit: "ms", targets: [1, 1] },
  warmWatchP99: { label: "Put to watch event, p99, warm", unit: "ms", targets: [1, 1] },
  smallPut: { label: "CPU per saturating put of 256 B", unit: "µs", targets: [0.2] },
  largePut: {
    label: "CPU per saturating put of 1 KiB",
    unit: "µs",
    targets: [0.2, 0.3],
  },
  refused: { label: "Puts refused with 10,000 in flight", unit: "%", targets: [0, 0] },
  peakRss: { label: "Memory, peak with 10,000 in flight", unit: "MiB", targets: [] },
} as const satisfies Record<string, Figure>;

export type FigureId = keyof typeof FIGURES;
export type Values = Partial<Record<FigureId, number>>;

/** What a row is measured on. `scale` shortens it: 1 is the recorded length. */
export interface Subject {
  readonly cluster: Target;
  readonly tls: TlsSettings | undefined;
  readonly scale: number;
}

export interface Row {
  readonly name: string;
  /** Light rows run on both clusters at once, so that both meet the same disturbances. */
  readonly isLight: boolean;
  measure(subject: Subject): Promise<Values>;
}

/** A member's memory can grow for many minutes, so a shorter light load would understate it. */
const LIGHT_SECONDS = 600;
/** The start of the light load, during which Node compiles. */
const COLD_SECONDS = 30;
/** The end of the light load. It is long, so that it includes the rare garbage collections. */
const WARM_SECONDS = 120;
const LIGHT_RATE = 100;
/** Time for a member to finish what it postponed under load. */
const SETTLE_SECONDS = 8;
const IDLE_SECONDS = 15;
/** The watch load runs for three such periods. The first is cold, and the last is warm. */
const WATCH_SECONDS = 5;
const SATURATED_PUTS = 100_000;
const KEYS = 1000;
const VALUE_BYTES = 1024;

/** The method, for bench/RESULTS.md. */
export const ABOUT = `Skein is the bundled server of the npm package. New clusters of Skein and
of etcd run these loads in order. CPU is that of all threads and members.
Memory is that of one member. Anonymous memory is the part of the RSS that no file backs.

1. Light load for 10 min: 100 puts of 1 KiB and 100 linearizable gets a second, to the leader, over
   1,000 keys. The first 30 s and the last 2 min are measured, and memory at the end.
   Two more clusters, whose members are told that they have eight cores, run it at the same time.
2. Idle for 15 s, after a pause of 8 s.
3. 500 puts a second with one watcher, for 15 s, to the leader. The first 5 s are *cold*: Node has
   not yet optimized the code for watches. The last 5 s are *warm*.
4. 100,000 puts of each size, 128 at a time, to all members, after 50,000 that are not measured.
5. 100,000 puts of 1 KiB, 10,000 at a time, to all members.

The first two run on both clusters at once, the others on one cluster after the other.`;

/** The CPU time of all members during `work`, in ms, and in ms per second. */
async function cpuDuring({ pids }: Target, work: () => Promise<unknown>) {
  const total = () => pids.reduce((sum, pid) => sum + exactCpuMs(pid), 0);
  const before = total();
  const startMs = performance.now();
  await work();
  const ms = total() - before;
  return { ms, perSecond: (1000 * ms) / (performance.now() - startMs) };
}

function memoryPerMember({ pids }: Target, kind: "rssMib" | "anonMib"): number {
  return pids.reduce((sum, pid) => sum + memoryOf(pid)[kind], 0) / pids.length;
}

function send({ cluster, tls }: Subject, flags: LoadFlags) {
  // With a count, `seconds` only sets the limit after which the generator is killed.
  const limits = { "timeout-ms": 60_000, seconds: 2 * LIGHT_SECONDS };
  const puts = { addr: cluster.address, workload: "put", keys: KEYS, value: VALUE_BYTES };
  return load({ ...puts, ...limits, ...flags, ...tls?.loadFlags });
}

/** Runs the light load, and returns `coldCpu`, `warmCpu`, `rss` and `anonymous`. */
export async function light(subject: Subject): Promise<Values> {
  const { cluster, scale } = subject;
  const period = async (seconds: number) =>
    (await cpuDuring(cluster, () => sleep(1000 * seconds * scale))).perSecond;
  const measure = async (): Promise<Values> => {
    const coldCpu = await period(COLD_SECONDS);
    await period(LIGHT_SECONDS - COLD_SECONDS - WARM_SECONDS);
    const warmCpu = await period(WARM_SECONDS);
    const rss = memoryPerMember(cluster, "rssMib");
    return { coldCpu, warmCpu, rss, anonymous: memoryPerMember(cluster, "anonMib") };
  };
  requireVerified(await send(subject, { workload: "preload", count: KEYS, conns: 1 }));
  const shape = {
    conns: 1,
    rate: LIGHT_RATE,
    count: Math.ceil(LIGHT_RATE * LIGHT_SECONDS * scale),
  };
  const [values] = await Promise.all([
    measure(),
    send(subject, shape).then(requireVerified),
    send(subject, { ...shape, workload: "range", shared: 1 }).then(requireVerified),
  ]);
  return values;
}

async function idle({ cluster, scale }: Subject): Promise<Values> {
  await sleep(1000 * SETTLE_SECONDS * scale);
  const { perSecond } = await cpuDuring(cluster, () => sleep(1000 * IDLE_SECONDS * scale));
  return { idleCpu: perSecond };
}

async function watch({ cluster, tls, scale }: Subject): Promise<Values> {
  const leader = { name: cluster.name, address: cluster.address.split(",")[0]!, pid: 0 };
  const seconds = WATCH_SECONDS * scale;
  const p99MsAfter = async (warmup: number): Promise<number> => {
    const flags = { rate: 500, warmup, seconds, value: VALUE_BYTES, ...tls?.loadFlags };
    return (await measureStreams(leader, "watch", flags)).p99_us / 1000;
  };
  const coldWatchP99 = await p99MsAfter(0.25);
  const warmWatchP99 = await p99MsAfter(seconds);
  return { coldWatchP99, warmWatchP99 };
}

async function saturated(subject: Subject): Promise<Values> {
  const cpuPerPut = async (value: number, puts: number): Promise<number> => {
    const flags = { value, count: Math.ceil(puts * subject.scale), conns: 16, inflight: 8 };
    const { ms } = await cpuDuring(subject.cluster, () =>
      send(subject, flags).then(requireVerified),
    );
    return (1000 * ms) / flags.count;
  };
  await cpuPerPut(256, SATURATED_PUTS / 2);
  const smallPut = await cpuPerPut(256, SATURATED_PUTS);
  return { smallPut, largePut: await cpuPerPut(VALUE_BYTES, SATURATED_PUTS) };
}

async function overload(subject: Subject): Promise<Values> {
  const count = Math.ceil(SATURATED_PUTS * subject.scale);
  const { all_ok: accepted } = await send(subject, { count, conns: 100, inflight: 100 });
  const peakRss = Math.max(...subject.cluster.pids.map((pid) => memoryOf(pid).peakMib));
  return { refused: (100 * (count - accepted)) / count, peakRss };
}

/** The light load, for the clusters that see eight cores. */
export const EIGHT_CORES_ROW: Row = {
  name: "light",
  isLight: true,
  async measure(subject) {
    const { warmCpu, rss, anonymous } = await light(subject);
    return { eightCoresCpu: warmCpu!, eightCoresRss: rss!, eightCoresAnonymous: anonymous! };
  },
};

export const ROWS: readonly Row[] = [
  { name: "light", isLight: true, measure: light },
  { name: "idle", isLight: true, measure: idle },
  { name: "watch", isLight: false, measure: watch },
  { name: "saturated", isLight: false, measure: saturated },
  { name: "overload", isLight: false, measure: overload },
];
