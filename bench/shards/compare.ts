/** `npm run bench -- shards`: the capacity of sharded clusters, against ordinary ones. */
import { mkdirSync } from "node:fs";
import { parseArgs } from "node:util";
import { chooseDir } from "../compare.ts";
import { buildPackage } from "../package.ts";
import { machineLine } from "../proc.ts";
import { aligned, markdownTable, originOf, writeSection } from "../report.ts";
import { Figures, nameOf, ROWS } from "./figures.ts";
import { type Settings, type Shape, Subject, type Workload } from "./subject.ts";

const METHOD = `All members share one machine, so CPU time is measured, with 512 requests
in flight for each member.
A member uses one core. With a machine for each, the capacity is therefore one second divided by the
CPU time per request of the busiest member. Values have 256 bytes, and groups have three replicas.

- A routed write goes to the leader of its key's group, and a routed get to one of its replicas, as
  with the client library or the gRPC proxy. etcd's clients do not route, and use all members alike.
- An update is a compare-and-put, as Kubernetes sends it. Three watchers get each event with its
  previous value; 36 watches of 12 ranges are spread over the members.
- Garbage is what all members allocate on their JavaScript heaps, without the contents of buffers.`;

async function measure(
  settings: Settings,
  shape: Shape,
  rows: readonly string[],
  figures: Figures,
): Promise<void> {
  await using subject = await Subject.start(settings, shape);
  await subject.warmUp();
  for (const row of ROWS.filter((each) => rows.includes(each))) {
    const isRouted = row.startsWith("routed-");
    if (isRouted && (shape.shards === 0 || shape.members === 1)) continue;
    const sample =
      row === "lone-put"
        ? { latencyMs: await subject.lonePutMs() }
        : await subject.measure(row.replace("routed-", "") as Workload, isRouted);
    figures.add(shape, row, sample);
    const texts = Object.entries<number>({ ...sample }).map(
      ([name, value]) => `${name} ${value.toFixed(1)}`,
    );
    console.error(`${nameOf(shape)}, ${row}: ${texts.join(", ")}`);
  }
}

function shapesOf(sizes: string, shards: number): Shape[] {
  return sizes === "" ? [] : sizes.split(",").map((size) => ({ members: Number(size), shards }));
}

/** Prints the figures. Returns the exit code: 1 when an aim was missed. */
export async function runShards(argv: readonly string[]): Promise<number> {
  const { values } = parseArgs({
    args: [...argv],
    options: {
      ordinary: { type: "string", default: "1,3" },
      sharded: { type: "string", default: "1,3,6,9" },
      rows: { type: "string", default: ROWS.join() },
      warmup: { type: "string", default: "40000" },
      requests: { type: "string", default: "100000" },
      runs: { type: "string", default: "1" },
      shards: { type: "string", default: "128" },
      dir: { type: "string", default: chooseDir() },
      record: { type: "boolean", default: false },
    },
  });
  const rows = values.rows.split(",");
  if (!rows.every((row) => ROWS.includes(row))) throw new Error(`--rows takes ${ROWS.join()}`);
  const [warmup, requests, runs] = [values.warmup, values.requests, values.runs].map(Number);
  if (!(Math.min(warmup, requests, runs) >= 1)) {
    throw new Error("--warmup, --requests and --runs must be at least 1");
  }
  const shapes = [
    ...shapesOf(values.ordinary, 0),
    ...shapesOf(values.sharded, Number(values.shards)),
  ];
  mkdirSync(values.dir, { recursive: true });
  const origin = originOf(["shards", ...argv], values.dir);
  const packageDir = await buildPackage();
  const settings = {
    baseDir: values.dir,
    packageDir,
    warmup,
    requests,
  };
  const figures = new Figures(shapes);
  for (let run = 0; run < runs; run += 1) {
    for (const shape of shapes) await measure(settings, shape, rows, figures);
  }
  const tables = figures.tables();
  const machine = machineLine(values.dir);
  const shown = [...tables, ...figures.assessments()].map(
    (each) => `${each.caption}\n${aligned([each.headings, ...each.rows])}`,
  );
  console.log([machine, ...shown].join("\n\n"));
  if (values.record) {
    const basis = runs === 1 ? "from one run" : `medians of ${runs} runs`;
    const about = `The figures are ${basis},
with ${requests} requests in each row, after a warm-up of ${warmup} puts for each member.`;
    const parts = tables.map(
      (each) => `${each.caption}\n\n${markdownTable(each.headings, each.rows)}`,
    );
    writeSection("Shards", [origin, about, METHOD, ...parts].join("\n\n"));
  }
  return figures.meetsAims ? 0 : 1;
}
