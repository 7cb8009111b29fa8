/** `npm run bench -- everyday`: the packaged server and etcd under the load of most clusters. */
import { cpSync, mkdirSync, mkdtempSync, rmSync } from "node:fs";
import path from "node:path";
import { parseArgs } from "node:util";
import { writeBundle } from "../../scripts/package/bundle.ts";
import { readManifest } from "../../scripts/package/manifest.ts";
import { startCluster } from "../cluster/members.ts";
import { chooseDir } from "../compare.ts";
import { buildLoader, buildStreams } from "../loader.ts";
import { commitLine, machineLine, median } from "../proc.ts";
import { aligned } from "../report.ts";
import { createCertificates, type StartOptions } from "../servers.ts";
import { isMet, type Measured, record, tableOf } from "./report.ts";
import { type FigureId, FIGURES, type Row, ROWS, type Subject, type Values } from "./rows.ts";

const ROOT = path.join(import.meta.dirname, "..", "..");
/** Inside the clone, so that the bundle finds the optional libraries. */
const PACKAGE = path.join(ROOT, ".cache", "bench-package");
const ROUNDS = 5;
const QUICK_SCALE = 1 / 3;

interface Setup {
  readonly members: number;
  readonly isTls: boolean;
}

const SETUPS: Readonly<Record<string, Setup>> = {
  "1": { members: 1, isTls: false },
  "3": { members: 3, isTls: false },
  "1-tls": { members: 1, isTls: true },
  "3-tls": { members: 3, isTls: true },
};

export const EVERYDAY_USAGE = `npm run bench -- everyday [options]: idle and light load
  It measures the packaged server, and needs libssl-dev.
  --rows A,B         only these (all): ${ROWS.map(({ name }) => name).join(", ")}
  --setups A,B       only these numbers of members (all): ${Object.keys(SETUPS).join(", ")}
  --quick            one round, and each row a third as long
  --against DIR      compare with the Skein package in DIR instead of etcd
  --record           write RESULTS.md, everyday.json and the README's chart; all rows and setups
  --rounds N --dir D as above`;

function choose(flag: string, given: string | undefined, names: readonly string[]) {
  const chosen = given?.split(",") ?? names;
  if (chosen.every((name) => names.includes(name))) return chosen;
  throw new Error(`${flag} ${given}: ${names.join(", ")}`);
}

function parse(argv: readonly string[]) {
  const { values } = parseArgs({
    args: argv.slice(1),
    options: {
      rows: { type: "string" },
      setups: { type: "string" },
      rounds: { type: "string" },
      against: { type: "string" },
      dir: { type: "string", default: chooseDir() },
      quick: { type: "boolean", default: false },
      record: { type: "boolean", default: false },
    },
  });
  if (values.record && (values.quick || (values.rows ?? values.setups ?? values.against))) {
    throw new Error("--record needs the whole table: no --rows, --setups, --quick or --against");
  }
  const rounds = Number(values.rounds ?? (values.quick ? 1 : ROUNDS));
  if (!(rounds >= 1)) throw new Error("--rounds: a number from 1 up");
  const rows = choose(
    "--rows",
    values.rows,
    ROWS.map(({ name }) => name),
  );
  return {
    ...values,
    rounds,
    scale: values.quick ? QUICK_SCALE : 1,
    rows: ROWS.filter(({ name }) => rows.includes(name)),
    setups: choose("--setups", values.setups, Object.keys(SETUPS)).map((name) => SETUPS[name]!),
  };
}

async function buildPackage(): Promise<void> {
  const dist = path.join(PACKAGE, "dist");
  rmSync(dist, { recursive: true, force: true });
  mkdirSync(dist, { recursive: true });
  cpSync(path.join(ROOT, "package.json"), path.join(PACKAGE, "package.json"));
  await writeBundle(readManifest(), dist);
}

/** Starts a cluster for each of `servers`, and returns their figures in the same order. */
async function runRound(
  servers: readonly StartOptions[],
  members: number,
  { rows, scale }: { rows: readonly Row[]; scale: number },
): Promise<Values[]> {
  const subjects: Subject[] = [];
  const found = servers.map((): Values => ({}));
  try {
    for (const server of servers) {
      subjects.push({ cluster: await startCluster(server, members), tls: server.tls, scale });
    }
    for (const row of rows) {
      const measure = async (subject: Subject, at: number) =>
        Object.assign(found[at]!, await row.measure(subject));
      if (row.isLight) await Promise.all(subjects.map(measure));
      else for (const [at, subject] of subjects.entries()) await measure(subject, at);
    }
    return found;
  } finally {
    await Promise.all(subjects.map(({ cluster }) => cluster.stop()));
  }
}

async function measureAll(options: ReturnType<typeof parse>, baseDir: string) {
  const { against, setups, rounds } = options;
  const tls = await createCertificates(baseDir);
  const pair: StartOptions[] = [
    { name: "skein", baseDir, packageDir: PACKAGE },
    against ? { name: "skein", baseDir, packageDir: against } : { name: "etcd-3.7", baseDir },
  ];
  // The first start of an installed package fills its compile cache.
  await runRound(pair, 1, { rows: [], scale: 1 });
  const samples = setups.map((): Values[][] => []);
  for (let round = 0; round < rounds; round++) {
    const inTurn = <T>(both: T[]): T[] => (round % 2 === 0 ? both : both.toReversed());
    for (const [at, { members, isTls }] of setups.entries()) {
      const servers = pair.map((server) => ({ ...server, tls: isTls ? tls : undefined }));
      samples[at]!.push(inTurn(await runRound(inTurn(servers), members, options)));
    }
    if (rounds > 1) console.log(`round ${round + 1} of ${rounds}`);
  }
  return (Object.keys(FIGURES) as FigureId[]).flatMap((figure) =>
    setups.flatMap((setup, at): Measured[] => {
      const of = (side: number) =>
        Number(median(samples[at]!.flatMap((both) => both[side]![figure] ?? [])).toPrecision(4));
      return Number.isNaN(of(0)) ? [] : [{ figure, ...setup, skein: of(0), etcd: of(1) }];
    }),
  );
}

/** Returns the exit code: 1 when a target was missed. @throws Error when a request fails. */
export async function runEveryday(argv: readonly string[]): Promise<number> {
  const options = parse(argv);
  // Compile now, and not while a row is being measured.
  for (const withTls of new Set(options.setups.map(({ isTls }) => isTls))) {
    buildLoader({ withTls });
    buildStreams({ withTls });
  }
  await buildPackage();
  const baseDir = mkdtempSync(path.join(options.dir, "skein-everyday-"));
  const medians = await measureAll(options, baseDir).finally(() =>
    rmSync(baseDir, { recursive: true, force: true }),
  );
  const machine = machineLine(options.dir);
  console.log(`\n${machine}\n\n${aligned(tableOf(medians, options.against && "other"))}`);
  if (options.record) {
    const date = new Date().toISOString().slice(0, 10);
    const command = `npm run bench -- ${argv.join(" ")}`;
    record({ date, machine, commit: commitLine(ROOT), command, rounds: options.rounds, medians });
    console.log("\nwritten: bench/RESULTS.md, bench/everyday.json, docs/benchmarks.svg");
  }
  return options.against !== undefined || medians.every(isMet) ? 0 : 1;
}
