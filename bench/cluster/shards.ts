/**
 * `npm run bench -- shards`: what a member of a sharded cluster pays, as the cluster grows. All
 * members share this machine, so the load has a fixed rate, and CPU time is what is measured.
 */
import { mkdirSync } from "node:fs";
import { availableParallelism } from "node:os";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { Client } from "../../src/client/index.ts";
import { until } from "../../test/compat/cluster/raft-snapshots.ts";
import { chooseDir } from "../compare.ts";
import { load, type LoadFlags } from "../loader.ts";
import { commitLine, exactCpuMs, machineLine, median, memoryOf } from "../proc.ts";
import { aligned, markdownTable, writeSection } from "../report.ts";
import { requireVerified } from "../round.ts";
import { type ClusterTarget, startCluster } from "./members.ts";

const ROOT = path.join(import.meta.dirname, "..", "..");
/** Eighteen connections spread evenly over three, six and nine members. */
const PUTS = { workload: "put", keys: 100_000, conns: 18, inflight: 64, warmup: 0, verify: 0 };
/** A member that is overloaded should show as a low rate, and not end the run. */
const TIMEOUT = { "timeout-ms": 30_000 };
/** The rates at which the control group is observed, as parts of `--rate`. */
const RATE_PARTS = [0.25, 1, 4];
/** Until groups sleep, and the work of the start has ended. */
const SETTLE_SECONDS = 4;
const LATENCY_RATIO_MAX = 2.5;
const IDLE_RATIO_MAX = 2;
/** Below this part of the wanted rate, the figures are those of another load. */
const RATE_REACHED_MIN = 0.98;
/** Above this use of the machine, a member's CPU time shows its share and not its need. */
const MACHINE_PERCENT_MAX = 85;

interface Settings {
  readonly baseDir: string;
  readonly shards: number;
  readonly rate: number;
  readonly seconds: number;
}

/** The means are over the members. */
interface Loaded {
  readonly putsPerSecond: number;
  readonly cpuPercent: number;
  readonly controlEntriesPerSecond: number;
  /** The mean growth of the used part of a database. */
  readonly bytesPerPut: number;
}

/** What is compared with an unsharded cluster. */
interface Overhead {
  readonly idleCpuPercent: number;
  readonly idleRssMib: number;
  readonly putMs: number;
}

interface Table {
  readonly caption: string;
  readonly headings: readonly string[];
  readonly rows: readonly (readonly string[])[];
}

function mean(values: readonly number[]): number {
  return values.reduce((sum, value) => sum + value, 0) / values.length;
}

/** A running cluster, and the measurements on it. */
class Subject implements AsyncDisposable {
  readonly #cluster: ClusterTarget;
  readonly #clients: readonly Client[];
  readonly #seconds: number;

  /** With 0 `shards` the cluster is an ordinary one. */
  static async start({ baseDir, shards, seconds }: Settings, size: number): Promise<Subject> {
    const env = shards === 0 ? {} : { ETCD_SHARDS: String(shards) };
    return new Subject(await startCluster({ name: "skein", baseDir, env }, size), seconds);
  }

  private constructor(cluster: ClusterTarget, seconds: number) {
    this.#cluster = cluster;
    this.#clients = cluster.address.split(",").map((each) => new Client({ endpoints: [each] }));
    this.#seconds = seconds;
  }

  /** Waits until all shards have a leader, and the control group has its final voters. */
  async settle(): Promise<void> {
    const client = this.#clients[0]!;
    await until("healthy shards", async () => (await client.shards.status()).shards.length === 0);
    await until("five voters", async () => {
      const { members } = await client.cluster.memberList();
      return members.filter(({ isLearner }) => !isLearner).length <= 5;
    });
  }

