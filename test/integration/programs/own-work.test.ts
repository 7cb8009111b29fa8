// A program touches only what is its own, and reports success only for work that it has done.
import assert from "node:assert/strict";
import fs from "node:fs";
import { describe, test, type TestContext } from "node:test";
import { needs } from "../../../src/base/testing/needs.ts";
import { realWorld } from "../../../src/cli/utl/program.ts";
import { runUtl } from "../../../src/cli/utl/run.ts";
import { startMember } from "../../../src/embed/embedded-member.ts";
import { testCluster, testMember } from "../../../src/embed/testing.ts";
import { CatalogWriter } from "../../../src/programs/backup/catalog-writer.ts";
import { runCommand } from "../../../src/programs/confd/install.ts";
import { runHere } from "../../compat/ctl/in-process.ts";
import { until } from "../../until.ts";
import { Rig } from "../backup/rig.ts";
import { cleanEnv, Program, ROOT, spawnServer, withTempDir } from "../program.ts";

/** Runs skeinutl, and returns its exit code and output as one text. */
async function utl(...argv: string[]): Promise<string> {
  let output = "";
  const print = (text: string): void => void (output += text);
  return `${await runUtl(argv, { ...realWorld(), out: print, err: print }, "0")} ${output}`;
}

/** The same for skeinctl. */
async function ctl(...args: string[]): Promise<string> {
  const { exitCode, stdout, stderr } = await runHere({ args }, args);
  return `${exitCode} ${stdout.toString()}${stderr.toString()}`;
}

function own(t: TestContext, program: Program): Program {
  t.after(() => program.kill("SIGKILL"));
  return program;
}

describe("a program touches only what is its own", () => {
  test("metad needs a prefix", async (t) => {
    const { endpoints } = await testMember(t);
    const flags = [
      `--endpoints=${endpoints[0]}`,
      "--listen=127.0.0.1:0",
      "--listen-manage=127.0.0.1:0",
    ];
    await own(t, spawnServer(["metad", ...flags])).saw(/--prefix is required/);
    await own(t, spawnServer(["metad", ...flags, "--prefix="])).saw(/--prefix is empty/);
  });

  for (const [name, content] of [
    ["catalog", "books"],
    ["catalog", ""],
    ["catalog.copy", "books"],
  ] as const) {
    test(`a backup does not replace a foreign ${name} of ${content.length} bytes`, async (t) => {
      const rig = new Rig(t);
      fs.mkdirSync(rig.location);
      fs.writeFileSync(`${rig.location}/${name}`, content);
      await assert.rejects(CatalogWriter.open(await rig.repository()), /did not write/);
      assert.deepEqual(fs.readdirSync(rig.location), [name]);
      assert.equal(fs.readFileSync(`${rig.location}/${name}`, "utf8"), content);
    });
  }

  test("a backup deletes its unfinished folder, but no foreign one of empty files", async (t) => {
    const rig = new Rig(t);
    const writer = await CatalogWriter.open(await rig.repository());
    const folders = {
      "20260102T030405Z-0000000a": "done",
      "20260102T030405Z-0000000b": "snapshot-000001",
    };
    for (const [folder, file] of Object.entries(folders)) {
      fs.mkdirSync(`${rig.location}/${folder}`);
      fs.writeFileSync(`${rig.location}/${folder}/${file}`, "");
    }
    assert.deepEqual(await writer.prune(0), ["20260102T030405Z-0000000b"]);
  });

  test("make-mirror and console refuse endpoints of two clusters", async (t) => {
    const a = await testMember(t, { flags: { "initial-cluster-token": "a" } });
    const b = await testMember(t, { flags: { "initial-cluster-token": "b" } });
    const destination = await testMember(t);
    await a.client.kv.put("k", "a");
    await b.client.kv.put("k", "b");
    const flags = [`--endpoints=${a.endpoints[0]},${b.endpoints[0]}`, "--command-timeout=60s"];
    for (const command of [["make-mirror", destination.endpoints[0]!], ["console"]]) {
      const words = [process.execPath, `${ROOT}/src/cli/ctl/main.ts`, ...flags, ...command];
      const program = own(t, new Program(words, cleanEnv(), ROOT));
      await program.saw(/the endpoints are of different clusters/);
      assert.equal((await program.exited).code, 1);
    }
    assert.deepEqual(await destination.client.kv.keys(""), []);
  });

  for (const shards of [0, 2]) {
    test(`the tools refuse the WAL of another member, with ${shards} shards`, () =>
      withTempDir(async (dir) => {
        const dirsOf = (data: string, wal: string) => [
          `--data-dir=${dir}/${data}`,
          `--wal-dir=${dir}/${wal}.wal`,
        ];
        for (const name of ["a", "b"]) {
          const layout = shards === 0 ? {} : { shards, "shard-replicas": 1 };
          const flags = {
            ...layout,
            "wal-dir": `${dir}/${name}.wal`,
            "initial-cluster-token": name,
          };
          await using member = await startMember({ dataDir: `${dir}/${name}`, flags });
          await member.client().kv.put("k", name);
        }
        fs.writeFileSync(`${dir}/key`, `${Buffer.alloc(32, 7).toString("base64")}\n`);
        const key = `--encryption-key-file=${dir}/key`;
        const refusal = /^1 Error: .*b\.wal is the WAL of member/;
        if (shards > 0) {
          assert.match(await utl("shard", "export", ...dirsOf("a", "b"), `${dir}/out`), refusal);
          assert.match(await utl("shard", "export", ...dirsOf("a", "a"), `${dir}/out`), /^0 /);
        }
        for (const command of ["encrypt", "decrypt"]) {
          assert.match(await utl(command, key, ...dirsOf("a", "b")), refusal);
          assert.match(await utl(command, key, ...dirsOf("a", "a")), /^0 /);
        }
        // The members of one cluster have equal databases, so only the mark tells them apart.
        const mark = `${dir}/a/${shards === 0 ? "" : "shards/control/"}member/separate-wal`;
        assert.match(fs.readFileSync(mark, "utf8"), /^member [0-9a-f]+$/);
        fs.writeFileSync(mark, "member 1");
        assert.match(await utl("encrypt", key, ...dirsOf("a", "a")), /is the WAL of member/);
        // etcd leaves no mark.
        fs.rmSync(mark);
        assert.match(await utl("encrypt", key, ...dirsOf("a", "b")), refusal);
        assert.match(await utl("encrypt", key, ...dirsOf("a", "a")), /^0 /);
      }));
  }
});

