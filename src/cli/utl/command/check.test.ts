// What the offline commands do with a database that has probably lost keys.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { inOneGo } from "../../../base/sliced.ts";
import { needs } from "../../../base/testing/needs.ts";
import { PATHS, worldWith } from "../../../offline/recover/testing/directory.ts";
import { Layout, PAGE_BYTES, zeroed } from "../../../offline/recover/testing/pages.ts";
import { fill, Recording, segmentOf } from "../../../offline/recover/testing/recording.ts";
import { put } from "../../../offline/recover/testing/requests.ts";
import type { World } from "../../../offline/world.ts";
import { copyingAside } from "../../../replica/storage/doubt.ts";
import { bytesOf } from "../../../storage/restore/testing/rig.ts";
import { encodeSnapshot, encodeState } from "../../../storage/wal/codec.ts";
import { RecordType } from "../../../storage/wal/format.ts";
import { runUtl } from "../run.ts";

const POSIX = needs("POSIX paths");
const REMEDY = "skeinutl recover --data-dir /data recovered.db";

async function run(world: World, line: string): Promise<{ code: number; text: string }> {
  let text = "";
  const write = (more: string): void => void (text += more);
  const code = await runUtl(line.split(" "), { ...world, out: write, err: write }, "1.0.0", false);
  return { code, text };
}

test("a command that writes refuses a database in doubt, and the others warn", POSIX, async () => {
  const other = new Layout(fill(new Recording(), 30, "other").commit());
  const own = fill(new Recording(), 30).commit();
  const db = Buffer.concat([own, other.page(other.leafAt(2), own.length / PAGE_BYTES)]);
  for (const [line, expected] of [
    [`check ${PATHS.db}`, 7],
    ["defrag --data-dir /data", 7],
    ["migrate --data-dir /data --target-version 3.5 --force", 7],
    [`snapshot status ${PATHS.db}`, 0],
    [`hashkv ${PATHS.db}`, 0],
    [`snapshot restore ${PATHS.db} --skip-hash-check --data-dir /new`, 0],
  ] as const) {
    const world = worldWith({ db });
    const { code, text } = await run(world, line);
    assert.equal(code, expected, text);
    assert.ok(text.includes(REMEDY), line);
    assert.ok(db.equals(bytesOf(world.disk, PATHS.db)), line);
  }
});

const snapshotAt = (index: number, term: number) =>
  [RecordType.snapshot, encodeSnapshot({ index, term, confState: null })] as const;

test("a put that only the WAL misses counts, also before the newest snapshot", POSIX, async () => {
  const member = new Recording();
  member.send(put("a", "1"), put("b", "1"), put("c", "1"));
  const other = new Recording();
  other.send(put("a", "1"), put("lost", "1"), put("c", "1"));
  const { index, term } = other.entries.at(-1)!;
  const commit = [RecordType.state, encodeState({ term, vote: 0n, commit: index })] as const;
  const wal = segmentOf([snapshotAt(0, 0), ...other.entries, commit, snapshotAt(index, term)]);
  const db = member.commit();
  for (const line of [`check ${PATHS.db}`, "defrag --data-dir /data"]) {
    const { code, text } = await run(worldWith({ db, wal }), line);
    assert.equal(code, 7, text);
    assert.match(text, /lacks the put/u);
  }
  const stale = other.entries.slice(0, -1).map((entry) => ({ ...entry, term: term - 1 }));
  const last = other.entries.at(-1)!;
  const replaced = segmentOf([
    snapshotAt(0, 0),
    ...stale,
    snapshotAt(index - 1, term),
    last,
    commit,
  ]);
  const { code, text } = await run(worldWith({ db, wal: replaced }), `check ${PATHS.db}`);
  assert.equal(code, 0, text);
});

