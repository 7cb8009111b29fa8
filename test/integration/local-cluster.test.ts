import assert from "node:assert/strict";
import { once } from "node:events";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import net from "node:net";
import path from "node:path";
import { test } from "node:test";
import { Client } from "../../src/client/index.ts";
import { waitFor } from "../until.ts";
import { accepts, cleanEnv, Program, ROOT, withTempDir } from "./program.ts";
import { freePorts } from "./server-process.ts";

const MAIN = path.join(ROOT, "src/cli/cluster/main.ts");
const CALL_MS = 30_000;

function run(command: readonly string[]): Program {
  return new Program(command, cleanEnv(), ROOT);
}

/**
 * Prepares a directory as a cluster leaves it that used these ports. Returns the clients'
 * endpoints.
 */
async function prepare(dir: string, size: number): Promise<readonly string[]> {
  const ports = await freePorts(2 * size);
  const places = Array.from({ length: size }, (_, at) => ({
    name: `m${at + 1}`,
    clientPort: ports[2 * at],
    peerPort: ports[2 * at + 1],
  }));
  writeFileSync(path.join(dir, "cluster.json"), JSON.stringify(places));
  return places.map(({ clientPort }) => `127.0.0.1:${clientPort}`);
}

/** The endpoints that the program prints. */
async function endpointsOf(program: Program): Promise<readonly string[]> {
  const told = await waitFor("cluster", async () => /--endpoints=(\S+) /.exec(program.stdout));
  return told[1]!.split(",");
}

const allGone = async (endpoints: readonly string[]): Promise<boolean> =>
  !(await Promise.all(endpoints.map((each) => accepts(Number(each.split(":")[1]))))).includes(true);

test("a cluster ends with its program, also when that is killed, and goes on with its data", () =>
  withTempDir(async (dir) => {
    const expected = await prepare(dir, 3);
    const command = [process.execPath, MAIN, "3", "--data-dir", dir];
    const first = run(command);
    const endpoints = await endpointsOf(first);
    assert.deepEqual(endpoints, expected);
    await first.saw(/^m\d: leader$/m);
    assert.ok(first.stdout.includes(`Web console: http://${expected[0]}/console/\n`));
    assert.ok(first.stdout.includes(`--endpoints=${expected.join(",")} put greeting hello\n`));
    assert.doesNotMatch(first.stdout, /ready to serve/);
    assert.match(readFileSync(path.join(dir, "m1.log"), "utf8"), /ready to serve/);
    let client = new Client({ endpoints, timeoutMs: CALL_MS });
    await client.kv.put("greeting", "hello");
    client.close();
    first.child.kill("SIGKILL");
    await waitFor("end of all members", () => allGone(endpoints));
    const second = run(command);
    client = new Client({ endpoints: await endpointsOf(second), timeoutMs: CALL_MS });
    assert.equal(new TextDecoder().decode((await client.kv.get("greeting"))?.value), "hello");
    client.close();
    second.child.kill("SIGTERM");
    assert.equal((await second.exited).signal, "SIGTERM");
    assert.ok(await allGone(endpoints));
  }));

test("--standby adds a second cluster that follows the first", () =>
  withTempDir(async (dir) => {
    const [clientPort, peerPort, ...more] = await freePorts(4);
    const standby = { name: "s1", clientPort: more[0], peerPort: more[1], isStandby: true };
    const places = [{ name: "m1", clientPort, peerPort }, standby];
    writeFileSync(path.join(dir, "cluster.json"), JSON.stringify(places));
    const program = run([process.execPath, MAIN, "1", "--standby", "1", "--data-dir", dir]);
    await program.saw(new RegExp(`--endpoints=127.0.0.1:${more[0]} federation status`));
    using client = new Client({ endpoints: `127.0.0.1:${more[0]}`, timeoutMs: CALL_MS });
    await waitFor("the seed", async () => (await client.federation.status()).serving);
    const { clusters } = await client.federation.status();
    program.child.kill("SIGTERM");
    await program.exited;
    assert.equal(clusters.find(({ role }) => role === "primary")?.name, "east");
  }));