describe("success means that the work was done", () => {
  test("a snapshot from a partitioned member is saved, and reported as maybe stale", (t) =>
    withTempDir(async (dir) => {
      const cluster = await testCluster(t);
      const leader = await cluster.leader();
      const member = cluster.members.find((each) => each !== leader)!;
      const save = (timeout: string) =>
        ctl(
          `--endpoints=${member.endpoint}`,
          `--command-timeout=${timeout}`,
          "snapshot",
          "save",
          `${dir}/db`,
        );
      assert.match(await save("60s"), /^0 Snapshot saved/);
      fs.rmSync(`${dir}/db`);
      member.isolate();
      // On a busy machine, the download can time out too.
      await until(async () => /^6 Snapshot saved[^]*may be stale/.test(await save("500ms")));
      assert.match(await utl("snapshot", "status", `${dir}/db`), /^0 /);
    }));

  test("snapshot status fails for a wrong or truncated SHA-256", (t) =>
    withTempDir(async (dir) => {
      const { endpoints } = await testMember(t);
      await ctl(`--endpoints=${endpoints[0]}`, "snapshot", "save", `${dir}/db`);
      const bytes = fs.readFileSync(`${dir}/db`);
      bytes[bytes.length - 1]! ^= 1;
      for (const [cut, outcome] of [
        [0, /^1 Error: .*expected sha256/],
        [5, /^1 Error: .*neither whole pages/],
        [32, /^0 /],
      ] as const) {
        fs.writeFileSync(`${dir}/db`, bytes.subarray(0, bytes.length - cut));
        assert.match(await utl("snapshot", "status", `${dir}/db`), outcome);
      }
    }));

  test(
    "a backup is ready only once it can be restored, and fails if its target does",
    needs("POSIX signals"),
    async (t) => {
      const rig = new Rig(t);
      const { client, endpoints } = await testMember(t);
      await client.auth.userAdd("root", "secret");
      await client.auth.userGrantRole("root", "root");
      await client.auth.enable();
      const start = (password: string): Program => {
        const flags = [
          `--endpoints=${endpoints[0]}`,
          `--to=${rig.location}`,
          `--user=root:${password}`,
        ];
        return own(t, spawnServer(["backup", ...flags], { NOTIFY_SOCKET: `${rig.dir}/absent` }));
      };
      const refused = start("wrong");
      await refused.saw(/Error: .*authentication failed.*Give --user/);
      assert.equal((await refused.exited).code, 1);
      assert.doesNotMatch(refused.stderr, /notifying init daemon/);

      const accepted = start("secret");
      await accepted.saw(/notifying init daemon/);
      assert.equal((await rig.backups()).length, 1);
      fs.renameSync(rig.location, `${rig.dir}/unmounted`);
      accepted.child.kill("SIGTERM");
      assert.equal((await accepted.exited).code, 1);
      assert.match(accepted.stderr, /the last changes were not stored/);
    },
  );

  test("--to-time does not succeed with a backup whose times are out of order", async (t) => {
    const rig = new Rig(t);
    const { client, endpoints } = await testMember(t);
    await rig.start(endpoints);
    const backup = await rig.put(client, "a");
    await rig.stop();
    const before = { ...backup.start, timeMs: Date.now() + 3_600_000 };
    const backups = [{ ...backup, start: before }, backup];
    const catalog = Buffer.from(JSON.stringify({ writer: "", backups }));
    await (await rig.repository()).write("catalog", catalog);
    const undo = [`--endpoints=${endpoints[0]}`, "undo", "a", `--from=${rig.location}`, "--yes"];
    assert.match(await ctl(...undo, "--to-time=0s"), /^1 Error: a clock is or was wrong/);
    assert.match(await ctl(...undo, `--to-revision=${backup.end.revision}`), /^0 /);
    const toTime = `--to-time=${new Date().toISOString()}`;
    assert.equal((await rig.utl("restore", `--data-dir=${rig.dir}/restored`, toTime)).code, 7);
  });

  test(
    "a command of confd that a real-time signal kills has failed",
    needs("Linux's tools"),
    async () => {
      const logger = { enabled: () => false, log: () => {}, with: () => logger };
      await assert.rejects(runCommand("check_cmd", "kill -34 $$", logger), /failed with signal 34/);
    },
  );
});
