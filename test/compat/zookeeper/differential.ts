// Compares `skein zookeeper` with ZooKeeper 3.9.6: random programs, and imports of its files.
import path from "node:path";
import { parseArgs } from "node:util";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { withTempDir } from "../../integration/program.ts";
import { ProcessCluster } from "../cluster/processes.ts";
import { Comparison } from "./comparison.ts";
import { compareImport, recordFixtures } from "./imports.ts";
import { startInstance, startOracle, WITHOUT_CLEANUP } from "./servers.ts";

/** How many seeds each size runs. In CI, unit tests import files that ZooKeeper has written. */
const COUNTS = { ci: { programs: 2, imports: 0 }, full: { programs: 100, imports: 6 } } as const;
const OPTIONS = {
  programs: { type: "string" },
  imports: { type: "string" },
  etcd: { type: "boolean" },
  shards: { type: "string" },
  verbose: { type: "boolean" },
  record: { type: "boolean" },
} as const;

type Check = (name: string, work: Promise<void>) => Promise<void>;

async function comparePrograms(seeds: number[], dir: string, endpoint: string, check: Check) {
  const start = () => startInstance([endpoint], "--container-check-interval=24h");
  await using oracle = await startOracle(dir, [], WITHOUT_CLEANUP);
  await using servers = new AsyncDisposableStack();
  const ports = (await Promise.all([start(), start(), start()])).map((it) => servers.use(it).port);
  let compared = 0;
  for (const seed of seeds) {
    const comparison = new Comparison(seed, oracle.port, ports);
    await check(`program ${seed}`, comparison.run());
    compared += comparison.compared;
  }
  console.log(`${compared} replies and events were equal`);
}

/**
 * `--programs N` and `--imports N` set the counts. `--etcd` and `--shards N` choose another store.
 * `--verbose` prints the requests of a failed program. `--record` rewrites the import's fixtures.
 */
export async function run({ seed, size, args }: LongOptions): Promise<LongResult> {
  const { values } = parseArgs({ args: [...args], options: OPTIONS });
  const [programs, imports] = (["programs", "imports"] as const).map((kind) =>
    Array.from({ length: Number(values[kind] ?? COUNTS[size][kind]) }, (_, at) => seed + at),
  );
  const result = { passed: 0, failed: 0 };
  const check: Check = (name, work) =>
    work.then(
      () => void (result.passed += 1),
      ({ message, cause }: Error) => {
        if (values.verbose && Array.isArray(cause)) console.log(cause.join("\n"));
        console.log(`FAIL ${name}: ${message}`);
        result.failed += 1;
      },
    );
  const cluster = await ProcessCluster.start([values.etcd ? "etcd" : "skein"], {
    flags: values.shards ? [`--shards=${values.shards}`] : [],
  });
  await using cleanup = new AsyncDisposableStack();
  cleanup.defer(() => cluster.stop());
  const { endpoint } = cluster.members[0];
  await withTempDir(async (dir) => {
    if (values.record) return check("fixtures", recordFixtures(seed, dir));
    if (programs.length > 0) await comparePrograms(programs, dir, endpoint, check);
    for (const each of imports)
      await check(`import ${each}`, compareImport(each, path.join(dir, `${each}`), endpoint));
  });
  return result;
}
