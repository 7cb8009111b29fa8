/**
 * `npm run bench -- federation`: how far a standby lags behind a primary under load, and how much
 * CPU time it costs the primary. Each cluster has one member, so that no other shares that cost.
 */
import { mkdirSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { Client } from "../../src/client/index.ts";
import { Relay } from "../../test/integration/federation/relay.ts";
import { waitFor } from "../../test/until.ts";
import { chooseDir } from "../compare.ts";
import { pinTo } from "../pinning.ts";
import { load } from "../loader.ts";
import { machineLine, median } from "../proc.ts";
import { aligned, markdownTable, originOf, writeSection } from "../report.ts";
import { requireVerified } from "../round.ts";
import { startServer } from "../servers.ts";

/** The primary has a core of its own. The standby, the link and the load share the other. */
const PRIMARY_CORE = 0;
const OTHER_CORE = 1;
const PUTS = { workload: "put", keys: 100_000, conns: 16, inflight: 64, shared: 1, verify: 0 };
/** Long enough for V8 to compile what a put needs, in both clusters. */
const WARM_SECONDS = 5;
const PROBE_KEY = "probe";
const PROBE_INTERVAL_MS = 20;
const LAG_TARGET_MS = 200;
const COST_TARGET = 0.15;
/** Below this part of the wanted rate, the figures are those of another load. */
const RATE_REACHED_MIN = 0.98;

interface Settings {
  readonly baseDir: string;
  readonly rate: number;
  readonly seconds: number;
  /** In each direction. */
  readonly delayMs: number;
}

interface Run {
  readonly throughput: number;
  readonly cpuUs: number;
  /** Empty without a standby. */
  readonly lagsMs: readonly number[];
}

/** Puts a key at the primary until `isOver`. Returns when each revision was acknowledged. */
async function probe(primary: Client, isOver: () => boolean): Promise<Map<number, number>> {
  const acknowledgedMs = new Map<number, number>();
  while (!isOver()) {
    acknowledgedMs.set((await primary.kv.put(PROBE_KEY, "")).header.revision, performance.now());
    await sleep(PROBE_INTERVAL_MS);
  }
  return acknowledgedMs;
}

/** Records when a watcher gets each revision of the probe's key, until the client is closed. */
function watchProbes(standby: Client): Map<number, number> {
  const seenMs = new Map<number, number>();
  const watch = async (): Promise<void> => {
    for await (const { events } of standby.watch(PROBE_KEY, { startRevision: 1 }))
      for (const { kv } of events) seenMs.set(kv.modRevision, performance.now());
  };
  // After a failure, the wait for the last probe times out.
  watch().catch(() => {});
  return seenMs;
}

async function measure(settings: Settings, hasStandby: boolean): Promise<Run> {
  const { baseDir, rate, seconds, delayMs } = settings;
  await using cleanup = new AsyncDisposableStack();
  const start = async (core: number, env: Record<string, string>) => {
    const server = await startServer({ name: "skein", baseDir, core, env });
    cleanup.defer(() => server.stop());
    return { ...server, client: cleanup.use(new Client({ endpoints: [server.address] })) };
  };
  const link = cleanup.adopt(await Relay.start(delayMs), (relay) => relay.close());
  const url = `http://${link.endpoint}`;
  const primary = await start(PRIMARY_CORE, { ETCD_FEDERATION_ADVERTISE_URLS: url });
  link.route(primary.address);
  const standby = hasStandby ? await start(OTHER_CORE, { ETCD_STANDBY_OF: url }) : null;
  if (standby !== null)
    await waitFor("the seed", async () => (await standby.client.federation.status()).serving);
  const seenMs = standby && watchProbes(standby.client);
  const puts = { ...PUTS, addr: primary.address, pid: primary.pid, rate };
  await load({ ...puts, seconds: WARM_SECONDS, warmup: 0 });
  let isOver = false;
  const [result, acknowledgedMs] = await Promise.all([
    load({ ...puts, seconds, warmup: 0, seed: 2 }).finally(() => (isOver = true)),
    probe(primary.client, () => isOver),
  ]);
  requireVerified(result);
  const figures = { throughput: result.throughput, cpuUs: result.cpu_us_per_op };
  if (seenMs === null) return { ...figures, lagsMs: [] };
  const last = Math.max(...acknowledgedMs.keys());
  await waitFor("the last probe at the standby", async () => seenMs.has(last));
  const lagsMs = [...acknowledgedMs].map(([revision, atMs]) => seenMs.get(revision)! - atMs);
  return { ...figures, lagsMs };
}

const HEADINGS = [
  "primary",
  "puts a second",
  "CPU µs per put",
  "lag p50 ms",
  "lag p99 ms",
  "lag max ms",
];

/** Medians of the rounds; the lags are those of all rounds together. */
function summarize(runs: readonly Run[]) {
  const lagsMs = runs.flatMap((run) => run.lagsMs).sort((a, b) => a - b);
  const [p50, p99, max] = [0.5, 0.99, 1].map((part) => lagsMs[Math.ceil(part * lagsMs.length) - 1]);
  const throughput = median(runs.map((run) => run.throughput));
  const cpuUs = median(runs.map((run) => run.cpuUs));
  const lags = [p50, p99, max].map((ms) => ms?.toFixed(0) ?? "-");
  return { throughput, cpuUs, p99, cells: [throughput.toFixed(0), cpuUs.toFixed(1), ...lags] };
}

/** Prints the figures. Returns the exit code: 1 when a target was missed. */
export async function runFederation(argv: readonly string[]): Promise<number> {
  const { values } = parseArgs({
    args: [...argv],
    options: {
      rounds: { type: "string", default: "3" },
      seconds: { type: "string", default: "10" },
      rate: { type: "string", default: "10000" },
      "delay-ms": { type: "string", default: "50" },
      dir: { type: "string", default: chooseDir() },
      record: { type: "boolean", default: false },
    },
  });
  const rate = Number(values.rate);
  const seconds = Number(values.seconds);
  const delayMs = Number(values["delay-ms"]);
  const settings = { baseDir: values.dir, rate, seconds, delayMs };
  mkdirSync(values.dir, { recursive: true });
  pinTo(OTHER_CORE);
  const runs: [Run[], Run[]] = [[], []];
  for (let round = 0; round < Number(values.rounds); round += 1) {
    for (const standbys of round % 2 === 0 ? [0, 1] : [1, 0])
      runs[standbys]!.push(await measure(settings, standbys === 1));
  }
  const alone = summarize(runs[0]);
  const followed = summarize(runs[1]);
  const rows = [
    ["alone", ...alone.cells],
    ["with a standby", ...followed.cells],
  ];
  const cost = followed.cpuUs / alone.cpuUs - 1;
  const costText = `The standby costs the primary ${(100 * cost).toFixed(0)} % more CPU time.`;
  const machine = machineLine(values.dir);
  console.log(`${machine}\n\n${aligned([HEADINGS, ...rows])}\n\n${costText}`);
  if (values.record) {
    const about = `${originOf(["federation", ...argv], values.dir)}

A primary and an asynchronous standby of one member each are joined by a link that takes
${delayMs} ms in each direction. The primary has one core; the standby, the link and the load share
the other. The lag is the time from a put's acknowledgement to its event at the standby.
Rounds: ${values.rounds}.`;
    writeSection(
      "A standby cluster",
      `${about}\n\n${markdownTable(HEADINGS, rows)}\n\n${costText}`,
    );
  }
  const missed = [
    followed.throughput < RATE_REACHED_MIN * rate && `the load is below ${rate} puts a second`,
    followed.p99! > LAG_TARGET_MS && `the lag is above ${LAG_TARGET_MS} ms`,
    cost > COST_TARGET && `the cost is above ${100 * COST_TARGET} %`,
  ].filter((text) => text !== false);
  for (const text of missed) console.log(`NOT MET: ${text}`);
  return missed.length === 0 ? 0 : 1;
}
