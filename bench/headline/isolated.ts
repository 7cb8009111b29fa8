/** The part of the headline benchmark that runs in namespaces; see `runIsolated`. */
import { createNetwork } from "../outage/network.ts";
import { buildPackage } from "../package.ts";
import { aligned, markdownTable, originOf, writeSection } from "../report.ts";
import { titleOf } from "../servers.ts";
import { parseHeadlineOptions } from "./compare.ts";
import { captionOf, linesOf, type Sample } from "./figures.ts";
import { ABOUT, type Load } from "./loads.ts";

const SERVERS = ["skein", "etcd-3.7"] as const;
type Server = (typeof SERVERS)[number];

const [generator, slowSync, driver, ...argv] = process.argv.slice(2);
const tools = { generator: generator!, slowSync: slowSync!, driver: driver! };
const { loads, rounds, dir, record, scale } = parseHeadlineOptions(argv);
const origin = originOf(["headline", ...argv], dir);
const packageDir = await buildPackage();
const samples: Record<Server, Sample[]> = { skein: [], "etcd-3.7": [] };

async function measure(load: Load, name: Server): Promise<void> {
  const sample = await load.measure({ name, baseDir: dir, packageDir }, tools, scale);
  samples[name].push(sample);
  console.log(`  ${name}: ${JSON.stringify(sample)}`);
}

createNetwork();
for (let round = 1; round <= rounds; round += 1) {
  const order = round % 2 === 1 ? SERVERS : SERVERS.toReversed();
  for (const load of loads.filter(({ isLight }) => !isLight)) {
    console.log(`${load.name}, round ${round} of ${rounds}`);
    for (const name of order) await measure(load, name);
  }
}
for (const load of loads.filter(({ isLight }) => isLight)) {
  console.log(`${load.name}, once`);
  await Promise.all(SERVERS.map((name) => measure(load, name)));
}
const headings = ["", ...SERVERS.map(titleOf), "Skein's runs", "etcd's runs"];
const lines = linesOf(samples.skein, samples["etcd-3.7"]);
console.log(`\n${aligned([headings, ...lines])}`);
if (record) {
  const caption = `${captionOf(rounds)}\n${origin}`;
  writeSection("Summary", [markdownTable(headings, lines), caption, ABOUT].join("\n\n"));
  console.log("\nwritten: bench/RESULTS.md. Copy the new figures into both READMEs.");
}
