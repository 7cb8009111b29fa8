/** `npm run bench -- interfaces`: each feature through each interface, compared with its peer. */
import { mkdirSync, mkdtempDisposableSync } from "node:fs";
import path from "node:path";
import { parseArgs } from "node:util";
import { chooseDir } from "../compare.ts";
import { buildPackage } from "../package.ts";
import { aligned, markdownTable, originOf, writeSection } from "../report.ts";
import { titleOf } from "../servers.ts";
import { COMMAND_ROWS } from "./command-rows.ts";
import { PROTOCOL_ROWS } from "./protocol-rows.ts";
import { SERVER_ROWS } from "./server-rows.ts";
import { type Row, type Shared, Stage } from "./stage.ts";
import { cellsOf, type Cost, growsTooFast, HEADINGS, type Outcome } from "./table.ts";

const ROWS = [...SERVER_ROWS, ...COMMAND_ROWS, ...PROTOCOL_ROWS];
/** A run that takes this long hangs. */
const RUN_MS = 300_000;
/** Below this, the smallest input has fewer keys than skein-load needs. */
const SCALE_MIN = 0.02;

const ABOUT = `Each row runs on a small input and on one ten times larger, with new processes
and the packaged programs, and checks its result. CPU time is the sum over the servers, proxies and
commands that do the job, without the load generator. A ratio is Skein ÷ peer, so below 1 is better.
CPU ms is Skein's time on the large input, and growth is that time ÷ the small input's. Skein's
v2, Consul and ZooKeeper rows count two processes, and one member stores the data. Values have 256
bytes unless the row says otherwise. The bulk rows write transactions of 1 MB.`;

async function costOf(row: Row, stage: Stage, size: number): Promise<Cost> {
  await using _stage = stage;
  const hang = Promise.withResolvers<never>();
  using _timer = setTimeout(() => hang.reject(new Error(`no result in ${RUN_MS} ms`)), RUN_MS);
  await Promise.race([row.run(stage, size), hang.promise]);
  return stage.cost;
}

/** A side that fails is not run again, and the other side continues. */
async function measure(
  row: Row,
  shared: Shared,
  scale: number,
  profile?: string,
): Promise<Outcome> {
  const small = Math.ceil((row.size * scale) / 10);
  const sizes = [small, 10 * small] as const;
  const failures: string[] = [];
  const file = profile && path.resolve(profile, `${row.name}.perf`);
  const costsOf = async (isSkein: boolean): Promise<Cost[]> => {
    const costs: Cost[] = [];
    try {
      for (const size of sizes) {
        const stage = new Stage(isSkein, shared, isSkein && size > small ? file : undefined);
        costs.push(await costOf(row, stage, size));
      }
    } catch (error) {
      failures.push(`${row.name} on ${isSkein ? "Skein" : row.peer}: ${String(error)}`);
    }
    return costs;
  };
  const skein = await costsOf(true);
  const peer = row.peer === undefined ? [] : await costsOf(false);
  const { name, unit, peer: peerName = "none" } = row;
  return { name, peerName, unit, sizes, skein, peer, failures };
}

/** The rows whose names begin with one of `wanted`. @throws Error if one matches none. */
function chooseRows(wanted: readonly string[]): Row[] {
  const unknown = wanted.find((start) => !ROWS.some(({ name }) => name.startsWith(start)));
  if (unknown) throw new Error(`--rows ${unknown}: ${ROWS.map(({ name }) => name).join(", ")}`);
  return ROWS.filter(({ name }) => wanted.some((start) => name.startsWith(start)));
}

/** Returns the exit code: 1 if a row failed, or grew faster than its input. */
export async function runInterfaces(argv: readonly string[]): Promise<number> {
  const { rows, scale, profile, dir, record } = parseArgs({
    args: argv.slice(1),
    options: {
      rows: { type: "string", default: "" },
      scale: { type: "string", default: "1" },
      profile: { type: "string" },
      dir: { type: "string", default: chooseDir() },
      record: { type: "boolean", default: false },
    },
  }).values;
  if (!(Number(scale) >= SCALE_MIN)) throw new Error(`--scale: a number from ${SCALE_MIN} up`);
  if (record && profile) throw new Error("--record: a profile distorts the figures");
  if (profile) mkdirSync(profile, { recursive: true });
  const chosen = chooseRows(rows.split(","));
  using base = mkdtempDisposableSync(path.resolve(dir, "skein-interfaces-"));
  const shared: Shared = { dir: base.path, packageDir: await buildPackage(), prepared: new Map() };
  const outcomes: Outcome[] = [];
  for (const row of chosen) {
    const outcome = await measure(row, shared, Number(scale), profile);
    console.log([cellsOf(outcome).join(" | "), ...outcome.failures].join("\n"));
    outcomes.push(outcome);
  }
  const lines = outcomes.map(cellsOf);
  console.log(`\n${aligned([HEADINGS, ...lines])}`);
  if (record) {
    const about = `${ABOUT} The peer is ${titleOf("etcd-3.7")} unless the row names another.`;
    const parts = [originOf(argv, dir), markdownTable(HEADINGS, lines), about];
    writeSection("Every interface", parts.join("\n\n"));
  }
  return outcomes.some((each) => each.failures.length > 0 || growsTooFast(each)) ? 1 : 0;
}
