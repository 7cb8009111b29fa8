import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import os from "node:os";
import path from "node:path";
import { buffer } from "node:stream/consumers";
import { test, type TestContext } from "node:test";
import { Client } from "../../src/client/index.ts";
import { httpUrl, memberConfig } from "../../src/replica/config.ts";
import { type Member, startMember } from "../../src/member/member.ts";
import type { Disk } from "../../src/platform/disk.ts";
import type { Logger } from "../../src/platform/logger.ts";
import { nodePlatform } from "../../src/platform/node/platform.ts";
import { BoltError } from "../../src/storage/bolt/pages/error.ts";
import { waitFor } from "../until.ts";
import { ctl } from "../../src/cli/ctl/testing/ctl.ts";

const MIB = 1024 * 1024;
/** Number of values of 1 MiB; more than the cache for large pages holds (16 MiB). */
const VALUES = 24;
/** The first value that no client reads, so that only apply finds its damage. */
const UNREAD = 10;
/**
 * Reads of the database from here on are damaged. The pages before are meta pages and small ones.
 */
const DAMAGED_FROM = 4 * MIB;

/** A disk that returns wrong bytes of the database once `isDamaged` returns true. */
function damagedDisk(disk: Disk, isDamaged: () => boolean): Disk {
  const databases = new Set<number>();
  return new Proxy(disk, {
    get(target, name) {
      if (name === "openSync") {
        return (file: string, options: Parameters<Disk["openSync"]>[1]) => {
          const id = target.openSync(file, options);
          if (file.endsWith("/snap/db")) databases.add(id);
          return id;
        };
      }
      if (name === "readSync") {
        return (...args: Parameters<Disk["readSync"]>) => {
          const [file, bytes, offset, start = 0] = args;
          const read = target.readSync(...args);
          const isHit = isDamaged() && databases.has(file) && offset > DAMAGED_FROM;
          if (isHit) bytes[start + read - 1]! ^= 1;
          return read;
        };
      }
      const value: unknown = Reflect.get(target, name, target);
      return typeof value === "function" ? value.bind(target) : value;
    },
  });
}