test("a gap before a received snapshot hides no later put from check", POSIX, async () => {
  const before = ["p", "q", "r", "s"].map((key) => put(key, "1"));
  const member = new Recording();
  member.send(...before, put("b", "1"), put("c", "1"));
  const other = new Recording();
  other.send(...before, put("lost", "1"), put("c", "1"));
  const { index, term } = other.entries.at(-1)!;
  const wal = segmentOf([
    snapshotAt(0, 0),
    ...other.entries.slice(0, -5),
    snapshotAt(index - 3, term),
    ...other.entries.slice(-3),
    [RecordType.state, encodeState({ term, vote: 0n, commit: index })],
    snapshotAt(index, term),
  ]);
  const { code, text } = await run(worldWith({ db: member.commit(), wal }), `check ${PATHS.db}`);
  assert.equal(code, 7, text);
});

test("check does not call a database sound while it warns of a loss", POSIX, async () => {
  const member = fill(new Recording(), 28);
  let db = member.commit();
  for (const key of ["later1", "later2"]) {
    member.send(put(key, "1"));
    const later = new Layout(member.commit());
    db = Buffer.concat([db, later.page(later.leafAt(Infinity), db.length / PAGE_BYTES)]);
  }
  const { code, text } = await run(worldWith({ db }), `check ${PATHS.db}`);
  assert.equal(code, 8);
  assert.match(text, /may lack changes.*db: inconclusive: /su);
  assert.doesNotMatch(text, /sound/u);
});

test(
  "check does not call a database sound that it cannot compare with its WAL",
  POSIX,
  async () => {
    const member = fill(new Recording(), 60);
    const db = member.commit();
    const start = encodeSnapshot({ index: 0, term: 0, confState: null });
    const wal = segmentOf([[RecordType.snapshot, start], ...member.entries]);
    const purged = await run(worldWith({ db, wal: member.wal() }), `check ${PATHS.db}`);
    assert.match(purged.text, /no valid Raft snapshot.*db: inconclusive: /su);
    const sound = await run(worldWith({ db, wal }), `check ${PATHS.db}`);
    assert.match(sound.text, /db: sound/u);
    const hole = await run(worldWith({ db, wal: zeroed(wal, 2) }), `check ${PATHS.db}`);
    assert.match(hole.text, /WAL can be read only to.*db: inconclusive: /su);
    wal[wal.indexOf("....", 2 * PAGE_BYTES)]! ^= 1;
    const { code, text } = await run(worldWith({ db, wal }), `check ${PATHS.db}`);
    assert.equal(code, 8);
    assert.match(text, /damaged WAL.*db: inconclusive: /su);
    assert.ok(text.includes(REMEDY), text);
  },
);

test("a file without a database is not restored", POSIX, async () => {
  const digestOfNothing = createHash("sha256").digest();
  for (const db of [Buffer.alloc(0), digestOfNothing, Buffer.alloc(100), Buffer.alloc(16_384)]) {
    const world = worldWith({ db });
    const line = `snapshot restore ${PATHS.db} --skip-hash-check --data-dir /new`;
    const { code, text } = await run(world, line);
    assert.equal(code, 1, `${db.length} bytes: ${text}`);
    assert.ok(!world.disk.existsSync("/new/member"));
  }
});

test("the verdict on a damaged database names recover", POSIX, async () => {
  const db = new Layout(fill(new Recording(), 30).commit()).without(10);
  const { code, text } = await run(worldWith({ db }), `check ${PATHS.db}`);
  assert.equal(code, 1);
  assert.ok(text.includes(REMEDY), text);
});

test("the commands for a doubted copy replace the member's separate WAL", POSIX, async () => {
  const member = fill(new Recording(), 30);
  const world = worldWith({ db: member.commit(), wal: member.wal() });
  world.disk.renameSync("/data/member/wal", "/log");
  inOneGo(copyingAside(world.disk, { dataDir: "/data", walDir: "/log" }));
  const { text } = await run(world, "recover --data-dir /data/member/doubted /out");
  assert.match(text, /mv \/log\/\*\.wal \/data\.damaged.* mv \/data\/member\/wal\/\*\.wal \/log\n/);
});
