/** `npm run bench -- everyday`: the packaged server and etcd under the load of most clusters. */
import { mkdtempSync, rmSync } from "node:fs";
import path from "node:path";
import { parseArgs } from "node:util";
import { startCluster } from "../cluster/members.ts";
import { chooseDir } from "../compare.ts";
import { buildLoader, buildStreams } from "../loader.ts";
import { machineLine, median } from "../proc.ts";
import { aligned, originOf, writeSection } from "../report.ts";
import { createCertificates, type StartOptions } from "../servers.ts";
import { buildPackage } from "../package.ts";
import { seeingEightCores } from "./eight-cores.ts";
import {
  ABOUT,
  EIGHT_CORES_ROW,
  type Figure,
  type FigureId,
  FIGURES,
  type Row,
  ROWS,
  type Subject,
  type Values,
} from "./rows.ts";
import { isMet, type Measured, recordedTable, tableOf } from "./table.ts";

const QUICK_SCALE = 1 / 5;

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
  --setups A,B       only these numbers of members (1,3): ${Object.keys(SETUPS).join(", ")}
  --quick            each row a fifth as long
  --against DIR      compare with the Skein package in DIR instead of etcd
  --record           write RESULTS.md
  --rounds N --dir D as above (one round)`;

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
  const rounds = Number(values.rounds ?? 1);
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
    setups: choose("--setups", values.setups ?? "1,3", Object.keys(SETUPS)).map(
      (name) => SETUPS[name]!,
    ),
  };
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

/** Like `runRound`. In the light load, a second cluster of each server sees eight cores. */
async function runWithEightCores(
  servers: readonly StartOptions[],
  members: number,
  options: { rows: readonly Row[]; scale: number },
): Promise<Values[]> {
  const { rows, scale } = options;
  const hasLight = rows.some(({ name }) => name === EIGHT_CORES_ROW.name);
  const larger = hasLight ? servers.map(seeingEightCores) : [];
  const rounds = [
    runRound(servers, members, options),
    runRound(larger, members, { rows: [EIGHT_CORES_ROW], scale }),
  ] as const;
  // If one round fails, the other must still stop its members.
  await Promise.allSettled(rounds);
  const [own, ofLarger] = await Promise.all(rounds);
  return own.map((values, at) => ({ ...values, ...ofLarger[at] }));
}

async function measureAll(options: ReturnType<typeof parse>, baseDir: string) {
  const { against, setups, rounds } = options;
  const tls = await createCertificates(baseDir);
  const pair: StartOptions[] = [
    { name: "skein", baseDir, packageDir: await buildPackage() },
    against ? { name: "skein", baseDir, packageDir: against } : { name: "etcd-3.7", baseDir },
  ];
  // The first start of an installed package fills its compile cache.
  await runRound(pair, 1, { rows: [], scale: 1 });
  const samples = setups.map((): Values[][] => []);
  for (let round = 0; round < rounds; round++) {
    const inTurn = <T>(both: T[]): T[] => (round % 2 === 0 ? both : both.toReversed());
    for (const [at, { members, isTls }] of setups.entries()) {
      const servers = pair.map((server) => ({ ...server, tls: isTls ? tls : undefined }));
      samples[at]!.push(inTurn(await runWithEightCores(inTurn(servers), members, options)));
    }
    if (rounds > 1) console.log(`round ${round + 1} of ${rounds}`);
  }
  return (Object.keys(FIGURES) as FigureId[]).flatMap((figure) =>
    setups.flatMap((setup, at): Measured[] => {
      const of = (side: number) =>
        Number(median(samples[at]!.flatMap((both) => both[side]![figure] ?? [])).toPrecision(4));
      const { label, unit, targets }: Figure = FIGURES[figure];
      const members = `${setup.members}${setup.isTls ? ", mutual TLS" : ""}`;
      const target = targets[setup.members === 1 ? 0 : 1];
      const isOverloaded = against === undefined && ["refused", "peakRss"].includes(figure);
      const row = { label, unit, members, target, isOverloaded, skein: of(0), etcd: of(1) };
      return Number.isNaN(row.skein) ? [] : [row];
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
  const baseDir = mkdtempSync(path.join(options.dir, "skein-everyday-"));
  const medians = await measureAll(options, baseDir).finally(() =>
    rmSync(baseDir, { recursive: true, force: true }),
  );
  const machine = machineLine(options.dir);
  console.log(`\n${machine}\n\n${aligned(tableOf(medians, options.against && "other"))}`);
  if (options.record) {
    const parts = [originOf(argv, options.dir), recordedTable(medians), ABOUT];
    writeSection("Everyday load", parts.join("\n\n"));
  }
  return options.against !== undefined || medians.every(isMet) ? 0 : 1;
}
