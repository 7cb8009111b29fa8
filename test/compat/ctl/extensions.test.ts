// The commands that etcdctl 3.7 lacks, and the measurements of `check`, against Skein and etcd.
import assert from "node:assert/strict";
import {
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { after, before, describe, test } from "node:test";
import { has } from "../../../src/base/testing/needs.ts";
import type { Io } from "../../../src/cli/ctl/io.ts";
import { Client, ops } from "../../../src/client/index.ts";
import { oraclePath } from "../oracles/oracles.ts";
import { runHere } from "./in-process.ts";
import { type RunningServer, type ServerProgram, skeinProgram, startServer } from "./servers.ts";
import { step } from "./step.ts";

const ETCD = { label: "etcd", command: oraclePath("etcd", "3.7") ?? "", prefix: [] };
const TIMEOUT_MS = 300_000;

/** A fresh server for the tests of one `describe`. */
class Rig {
  server!: RunningServer;
  client!: Client;

  constructor(program: ServerProgram) {
    before(async () => {
      this.server = await startServer(program);
      this.client = new Client({ endpoints: [this.server.endpoint], timeoutMs: TIMEOUT_MS });
    });
    after(async () => {
      this.client.close();
      await this.server.kill();
    });
  }

  async run(line: string, io: Partial<Io> = {}) {
    const command = step(`--endpoints=${this.server.endpoint} --command-timeout=60s ${line}`);
    const outcome = await runHere(command, command.args, io);
    return { code: outcome.exitCode, out: String(outcome.stdout), err: String(outcome.stderr) };
  }

  /** The output of a command that must end with `code` and be silent on standard error. */
  async out(line: string, code = 0): Promise<string> {
    const result = await this.run(line);
    assert.equal(result.code, code, line);
    assert.equal(result.err, "", line);
    return result.out;
  }

  async put(key: string | Uint8Array, value: string | Uint8Array): Promise<number> {
    return (await this.client.kv.put(key, value)).header.revision;
  }

  /** Puts the keys `prefix` + 0000 … with values of one byte. */
  async fill(prefix: string, count: number): Promise<void> {
    for (let first = 0; first < count; first += 100) {
      const keyOf = (at: number): string => prefix + String(first + at).padStart(4, "0");
      const success = Array.from({ length: 100 }, (_, at) => ops.put(keyOf(at), "v"));
      await this.client.kv.runTxn({ success });
    }
  }

  async count(prefix: string): Promise<number> {
    return (await this.client.kv.range(prefix, { prefix: true, countOnly: true })).count;
  }
}

function jsonLines(text: string): Record<string, unknown>[] {
  return text
    .trimEnd()
    .split("\n")
    .map((line) => JSON.parse(line) as Record<string, unknown>);
}

function fileTests(rig: Rig): void {
  test("an export and the output of get -w json import as the same keys", async (t) => {
    const dir = mkdtempSync(path.join(tmpdir(), "skein-ctl-"));
    t.after(() => rmSync(dir, { recursive: true, force: true }));
    await rig.fill("x/from/", 300);
    await rig.put("x/from/名字", "商店\r\n");
    await rig.put("x/from/empty", "");
    await rig.put(Buffer.from("x/from/\xff", "latin1"), Buffer.alloc(1_000_000, 0xfe));
    assert.match((await rig.run(`export x/from/ -o ${dir}/ö`)).err, /^Exported 303 keys/);
    if (has("POSIX file modes")) assert.equal(statSync(`${dir}/ö`).mode & 0o777, 0o600);
    assert.match(await rig.out(`import ${dir}/ö --to-prefix x/copy/`), /303 created/);
    assert.equal(await rig.out("diff x/from/ x/copy/"), "");
    writeFileSync(`${dir}/get.json`, await rig.out("get x/from/ --prefix -w json"));
    const again = `import ${dir}/get.json --from-prefix x/from/ --to-prefix x/copy/`;
    assert.match(await rig.out(again), /0 created, 0 overwritten, 303 unchanged/);
  });

  test("a failed export leaves the earlier file, and no other", async (t) => {
    const dir = mkdtempSync(path.join(tmpdir(), "skein-ctl-"));
    t.after(() => rmSync(dir, { recursive: true, force: true }));
    await rig.put("x/large", "v".repeat(10_000));
    writeFileSync(`${dir}/keys`, "earlier");
    const { code } = await rig.run(`export x/large -o ${dir}/keys --max-recv-bytes 1000`);
    assert.equal(code, 1);
    assert.deepEqual(readdirSync(dir), ["keys"]);
    assert.equal(readFileSync(`${dir}/keys`, "utf8"), "earlier");
  });
}

function exploreTests(rig: Rig): void {
  test("the example in the reference prints what it shows", async () => {
    const page = readFileSync(
      new URL("../../../docs/reference/skeinctl.md", import.meta.url),
      "utf8",
    );
    const [, ...commands] = /## Exploring[^]*?```console\n([^]*?)```/
      .exec(page)![1]!
      .split("$ skeinctl ");
    assert.ok(commands.length > 3);
    for (const command of commands) {
      const [line, ...shown] = command.split("\n");
      assert.equal((await rig.run(line!)).out, shown.join("\n"), line);
    }
  });

  test("tree counts every key of many pages, and escapes names", async () => {
    await rig.fill("t/many/", 1500);
    const revision = await rig.put(Buffer.from("t/\x1b\xff", "latin1"), "12345");
    await rig.put("t/later", "");
    const rows = [
      "     KEYS     SIZE  PATH",
      "     1501    18 kB  t/",
      "     1500    18 kB  ├── many/",
      "        1     12 B  │   ├── 0000",
      "        1     12 B  │   ├── 0001",
      "     1498    18 kB  │   └── (other keys)",
      '        1      9 B  └── "\\x1b\\xff"',
    ];
    assert.equal(await rig.out(`tree t/ --limit 2 --rev ${revision}`), `${rows.join("\n")}\n`);
    assert.deepEqual(jsonLines(await rig.out("tree t/m --depth 0 --keys-only -w json")), [
      { revision: revision + 1, name: btoa("t/m"), keys: 1500, bytes: 16_500 },
    ]);
  });

  test("a page over the response limit is read again in parts", async () => {
    await rig.fill("big/a", 100);
    for (let at = 0; at < 8; at++) await rig.put(`big/b${at}`, new Uint8Array(50_000));
    const [tree] = jsonLines(await rig.out("tree big/ -w json --max-recv-bytes 120000"));
    assert.equal(tree!["keys"], 108);
    assert.equal(tree!["bytes"], 100 * 10 + 8 * 50_006);
    const { code, err } = await rig.run("tree big/ --max-recv-bytes 20000");
    assert.equal(code, 1);
    assert.equal(err.includes("larger than max"), true);
  });

  test("diff joins many pages, by prefix, revision and cluster", async () => {
    await Promise.all([rig.fill("d/a/", 600), rig.fill("d/bb/", 600)]);
    assert.equal(await rig.out("diff d/a/ d/bb/"), "");
    const revision = await rig.put("d/other", "");
    await rig.client.kv.delete("d/bb/0000");
    await rig.put("d/bb/0333", "w x");
    await rig.put("d/bb/0400", "v");
    await rig.put("d/bb/z", "");
    const changes = '- d/a/0000 v\n- d/a/0333 v\n+ d/bb/0333 "w x"\n+ d/bb/z ""\n';
    assert.equal(await rig.out("diff d/a/ d/bb/", 6), changes);
    assert.equal(
      await rig.out(`diff d/a/ d/bb/ --dest-endpoints ${rig.server.endpoint}`, 6),
      changes,
    );
    const backwards = await rig.out(`diff d/bb/ --dest-rev ${revision} --keys-only`, 6);
    assert.equal(backwards, "+ d/bb/0000\n~ d/bb/0333\n- d/bb/z\n");
    const sides = jsonLines(await rig.out(`diff d/ --rev ${revision} -w json`, 6)).map(Object.keys);
    assert.deepEqual(sides, [["source"], ["source", "dest"], ["dest"]]);
    assert.equal((await rig.run("diff d/")).code, 128);
  });

  test("history shows deletions and earlier lives, and what a compaction kept", async () => {
    assert.equal(await rig.out("history absent"), "");
    const first = await rig.put("h", "one");
    await rig.put("h", "two");
    await rig.put("h2", "other");
    await rig.client.kv.delete("h");
    const lines = [
      `${first} PUT one version=1\n`,
      `${first + 1} PUT two version=2\n`,
      `${first + 3} DELETE\n`,
    ];
    assert.equal(await rig.out("history h"), lines.join(""));
    lines.push(`${await rig.put("h", '{"a":1}')} PUT {"a":1} version=1\n`);
    assert.equal(await rig.out(`history h --rev ${first + 3}`), lines.slice(2).join(""));
    for (const revision of [first + 1, first + 2]) {
      await rig.client.kv.compact(revision, { physical: true });
      const err = `Changes before revision ${revision} were compacted.\n`;
      assert.deepEqual(await rig.run("history h"), { code: 0, out: lines.slice(1).join(""), err });
    }
    assert.match((await rig.run(`tree --rev ${first}`)).err, /has been compacted/);
  });

  test("history reads more changes than one watch response holds", async () => {
    const start = await rig.put("mark", "");
    await Promise.all(Array.from({ length: 1200 }, () => rig.put("busy", "v")));
    await rig.client.kv.delete("busy");
    const types = jsonLines(await rig.out(`history busy --rev ${start} -w json`)).map(
      ({ type }) => type,
    );
    assert.deepEqual(types, [...Array<string>(1200).fill("PUT"), "DELETE"]);
  });
}

function loadTests(rig: Rig): void {
  test("each bench sends its requests, and deletes only its own keys", async () => {
    await rig.put("/skeinctl-bench/mine", "v");
    for (const [line, phases, writes] of [
      ["put", "put 60", 61],
      ["range --keys 20 --limit 5", "range 60", 21],
      ["watch --watchers 3", "put 60,events 180", 61],
      ["crud", "insert 60,query 60,delete 60", 120],
    ] as const) {
      const earlier = await rig.put("mark", "");
      const reports = jsonLines(await rig.out(`bench ${line} --total 60 -w json`));
      assert.equal(reports.map(({ name, count }) => [name, count].join(" ")).join(), phases);
      assert.equal(await rig.put("mark", ""), earlier + writes + 1, line);
      assert.equal(await rig.count("/skeinctl-bench/"), 1);
    }
  });

  test("bench reports errors, and cleans up after an interruption", async () => {
    const failed = await rig.run("bench put --val-size 1000 --max-request-bytes 500");
    assert.equal(failed.code, 1);
    assert.match(failed.out, /^put: 0 in .*\n {2}1\d\d failed: .*larger than max/);
    const stop = new AbortController();
    const interruption = (): AbortSignal => stop.signal;
    const running = rig.run("bench put --prefix stop/ --total 1000000000", { interruption });
    while ((await rig.count("stop/")) === 0);
    stop.abort();
    assert.equal((await running).err, "Error: interrupted\n");
    assert.equal(await rig.count("stop/"), 0);
  });

  test("bench deletes its keys before an output that may end it", async () => {
    const out = (): never => {
      throw new Error("closed pipe");
    };
    await rig.run("bench put --prefix pipe/ --total 5", { out }).catch(() => {});
    assert.equal(await rig.count("pipe/"), 0);
  });

  test("make-mirror stops if the destination has keys that the source has deleted", async () => {
    await rig.put("from/kept", "1");
    await rig.put("to/deleted", "2");
    const mirror = `make-mirror ${rig.server.endpoint} --prefix=from/ --dest-prefix=to/`;
    const { code, err } = await rig.run(mirror, { sleep: () => new Promise(() => {}) });
    assert.equal(code, 1);
    assert.match(err, /keys that the source lacks: 1\..*--keep-extra-keys/);
    assert.equal(await rig.count("to/"), 2);
  });

  test("check perf writes for a minute, then deletes, compacts and defragments", async () => {
    const fast = {
      nowMs: () => performance.now() * 120,
      sleep: () => rig.count("x").then(() => {}),
    };
    const { out, err } = await rig.run("check perf --auto-compact --auto-defrag", fast);
    const report = /^Compacting .*\nCompacted .*\nDefragmenting .*\nDefragmented .*\n.*writes\/s\n/;
    assert.match(out, report);
    assert.equal(err, "");
    assert.equal(await rig.count("/etcdctl-check-perf/"), 0);
  });
}

describe("against Skein", { timeout: TIMEOUT_MS }, () => {
  const rig = new Rig(skeinProgram());
  exploreTests(rig);
  loadTests(rig);
  fileTests(rig);

  test("check datascale reports the memory for 10,000 keys", async () => {
    const earlier = await rig.put("mark", "");
    assert.match(
      await rig.out("check datascale"),
      /^Start .*\nPASS: .* used : -?\d+\.\d\d MB\.\n$/,
    );
    assert.equal(await rig.put("mark", ""), earlier + 10_002);
  });

  test("the offline commands of etcdctl 3.4 work", async (t) => {
    const dir = mkdtempSync(path.join(tmpdir(), "skein-ctl-"));
    t.after(() => rmSync(dir, { recursive: true, force: true }));
    const revision = await rig.put("last", "");
    await rig.run(`snapshot save ${dir}/ö.db`);
    const status = await rig.out(`snapshot status ${dir}/ö.db -w json`);
    assert.equal(jsonLines(status)[0]!["revision"], revision);
    const restore = `snapshot restore ${dir}/ö.db --data-dir ${dir}/dö`;
    assert.equal((await rig.run(restore)).code, 0);
    assert.ok(existsSync(`${dir}/dö/member/wal`));
    assert.match((await rig.run(restore)).err, /^Error: data-dir ".*dö" not empty/);
    assert.match((await rig.run(`defrag --data-dir ${dir}/dö`)).err, /finished defragmenting/);
  });
});

const skip = ETCD.command === "" && "etcd 3.7 is missing: npm run oracles";
describe("against etcd", { skip, timeout: TIMEOUT_MS }, () => {
  const rig = new Rig(ETCD);
  exploreTests(rig);
  loadTests(rig);
  fileTests(rig);
});
