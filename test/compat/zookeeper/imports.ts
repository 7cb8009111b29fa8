// Imports the files of a ZooKeeper that was killed under load. A ZooKeeper that starts on the same
// files is the oracle.
import assert from "node:assert/strict";
import { cpSync, globSync, rmSync, writeFileSync } from "node:fs";
import path from "node:path";
import { Prng } from "../../../src/base/prng.ts";
import { ROOT, spawnServer } from "../../integration/program.ts";
import { WireClient } from "./client.ts";
import { QUICK_START } from "./java.ts";
import { LOGINS, RandomRequests } from "./random-requests.ts";
import { startInstance, startOracle, SUPER_LOGIN, WITHOUT_CLEANUP } from "./servers.ts";

const COMPRESSIONS = ["", "gz", "snappy"];
const FIXTURES = path.join(ROOT, "src/programs/zookeeper/import/fixtures");
const WITH_CLEANUP = [...QUICK_START, "-Dznode.container.checkIntervalMs=50"];
/** These nodes make a snapshot slow, so that many writes happen while it is taken. */
const BALLAST = 3000;
const WRITERS = 6;

/** Sends `length` writes below `root` in a session of their own. */
async function write(port: number, random: Prng, root: string, length: number): Promise<void> {
  const requests = new RandomRequests(random, root, 0.02);
  using client = await WireClient.connect(port);
  await client.send({ op: "auth", data: random.pick([SUPER_LOGIN, ...LOGINS]) });
  await client.send({ op: "create", path: root, data: random.float().toString(3) });
  await Promise.all(Array.from({ length }, () => client.send(requests.write())));
  if (random.chance(0.8)) await client.send({ op: "close" });
}

async function dump(port: number) {
  using client = await WireClient.connect(port);
  await client.ok({ op: "auth", data: SUPER_LOGIN });
  return { nodes: await client.dump(), zxid: client.session.lastZxid };
}

/** The tree that ZooKeeper recovers from `dir`, without its ephemeral nodes. */
async function expectedOf(dir: string, settings: readonly string[]) {
  // It replays all logs, because it fails on some of its own fuzzy snapshots that have a new ACL.
  for (const file of globSync(`${dir}/version-2/snapshot.[1-9a-f]*`)) rmSync(file);
  await using oracle = await startOracle(dir, settings, WITHOUT_CLEANUP);
  const { nodes, zxid } = await dump(oracle.port);
  for (const [name, { stat }] of nodes) {
    if (stat!.ephemeralOwner === 0n) continue;
    nodes.delete(name);
    const parent = nodes.get(path.dirname(name))!.stat!;
    parent.numChildren -= 1;
    parent.cversion += 1;
  }
  return { nodes, zxid };
}

async function killUnderLoad(dir: string, settings: string[], random: Prng): Promise<void> {
  await using oracle = await startOracle(dir, settings, WITH_CLEANUP);
  using client = await WireClient.connect(oracle.port);
  const data = (at: number) =>
    random
      .float()
      .toString()
      .repeat(at === 0 ? 40_000 : 20);
  await Promise.all(
    Array.from({ length: BALLAST }, (_, at) =>
      client.ok({ op: "create", path: `/n${at}`, data: data(at) }),
    ),
  );
  let left = random.between(60, 90);
  const work = async (): Promise<void> => {
    while (left-- > 0) await write(oracle.port, random, `/w${random.below(20)}`, 50);
  };
  // The other writers are still busy when the server is killed.
  await Promise.race(Array.from({ length: WRITERS }, work));
}

/** The seed chooses the compression, and whether the logs have a directory of their own. */
export async function compareImport(seed: number, dir: string, endpoint: string): Promise<void> {
  const logDir = seed % 2 === 0 ? dir : `${dir}-logs`;
  const compression = `snapshot.compression.method=${COMPRESSIONS[seed % COMPRESSIONS.length]}`;
  const settings = [`dataLogDir=${logDir}`, "snapCount=500", "preAllocSize=2048", compression];
  await killUnderLoad(dir, settings, new Prng(seed));
  const prefix = `--prefix=import-${seed}/`;
  const importWith = async (code: number, output: RegExp, ...flags: string[]): Promise<void> => {
    const program = spawnServer([
      "zookeeper",
      "import",
      dir,
      `--endpoints=${endpoint}`,
      prefix,
      // A server that is killed may have no write after its snapshot. The nodes are compared below.
      "--zxid=1",
      ...flags,
    ]);
    assert.equal((await program.exited).code, code, program.stderr);
    assert.match(program.stdout + program.stderr, output);
  };
  if (logDir === dir) await importWith(0, /Imported/);
  else {
    await importWith(1, /pass it as --log-dir/);
    await importWith(0, /Imported/, `--log-dir=${logDir}`);
  }
  const expected = await expectedOf(dir, settings);
  await using instance = await startInstance([endpoint], prefix, "--container-check-interval=24h");
  const { nodes, zxid } = await dump(instance.port);
  for (const [name, node] of expected.nodes) {
    assert.equal(name, name);
    assert.deepEqual(nodes.get(name), node);
  }
  assert.equal(nodes.size, expected.nodes.size);
  assert.ok(zxid > expected.zxid);
}

/** Writes the fixtures of the unit tests: four runs of a server, and the tree after them. */
export async function recordFixtures(seed: number, dir: string): Promise<void> {
  const random = new Prng(seed);
  for (const [run, method] of ["", ...COMPRESSIONS].entries()) {
    const settings = ["preAllocSize=1", `snapshot.compression.method=${method}`];
    await using oracle = await startOracle(dir, settings, WITH_CLEANUP);
    for (const root of ["/all", `/w${run}`]) await write(oracle.port, random, root, 30);
  }
  rmSync(FIXTURES, { recursive: true, force: true });
  cpSync(path.join(dir, "version-2"), FIXTURES, { recursive: true });
  const lines = [...(await expectedOf(dir, [])).nodes].map((entry) =>
    JSON.stringify(entry, (_, value) => (typeof value === "bigint" ? Number(value) : value)),
  );
  writeFileSync(path.join(FIXTURES, "expected.jsonl"), `${lines.sort().join("\n")}\n`);
}
