/** The rows of the everyday table. A round runs them in this order on one pair of clusters. */
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "../../src/client/index.ts";
import { load, type LoadFlags } from "../loader.ts";
import { exactCpuMs, memoryOf } from "../proc.ts";
import { requireVerified } from "../round.ts";
import type { Target, TlsSettings } from "../servers.ts";
import { measure as measureStreams } from "../streams/driver.ts";
import { KubernetesMix } from "./kubernetes-mix.ts";

/** One line of the table. Its targets are the highest Skein ÷ etcd for one and three members. */
export interface Figure {
  readonly label: string;
  readonly unit: string;
  readonly targets: readonly [number, number];
}

export const FIGURES = {
  idleCpu: { label: "CPU, idle", unit: "ms/s", targets: [0.7, 0.7] },
  lightCpu: { label: "CPU per put, 100 puts a second", unit: "µs", targets: [1, 1] },
  mixCpu: { label: "CPU, Kubernetes-like mix", unit: "ms/s", targets: [1, 1] },
  saturatedCpu: { label: "CPU per put, saturated", unit: "µs", targets: [0.2, 0.25] },
  idleRss: { label: "Memory, idle", unit: "MiB", targets: [2.7, 2.7] },
  loadedRss: { label: "Memory after 60,000 puts", unit: "MiB", targets: [1.8, 1.8] },
  watchP99: { label: "Put to watch event, p99", unit: "ms", targets: [1, 1] },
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

/** Time for a member to finish what it postponed at its start. */
const SETTLE_MS = 1000;
const IDLE_SECONDS = 3;
const LIGHT_SECONDS = 4;
const LIGHT_RATE = 100;
const WATCH_SECONDS = 2;
const SATURATED_PUTS = 60_000;
const VALUE_BYTES = 1024;

/** The CPU time of all members during `work`, in ms, and in ms per second. */
async function cpuDuring({ pids }: Target, work: () => Promise<unknown>) {
  const total = () => pids.reduce((sum, pid) => sum + exactCpuMs(pid), 0);
  const [before, startMs] = [total(), performance.now()];
  await work();
  const ms = total() - before;
  return { ms, perSecond: (1000 * ms) / (performance.now() - startMs) };
}

function rssPerMember({ pids }: Target): number {
  return pids.reduce((sum, pid) => sum + memoryOf(pid).rssMib, 0) / pids.length;
}

/** Sends `count` puts to one key. Returns the CPU time of each, in µs. */
async function cpuPerPut({ cluster, tls }: Subject, count: number, shape: LoadFlags) {
  const puts = { workload: "put", keys: 1, value: VALUE_BYTES, "timeout-ms": 60_000, count };
  // `seconds` only sets the limit after which the generator is killed.
  const flags = { addr: cluster.address, seconds: 300, ...puts, ...shape, ...tls?.loadFlags };
  const { ms } = await cpuDuring(cluster, async () => requireVerified(await load(flags)));
  return (1000 * ms) / count;
}

async function idle({ cluster, scale }: Subject): Promise<Values> {
  await sleep(SETTLE_MS);
  const { perSecond } = await cpuDuring(cluster, () => sleep(1000 * IDLE_SECONDS * scale));
  return { idleCpu: perSecond, idleRss: rssPerMember(cluster) };
}

async function light(subject: Subject): Promise<Values> {
  const count = Math.ceil(LIGHT_RATE * LIGHT_SECONDS * subject.scale);
  return { lightCpu: await cpuPerPut(subject, count, { conns: 1, rate: LIGHT_RATE }) };
}

async function mix({ cluster, tls, scale }: Subject): Promise<Values> {
  using client = new Client({ endpoints: cluster.address, ...tls?.clientOptions });
  const apiServer = new KubernetesMix(client);
  await apiServer.prepare();
  const { perSecond } = await cpuDuring(cluster, () => apiServer.run(LIGHT_SECONDS * scale));
  return { mixCpu: perSecond };
}

async function watch({ cluster, tls, scale }: Subject): Promise<Values> {
  const leader = { name: cluster.name, address: cluster.address.split(",")[0]!, pid: 0 };
  const timing = { rate: 500, warmup: 0.25, seconds: WATCH_SECONDS * scale };
  const flags = { ...timing, value: VALUE_BYTES, ...tls?.loadFlags };
  return { watchP99: (await measureStreams(leader, "watch", flags)).p99_us / 1000 };
}

async function saturated(subject: Subject): Promise<Values> {
  const count = Math.ceil(SATURATED_PUTS * subject.scale);
  const saturatedCpu = await cpuPerPut(subject, count, { conns: 16, inflight: 8 });
  return { saturatedCpu, loadedRss: rssPerMember(subject.cluster) };
}

export const ROWS: readonly Row[] = [
  { name: "idle", isLight: true, measure: idle },
  { name: "light", isLight: true, measure: light },
  { name: "mix", isLight: true, measure: mix },
  { name: "watch", isLight: false, measure: watch },
  { name: "saturated", isLight: false, measure: saturated },
];
