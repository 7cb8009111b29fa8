/** `npm run bench -- reads`: how the capacity for linearizable gets grows with learners. */
import { mkdtempSync, rmSync } from "node:fs";
import path from "node:path";
import { parseArgs } from "node:util";
import { chooseDir } from "../compare.ts";
import { buildPackage } from "../package.ts";
import { originOf, writeSection } from "../report.ts";
import { createCertificates, requireServer, titleOf } from "../servers.ts";
import { measure, VOTERS } from "./measure.ts";
import { describe, type Series } from "./table.ts";

const SIZES = "3,9,15,27";
const SECONDS = "10";
const CLUSTERS = ["skein", "skein-tls", "etcd", "etcd-tls"];

export const READS_USAGE = `npm run bench -- reads [options]: gets, with equal CPU quotas
  --sizes A,B        the members, of which three vote (${SIZES})
  --clusters A,B     only these (all): ${CLUSTERS.join(", ")}
  --source DIR       runs the sources of another checkout instead of this one's package
  --seconds S --dir D --record as above`;

const OPTIONS = {
  sizes: { type: "string", default: SIZES },
  clusters: { type: "string", default: CLUSTERS.join() },
  seconds: { type: "string", default: SECONDS },
  source: { type: "string" },
  dir: { type: "string" },
  record: { type: "boolean" },
} as const;

/** @throws Error if a request fails. */
export async function runReads(argv: readonly string[]): Promise<number> {
  const { values } = parseArgs({ args: argv.slice(1), options: OPTIONS });
  const sizes = values.sizes.split(",").map(Number);
  const clusters = values.clusters.split(",");
  if (sizes[0] !== VOTERS) throw new Error(`--sizes must begin with ${VOTERS}`);
  if (!clusters.every((each) => CLUSTERS.includes(each))) throw new Error(READS_USAGE);
  if (clusters.some((each) => each.startsWith("etcd"))) requireServer("etcd-3.7");
  const dir = values.dir ?? chooseDir();
  const program =
    values.source === undefined
      ? { packageDir: await buildPackage() }
      : { sourceDir: values.source };
  const flags = ["--learner-reads", `--max-learners=${sizes.at(-1)}`];
  // Otherwise each learner would wait until the previous one has been connected for five seconds.
  flags.push("--strict-reconfig-check=false");
  const baseDir = mkdtempSync(path.join(dir, "skein-reads-"));
  const series: Series[] = [];
  try {
    for (const cluster of clusters) {
      const isSkein = cluster.startsWith("skein");
      const hasTls = cluster.endsWith("tls");
      const name = isSkein ? "skein" : "etcd-3.7";
      const tls = hasTls ? await createCertificates(baseDir) : undefined;
      const samples = await measure({
        server: isSkein ? { name, baseDir, tls, flags, ...program } : { name, baseDir, tls },
        // The learners of etcd serve no linearizable reads.
        sizes: isSkein ? sizes : [VOTERS],
        writesPercents: hasTls ? [0] : [1, 0],
        seconds: Number(values.seconds),
      });
      series.push({ title: titleOf(name), hasTls, samples });
    }
  } finally {
    rmSync(baseDir, { recursive: true });
  }
  const body = `${originOf(argv, dir)}\n\n${describe(series)}`;
  console.log(body);
  if (values.record === true) writeSection("Read capacity with learners", body);
  return 0;
}