  /** Call it before any load. The lone puts follow a load, so that V8 has compiled their code. */
  async overhead(rate: number): Promise<Overhead> {
    await sleep(SETTLE_SECONDS * 1000);
    const [idleCpuPercent] = await this.#cpuPercent(() => sleep(this.#seconds * 1000));
    const idleRssMib = median(this.#cluster.pids.map((pid) => memoryOf(pid).rssMib));
    await this.puts({ rate });
    // The first address is the leader's, which is an unsharded cluster's best case.
    const { p50_us } = await this.puts({ conns: 1, inflight: 1, seconds: this.#seconds / 2 });
    return { idleCpuPercent, idleRssMib, putMs: p50_us / 1000 };
  }

  async loaded(rate: number): Promise<Loaded> {
    const before = await this.#progress();
    const [cpuPercent, result] = await this.#cpuPercent(() => this.puts({ rate }));
    const after = await this.#progress();
    return {
      putsPerSecond: result.throughput,
      cpuPercent,
      controlEntriesPerSecond: (after.index - before.index) / result.seconds,
      bytesPerPut: (after.bytes - before.bytes) / result.ok,
    };
  }

  async puts(flags: LoadFlags) {
    const { address: addr } = this.#cluster;
    const result = await load({ ...PUTS, ...TIMEOUT, addr, seconds: this.#seconds, ...flags });
    return requireVerified(result);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const client of this.#clients) client.close();
    await this.#cluster.stop();
  }

  /** The mean share of a core that a member uses during `work`. */
  async #cpuPercent<T>(work: () => Promise<T>): Promise<[number, T]> {
    const cpuMs = (): number => mean(this.#cluster.pids.map(exactCpuMs));
    const [startMs, startCpuMs] = [performance.now(), cpuMs()];
    const result = await work();
    return [(100 * (cpuMs() - startCpuMs)) / (performance.now() - startMs), result];
  }

  async #progress(): Promise<{ index: number; bytes: number }> {
    // The size counts only what is committed to the file, which happens ten times a second.
    await sleep(500);
    const statuses = await Promise.all(this.#clients.map((each) => each.maintenance.status()));
    const index = Math.max(...statuses.map(({ raftIndex }) => raftIndex));
    return { index, bytes: mean(statuses.map(({ dbSizeInUse }) => dbSizeInUse)) };
  }
}

interface Figures {
  readonly plain: Overhead & Loaded;
  readonly sharded: Overhead;
  readonly bySize: ReadonlyMap<number, Loaded>;
  /** With three members. */
  readonly byRate: readonly Loaded[];
}

async function measurePlain(settings: Settings): Promise<Overhead & Loaded> {
  await using subject = await Subject.start({ ...settings, shards: 0 }, 3);
  return { ...(await subject.overhead(settings.rate)), ...(await subject.loaded(settings.rate)) };
}

async function measureThree(settings: Settings): Promise<[Overhead, Loaded[]]> {
  await using subject = await Subject.start(settings, 3);
  await subject.settle();
  const overhead = await subject.overhead(settings.rate);
  const byRate: Loaded[] = [];
  for (const part of RATE_PARTS) byRate.push(await subject.loaded(part * settings.rate));
  return [overhead, byRate];
}

async function measureSize(settings: Settings, size: number): Promise<Loaded> {
  await using subject = await Subject.start(settings, size);
  await subject.settle();
  await subject.puts({ rate: settings.rate, seconds: 1.5 * settings.seconds });
  return await subject.loaded(settings.rate);
}

function tablesOf({ plain, sharded, bySize, byRate }: Figures): Table[] {
  const cells = (each: Loaded): string[] => [
    each.putsPerSecond.toFixed(0),
    each.cpuPercent.toFixed(1),
    each.bytesPerPut.toFixed(0),
    each.controlEntriesPerSecond.toFixed(0),
  ];
  const headings = ["puts a second", "CPU %", "bytes per put", "control entries a second"];
  const compared = (figure: string, name: keyof Overhead, ratioMax: number): string[] => {
    const values = [plain[name], sharded[name], sharded[name] / plain[name]];
    return [figure, ...values.map((value) => value.toFixed(2)), `at most ${ratioMax}`];
  };
  return [
    {
      caption: "The same load on more members. CPU and bytes are those of a mean member.",
      headings: ["members", ...headings],
      rows: [
        ["3, no shards", ...cells(plain)],
        ...[...bySize].map(([size, each]) => [String(size), ...cells(each)]),
      ],
    },
    { caption: "More load on three members.", headings, rows: byRate.map(cells) },
    {
      caption: "Three members, against a cluster without shards.",
      headings: ["figure", "no shards", "shards", "ratio", "aim"],
      rows: [
        compared("a lone put, median ms", "putMs", LATENCY_RATIO_MAX),
        compared("idle CPU of a member, %", "idleCpuPercent", IDLE_RATIO_MAX),
        compared("idle RSS of a member, MiB", "idleRssMib", IDLE_RATIO_MAX),
      ],
    },
  ];
}

function missedAims({ plain, sharded, bySize }: Figures, rate: number): string[] {
  const isSlow = [...bySize.values()].some((each) => each.putsPerSecond < RATE_REACHED_MIN * rate);
  const limit = MACHINE_PERCENT_MAX * availableParallelism();
  const isSaturated = [...bySize].some(([size, each]) => size * each.cpuPercent > limit);
  return [
    isSaturated && "the members use up the machine's cores; lower --rate",
    isSlow && `the load is below ${rate} puts a second; lower --rate`,
    sharded.putMs > LATENCY_RATIO_MAX * plain.putMs && "the latency of a lone put",
    sharded.idleCpuPercent > IDLE_RATIO_MAX * plain.idleCpuPercent && "idle CPU",
    sharded.idleRssMib > IDLE_RATIO_MAX * plain.idleRssMib && "idle RSS",
  ].filter((text) => text !== false);
}

/** Prints the figures. Returns the exit code: 1 when an aim was missed. */
export async function runShards(argv: readonly string[]): Promise<number> {
  const { values } = parseArgs({
    args: [...argv],
    options: {
      members: { type: "string", default: "6,9" },
      shards: { type: "string", default: "128" },
      seconds: { type: "string", default: "8" },
      rate: { type: "string", default: "100" },
      dir: { type: "string", default: chooseDir() },
      record: { type: "boolean", default: false },
    },
  });
  const [shards, rate] = [Number(values.shards), Number(values.rate)];
  const settings = { baseDir: values.dir, shards, rate, seconds: Number(values.seconds) };
  mkdirSync(values.dir, { recursive: true });
  const plain = await measurePlain(settings);
  const [sharded, byRate] = await measureThree(settings);
  const bySize = new Map([[3, byRate[RATE_PARTS.indexOf(1)]!]]);
  for (const size of values.members.split(",").filter(Boolean).map(Number)) {
    bySize.set(size, await measureSize(settings, size));
  }
  const figures = { plain, sharded, bySize, byRate };
  const tables = tablesOf(figures);
  const machine = machineLine(values.dir);
  const shown = tables.map((each) => `${each.caption}\n${aligned([each.headings, ...each.rows])}`);
  console.log([machine, ...shown].join("\n\n"));
  if (values.record) {
    const command = ["npm run bench -- shards", ...argv].join(" ");
    const about = `\`${command}\`, commit ${commitLine(ROOT)}: ${shards} shards with three replicas,
and puts of 256 bytes through all members. The members and the load share the cores and the disk of
one machine. CPU is in percent of one core. Without shards, each put is one entry of the only log.

- Machine: ${machine}`;
    const parts = tables.map(
      (each) => `${each.caption}\n\n${markdownTable(each.headings, each.rows)}`,
    );
    writeSection("Shards", [about, ...parts].join("\n\n"));
  }
  const missed = missedAims(figures, rate);
  for (const text of missed) console.log(`NOT MET: ${text}`);
  return missed.length === 0 ? 0 : 1;
}
