/**
 * `npm run bench -- streams`: compares watches and leases of Skein and etcd. Each row runs on fresh
 * servers, in turn.
 */
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import path from "node:path";
import { parseArgs } from "node:util";
import { chooseDir } from "../compare.ts";
import { buildStreams, load } from "../loader.ts";
import { commitLine, machineLine, median } from "../proc.ts";
import { writeSection } from "../report.ts";
import { readResults, writeResults } from "../results.ts";
import { createCertificates, requireServer, startServer, versionOf } from "../servers.ts";
import type { ServerName } from "../servers.ts";
import { STREAMS_TITLE, streamsSection, streamsTable } from "./report.ts";
import type { RecordedRow, RecordedStreams } from "./results.ts";
import { STREAMS_ROWS } from "./rows.ts";
import type { Figures, StreamsRow } from "./rows.ts";

const ROOT = path.join(import.meta.dirname, "..", "..");
const SERVERS: readonly ServerName[] = ["skein", "etcd-3.7"];

/**
 * Makes a data directory with `revisions` puts, once and with Skein. etcd starts on a copy of it,
 * too; writing it with etcd would take a minute.
 */
async function makeHistory(baseDir: string, revisions: number): Promise<string> {
  const server = await startServer({ name: "skein", baseDir });
  const shape = { conns: 100, inflight: 10, seconds: 100 };
  const flags = { workload: "put", keys: 100_000, value: 16, count: revisions, verify: 0 };
  await load({ addr: server.address, ...flags, ...shape });
  await server.stop(true);
  return server.dataDir;
}

interface StreamsOptions {
  readonly servers: readonly ServerName[];
  readonly baseDir: string;
  readonly rounds: number;
}

async function measureRow(
  row: StreamsRow,
  { servers, baseDir, rounds }: StreamsOptions,
): Promise<RecordedRow["figures"]> {
  const found = new Map(servers.map((name): [ServerName, Figures[]] => [name, []]));
  const history = row.revisions === undefined ? "" : await makeHistory(baseDir, row.revisions);
  const tlsDir = mkdtempSync(path.join(baseDir, "skein-certificates-"));
  try {
    const tls = row.hasTls === true ? await createCertificates(tlsDir) : undefined;
    for (let round = 0; round < rounds; round += 1) {
      for (const name of round % 2 === 0 ? servers : servers.toReversed()) {
        const copy = history === "" ? {} : { copyOf: history };
        const server = await startServer({ name, baseDir, tls, ...copy });
        try {
          found.get(name)!.push(await row.measure(server, tls));
        } finally {
          await server.stop();
        }
      }
    }
  } finally {
    rmSync(tlsDir, { recursive: true, force: true });
    if (history !== "") rmSync(path.dirname(history), { recursive: true, force: true });
  }
  return Object.fromEntries([...found].map(([name, all]) => [name, medianFigures(all)]));
}

function medianFigures(all: readonly Figures[]): Figures {
  const of = (figure: string) => median(all.map((each) => each[figure]!));
  return Object.fromEntries(
    Object.keys(all[0]!).map((figure) => [figure, Number(of(figure).toPrecision(4))]),
  );
}

/**
 * Runs the rows that `argv` names and prints the table. Returns the exit code: 1 when a target was
 * missed.
 */
export async function runStreams(argv: readonly string[]): Promise<number> {
  const { values } = parseArgs({
    args: [...argv],
    options: {
      rows: { type: "string", default: "" },
      rounds: { type: "string", default: "1" },
      servers: { type: "string", default: SERVERS.join(",") },
      dir: { type: "string", default: chooseDir() },
      record: { type: "boolean", default: false },
    },
  });
  const names = values.rows
    .replace(/(\d)x(\d)/g, "$1×$2")
    .split(",")
    .filter((name) => name !== "");
  const unknown = names.filter((name) => STREAMS_ROWS.every((row) => row.name !== name));
  if (unknown.length > 0) throw new Error(`--rows ${unknown.join()}: no such row`);
  mkdirSync(values.dir, { recursive: true });
  const commit = commitLine(ROOT);
  const rounds = Number(values.rounds);
  const servers = SERVERS.filter((name) => values.servers.split(",").includes(name));
  // A missing program is reported before the first server starts.
  for (const name of servers) requireServer(name);
  buildStreams();
  const options = { servers, baseDir: values.dir, rounds };
  const rows: Record<string, RecordedRow> = {};
  for (const row of STREAMS_ROWS) {
    if (names.length > 0 && !names.includes(row.name)) continue;
    const figures = await measureRow(row, options);
    rows[row.name] = { date: new Date().toISOString().slice(0, 10), commit, rounds, figures };
  }
  const recorded: RecordedStreams = {
    machine: machineLine(values.dir),
    versions: Object.fromEntries(servers.map((name) => [name, versionOf(name)])),
    rows,
  };
  const table = streamsTable(recorded);
  console.log(`${recorded.machine}\n\n${table}`);
  if (values.record) record(recorded);
  return table.includes("NOT MET") ? 1 : 0;
}

/** Records the results. Rows that were not measured this time keep their old figures. */
function record(recorded: RecordedStreams): void {
  const rows = { ...readResults().streams?.rows, ...recorded.rows };
  const streams = { ...recorded, rows };
  writeResults({ streams });
  writeSection(STREAMS_TITLE, streamsSection(streams));
  console.log("\nwritten: bench/RESULTS.md, bench/results.json");
}