test("a damaged page fails a read; in apply it stops its member, not the process", async (t) => {
  const dataDir = mkdtempSync(path.join(os.tmpdir(), "skein-damage-"));
  t.after(() => rmSync(dataDir, { recursive: true, force: true }));
  const said: unknown[] = [];
  const logger: Logger = {
    enabled: () => true,
    log: (level, message, fields) => {
      if (level === "error") said.push({ message, ...fields });
    },
    with: () => logger,
  };
  let isDamaged = false;
  const start = (): Promise<Member> => {
    const platform = nodePlatform(logger);
    const config = memberConfig({
      dataDir,
      listenPeerUrls: [httpUrl("127.0.0.1", 0)],
      listenClientUrls: [httpUrl("127.0.0.1", 0)],
    });
    const disk = damagedDisk(platform.disk, () => isDamaged);
    t.after(() => platform.close());
    return startMember(config, { ...platform, disk });
  };
  const member = await start();
  t.after(() => member.close());
  const client = new Client({ endpoints: [member.clientUrls[0]!] });
  t.after(() => client.close());
  for (let i = 0; i < VALUES; i += 1) await client.kv.put(`k${i}`, Buffer.alloc(MIB, i));
  isDamaged = true;
  const reads = Array.from({ length: UNREAD }, (_, i) => client.kv.get(`k${i}`));
  const outcomes = await Promise.allSettled(reads);
  for (const [i, outcome] of outcomes.entries()) {
    if (outcome.status === "rejected") assert.match(String(outcome.reason), /DAMAGED_PAGE/u);
    else assert.ok(Buffer.alloc(MIB, i).equals(outcome.value!.value));
  }
  assert.match((await client.maintenance.status()).errors.join(), /^DAMAGED_PAGE/u);
  await waitFor("log line", async () => said.length > 0);
  assert.match(JSON.stringify(said.shift()), /a file of this member is damaged/u);
  const damaged = outcomes.findIndex(({ status }) => status === "rejected");
  const touch = (at: number) => client.kv.put(`k${at}`, "", { ignoreValue: true });
  await assert.rejects(touch(damaged), /DAMAGED_PAGE: nothing was written/u);
  const write = touch(UNREAD).catch(() => null);
  const reason = await member.closed;
  assert.ok(reason instanceof BoltError, String(reason));
  assert.match(reason.message, /page does not match its checksum \(.*snap\/db, page \d+ at byte/);
  assert.deepEqual(said, [
    {
      message: "member stops after a fatal fault",
      error: reason.message,
      fault: "damaged",
      remedy: reason.remedy,
    },
  ]);
  client.close();
  await write;
  // The disk itself has the right bytes. The member stopped without writing damaged ones, so the
  // next start succeeds.
  isDamaged = false;
  const second = await start();
  assert.equal(second.status().keys, VALUES);
  assert.equal(second.status().revision, VALUES + 2);
  await second.close();
  assert.equal(await second.closed, null);
});

const MARKER = "damaged-here";
const SILENT: Logger = { enabled: () => false, log: () => {}, with: () => SILENT };

/** A single member on a new directory. Each `start` ends the run before it. */
function singleMember(t: TestContext) {
  const dataDir = mkdtempSync(path.join(os.tmpdir(), "skein-damage-"));
  let run = new AsyncDisposableStack();
  const stop = () => run.disposeAsync();
  t.after(() => stop().then(() => rmSync(dataDir, { recursive: true, force: true })));
  const start = async () => {
    await stop();
    run = new AsyncDisposableStack();
    const platform = run.adopt(nodePlatform(SILENT), (each) => each.close());
    const urls = [httpUrl("127.0.0.1", 0)];
    const config = memberConfig({ dataDir, listenPeerUrls: urls, listenClientUrls: urls });
    const member = run.adopt(await startMember(config, platform), (each) => each.close());
    const url = member.clientUrls[0]!;
    return {
      client: run.adopt(new Client({ endpoints: [url] }), (each) => each.close()),
      ctl: (...words: string[]) => ctl(["--endpoints", url, ...words]),
      health: async () => (await fetch(`${url}/health`)).status,
    };
  };
  const flip = (): void => {
    const file = `${dataDir}/member/snap/db`;
    const damaged = readFileSync(file, "latin1").replaceAll(MARKER, `e${MARKER.slice(1)}`);
    writeFileSync(file, damaged, { encoding: "latin1", flag: "r+" });
  };
  return { start, flip };
}

for (const finder of ["the doctor", "a snapshot", "a list"]) {
  test(`the doctor reports what ${finder} has found, until a compaction cures it`, async (t) => {
    const member = singleMember(t);
    let run = await member.start();
    for (const key of ["a", "b", "c"]) await run.client.kv.put(key, Buffer.alloc(MIB));
    await run.client.kv.put("victim", MARKER.padStart(200_000));
    await run.client.kv.put("victim", "new");
    run = await member.start();
    member.flip();
    assert.equal(await run.health(), 200);
    if (finder === "a snapshot") {
      await assert.rejects(buffer(run.client.maintenance.snapshot()), /checksum/u);
    } else if (finder === "a list") {
      // The first reply is reset halfway, and the client repeats the call.
      for (const order of ["ASCEND", "DESCEND"]) {
        const { err } = await run.ctl("get", "", "--prefix", "--rev=5", `--order=${order}`);
        assert.match(err, /Error: .*DAMAGED_PAGE/u);
      }
    }
    const assertReported = async (...flags: string[]): Promise<void> => {
      const { code, out } = await run.ctl("doctor", ...flags);
      assert.match(out, /DAMAGED_PAGE.*compaction.*restore/su);
      assert.equal(code, 2);
      assert.equal(await run.health(), 503);
      await run.client.kv.put("during", "damage");
    };
    await assertReported(...(finder === "the doctor" ? [] : ["--skip-keys"]));
    run = await member.start();
    await assertReported("--skip-keys");
    assert.equal((await run.ctl("compaction", "8", "--physical")).code, 0);
    await waitFor("the end of the report", async () => (await run.health()) === 200);
    assert.doesNotMatch((await run.ctl("doctor", "--hash")).out, /DAMAGED_PAGE/u);
    assert.equal((await run.ctl("get", "victim")).out, "victim\nnew\n");
  });
}