test("--shards creates a sharded cluster, also with an even number of members", () =>
  withTempDir(async (dir) => {
    await prepare(dir, 2);
    const program = run([process.execPath, MAIN, "2", "--shards", "4", "--data-dir", dir]);
    await program.saw(/ shard status/);
    using client = new Client({ endpoints: await endpointsOf(program), timeoutMs: CALL_MS });
    const { shardCount, members } = await client.shards.status();
    program.child.kill("SIGTERM");
    await program.exited;
    assert.equal(shardCount, 4);
    assert.equal(members.length, 2);
  }));

test("where a default port is taken it uses others; its own directory goes with it", async () => {
  const taken = net.createServer().listen(2379, "127.0.0.1");
  // It does not matter who uses the port.
  await Promise.race([once(taken, "listening"), once(taken, "error")]).catch(() => {});
  const program = run([process.execPath, MAIN, "1"]);
  const [endpoint] = await endpointsOf(program);
  taken.close();
  assert.notEqual(endpoint, "127.0.0.1:2379");
  const dir = /data in (\S+)/.exec(program.stdout)![1]!;
  assert.ok(existsSync(dir));
  program.child.kill("SIGINT");
  await program.exited;
  assert.equal(existsSync(dir), false);
});

test("keys inject faults, heal, write and end all", { skip: process.platform !== "linux" }, () =>
  withTempDir(async (dir) => {
    await prepare(dir, 3);
    const command = `TERM=xterm ${process.execPath} ${MAIN} 3 --data-dir ${dir} && stty -a`;
    // `script` runs the program in a terminal of its own.
    const program = run(["script", "--quiet", "--flush", "--command", command, "/dev/null"]);
    const endpoints = await endpointsOf(program);
    const press = (key: string): void => void program.child.stdin!.write(key);
    press("1s");
    await program.saw(/You have stopped m1/);
    press("h");
    await program.saw(/You have healed m1[^]*m1 +\S+ +\S*(follower|leader) /);
    press("2c");
    await program.saw(/You have cut off m2/);
    const others = [endpoints[0]!, endpoints[2]!];
    const client = new Client({ endpoints: others, timeoutMs: CALL_MS });
    const alone = new Client({ endpoints: [endpoints[1]!], timeoutMs: 1000 });
    await waitFor(
      "loss of its leader",
      async () => (await alone.maintenance.status()).leader === 0n,
    );
    await waitFor(
      "write without it",
      async () => (await client.kv.put("a", "1")).header.revision > 0,
    );
    const stale = await waitFor("stale read", () => alone.kv.range("a", { serializable: true }));
    assert.deepEqual(stale.kvs, []);
    await assert.rejects(alone.kv.get("a"));
    press("h");
    await waitFor("read from it", async () => (await alone.kv.get("a")) !== null);
    client.close();
    alone.close();
    press("w");
    await program.saw(/ [1-9]\d* succeeded/);
    press("f");
    await program.saw(/m2 frozen/);
    press("q");
    // The terminal has left raw mode.
    await program.saw(/\sicanon\s/);
    assert.equal((await program.exited).code, 0);
    assert.ok(await allGone(endpoints));
  }),
);

test("help, and what it does not take", async () => {
  const help = run([process.execPath, MAIN, "--help"]);
  assert.equal((await help.exited).code, 0);
  assert.match(help.stdout, /MEMBERS is 1, 3, 5 or 7/);
  const wrong = run([process.execPath, MAIN, "4"]);
  assert.equal((await wrong.exited).code, 1);
  assert.match(wrong.stderr, /^Error: 4 members: 1, 3, 5 or 7/);
  const lone = new Program([process.execPath, MAIN, "--compare"], cleanEnv({ PATH: ROOT }), ROOT);
  assert.equal((await lone.exited).code, 1);
  assert.match(lone.stderr, /^Error: --compare needs the program etcd on the PATH/);
  const nowhere = run([process.execPath, MAIN, "1", "--data-dir", "/proc/skein/data"]);
  assert.equal((await nowhere.exited).code, 1);
  assert.match(nowhere.stderr, /^Error: .*\/proc\/skein/);
});
