import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { utf8 } from "../../../base/testing/bytes.ts";
import { needs } from "../../../base/testing/needs.ts";
import { Prng } from "../../../base/prng.ts";
import { withScratchKey } from "../../../offline/backup/scratch-key.ts";
import { type Files, PATHS, worldWith } from "../../../offline/recover/testing/directory.ts";
import { Cluster, object, withHoleInLog } from "../../../offline/recover/testing/cluster.ts";
import { Layout, zeroed } from "../../../offline/recover/testing/pages.ts";
import { fill, Recording, segmentOf } from "../../../offline/recover/testing/recording.ts";
import { grant, put } from "../../../offline/recover/testing/requests.ts";
import type { RecoveryReport } from "../../../offline/recover/report.ts";
import { SnapshotFile } from "../../../offline/snapshot-reader.ts";
import type { World } from "../../../offline/world.ts";
import { FEDERATION } from "../../../proto/features.ts";
import { bytesOf, writeFile } from "../../../storage/restore/testing/rig.ts";
import { snapDatabaseName, snapName } from "../../../storage/snap/names.ts";
import { writeSettings } from "../../../storage/schema/settings.ts";
import { createV2Request, encodeV2RequestToBytes } from "../../../proto/gen/etcdserverpb.ts";
import { EntryType } from "../../../raft/types.ts";
import { encodeSnapshot } from "../../../storage/wal/codec.ts";
import { RecordType } from "../../../storage/wal/format.ts";
import { recoveryText } from "../print/recovery.ts";
import { runUtl } from "../run.ts";

const RECOVER = "recover --data-dir /data /out";

async function run(world: World, line: string): Promise<{ code: number; text: string }> {
  let text = "";
  const write = (more: string): void => void (text += more);
  const code = await runUtl(line.split(" "), { ...world, out: write, err: write }, "1.0.0", false);
  return { code, text };
}

function filesOf(member: Recording) {
  return { db: member.commit(), wal: member.wal() };
}

test("the printed command restores the member as a new cluster", needs("POSIX paths"), async () => {
  const world = worldWith(filesOf(fill(new Recording(), 20)));
  const { code, text } = await run(world, `${RECOVER} -w json`);
  assert.equal(code, 0);
  const [restore] = (JSON.parse(text) as { commands: [string] }).commands;
  assert.match(
    restore,
    /m7=http:\/\/host7:2380 .*urls http:\/\/host7:2380 --bump-revision \d+ --mark-/,
  );
  assert.equal((await run(world, restore.replace("skeinutl ", ""))).code, 0);
  assert.equal((await run(world, "check /out")).code, 0);
  assert.doesNotMatch(world.disk.listSync("/").join(), /recovering/u);
});

test("a member with peers is first told to rejoin them", async () => {
  const member = fill(new Recording({ memberIds: [7n, 8n, 9n] }), 20);
  const db = member.commit();
  member.send(put("a", "1"), put("b", "1"));
  const { text } = await run(worldWith({ db, wal: member.wal() }), RECOVER);
  assert.match(text, /m8, m9.*healthy majority.*stop them.*2 entries.*never.*snapshot restore/s);
  assert.match(text, /--initial-cluster-state=existing.*Then add each other member/s);
});

test("members are compared by how far their files reach, whatever their verdicts", async () => {
  const member = fill(new Recording({ memberIds: [7n, 8n, 9n] }), 20);
  const textOf = async (files: Files) => (await run(worldWith(files), RECOVER)).text;
  const stale = await textOf(filesOf(member));
  assert.match(stale, /consistent.*even if partial.*This one reaches revision 21 and entry 20\./s);
  assert.doesNotMatch(stale, /term/);
  const db = new Layout(fill(member, 60, "new").commit()).without(40);
  const damaged = await textOf({ db, wal: member.wal(60) });
  assert.match(damaged, /^Verdict: +partial.*This one reaches revision 81 and entry 80\./s);
  assert.match(await textOf({ wal: member.wal(60) }), /its revision is unknown/);
});

test("a member's reach counts neither entries without a revision nor a fill", async () => {
  const member = fill(new Recording({ memberIds: [7n, 8n, 9n] }), 60);
  const db = member.commit();
  const wal = member.wal(30);
  for (let id = 1n; id <= 40n; id++) member.send(grant(id));
  const leader = await run(worldWith({ db, wal: member.wal() }), RECOVER);
  assert.match(leader.text, /reaches revision 61 and entry 60; 40 entries more/);
  const filled = await run(worldWith({ db: db.subarray(0, db.length / 2), wal }), RECOVER);
  const [, revision] = /reaches revision (\d+)/.exec(filled.text) ?? [];
  assert.ok(Number(revision ?? 0) <= 61, filled.text);
});

test("a result without the keys of the v2 API is partial, and says why", async () => {
  const member = fill(new Recording(), 20);
  const data = encodeV2RequestToBytes({
    ...createV2Request(),
    method: utf8("PUT"),
    path: utf8("/1/app"),
  });
  const entry = { index: 21, term: 2, type: EntryType.normal, data };
  const wal = segmentOf([...member.entries.slice(1), entry]);
  const { code, text } = await run(worldWith({ db: member.commit(), wal }), RECOVER);
  assert.notEqual(code, 0);
  assert.match(text, /^Verdict: +partial.*no keys of the v2 API/s);
});

test("check compares a database with its WAL, as a start does", needs("POSIX paths"), async () => {
  const member = fill(new Recording(), 20);
  const other = fill(new Recording(), 20, "other");
  const start = [
    RecordType.snapshot,
    encodeSnapshot({ index: 0, term: 0, confState: null }),
  ] as const;
  const wal = segmentOf([start, ...member.entries]);
  const sound = worldWith({ db: member.commit(), wal });
  writeFile(sound.disk, `/data/member/snap/${snapName(2, 300)}`, new Uint8Array(1));
  assert.equal((await run(sound, `check ${PATHS.db}`)).code, 0, "a .snap file is left over");
  const { code, text } = await run(worldWith({ db: other.commit(), wal }), `check ${PATHS.db}`);
  assert.equal(code, 1);
  assert.match(text, /without the write of log entry 20/);
});

test("a partial result does not ask for the --base that it was given", async () => {
  const member = fill(new Recording(), 40);
  const db = new Layout(member.commit()).without(12);
  const world = worldWith({ db, wal: member.wal(30), base: fill(new Recording(), 5).commit() });
  const { text } = await run(world, `${RECOVER} --base ${PATHS.base}`);
  assert.match(text, /no file was written. Even with --base, \w/);
});

test(
  "check and recover call a database damaged that is behind its Raft snapshot",
  needs("POSIX paths"),
  async () => {
    const world = worldWith({ db: fill(new Recording(), 20).commit() });
    const add = (name: string) => writeFile(world.disk, `/data/member/snap/${name}`, Buffer.of(1));
    add(snapName(2, 20));
    assert.equal((await run(world, `check ${PATHS.db}`)).code, 8, "inconclusive, not damaged");
    add(snapName(2, 21));
    assert.match((await run(world, `check ${PATHS.db}`)).text, /at entry 21.*skeinutl recover/s);
    assert.match((await run(world, RECOVER)).text, /Files: +the database is damaged/);
    add(snapDatabaseName(21));
    assert.equal((await run(world, `check ${PATHS.db}`)).code, 8, "a start takes the received one");
  },
);

test("check does not call a snapshot sound that was copied over the database", async () => {
  const saved = fill(new Recording(), 5).commit();
  const db = Buffer.concat([saved, createHash("sha256").update(saved).digest()]);
  const world = worldWith({ db, base: db });
  assert.match((await run(world, `check ${PATHS.db}`)).text, /without a restore.*inconclusive/s);
  assert.match((await run(world, `check ${PATHS.base}`)).text, /: sound/);
});

test("the commands come with a warning if the WAL may be elsewhere", async () => {
  const member = fill(new Recording(), 20);
  const db = member.commit();
  const warning = /Not checked: +whether the last.*--wal-dir, these commands do not fit/s;
  assert.match((await run(worldWith({ db }), RECOVER)).text, warning);
  assert.doesNotMatch((await run(worldWith({ db, wal: member.wal() }), RECOVER)).text, warning);
});

test("the printed flags recover the state of a server that ran on a short WAL", async () => {
  const member = fill(new Recording(), 20);
  const after = { db: member.commit(), entries: member.entries.slice(0, -3) };
  const second = fill(new Recording({ after }), 13, "second");
  const files = { db: second.commit(), wal: second.wal() };
  const { text } = await run(worldWith(files), RECOVER);
  const [flags] = /--from-entry \d+ --allow-partial/.exec(text)!;
  assert.match((await run(worldWith(files), `${RECOVER} ${flags}`)).text, /keys: 30,.*Written/s);
});

test("in a clone, the printed command runs the program directly", async () => {
  const world = worldWith({ db: fill(new Recording(), 5).commit() });
  const { text } = await run({ ...world, ownCommand: ["node", "/clone/bin/skeinutl"] }, RECOVER);
  assert.match(text, /^ {2}node \/clone\/bin\/skeinutl snapshot restore /m);
});

test("a wrong path is answered with the flag to correct", async () => {
  const { text } = await run(worldWith({}), "recover --data-dir /typo /out");
  assert.match(text, /typo does not exist. Give the --data-dir/);
});

test("a partial store is written only on request, with a warning for Kubernetes", async () => {
  const member = fill(new Recording(), 40, "/registry/pods/");
  const world = worldWith({ db: new Layout(member.commit()).without(12), wal: member.wal(30) });
  const refused = await run(world, RECOVER);
  assert.equal(refused.code, 1);
  assert.match(refused.text, /Incomplete: .*add --allow-partial/s);
  assert.doesNotMatch(refused.text, /entry|term|tree/, "those words are for --verbose");
  assert.match((await run(world, `${RECOVER} --verbose`)).text, /Lost revisions: \d+ to \d+/);
  assert.equal(world.disk.existsSync("/out"), false);
  const written = await run(world, `${RECOVER} --allow-partial`);
  assert.equal(written.code, 1);
  assert.match(written.text, /without kube-controller-manager/);
  assert.doesNotMatch(written.text, /secret/);
  assert.equal((await run(world, "check /out")).code, 0);
});

test("an encrypted directory needs its key, and gives an encrypted result", async () => {
  const plain = worldWith({});
  const keyed = worldWith(filesOf(fill(new Recording(), 20)), withScratchKey(plain));
  assert.match((await run(plain, RECOVER)).text, /no key was given/);
  assert.match((await run(keyed, RECOVER)).text, /consistent.*encrypted with the given key/s);
  assert.equal(Buffer.from(bytesOf(plain.disk, "/out")).includes("secret"), false);
  assert.equal((await run(keyed, "check /out")).code, 0);
});

test("a file with a damaged encryption header does not lead back to the same command", async () => {
  const plain = worldWith({});
  const member = fill(new Recording(), 5);
  const keyed = worldWith({ db: member.commit(), wal: member.wal(1) }, withScratchKey(plain));
  const file = plain.disk.openSync(PATHS.db, { write: true });
  // Each of the two copies of the header loses a part of its wrapped key.
  for (const copyAt of [0, 4096]) plain.disk.writeSync(file, new Uint8Array(8), copyAt + 48);
  plain.disk.closeSync(file);
  assert.match((await run(keyed, RECOVER)).text, /header is damaged.*without it/);
  plain.disk.unlinkSync(PATHS.db);
  assert.match((await run(keyed, RECOVER)).text, /keys: 5/);
});

test("it refuses what it must not touch, or cannot judge", async () => {
  const member = fill(new Recording(), 5);
  const world = worldWith(filesOf(member));
  const refusal = async (line = RECOVER, where = world): Promise<string> => {
    const { code, text } = await run(where, line);
    assert.notEqual(code, 0);
    return text;
  };
  assert.match(await refusal("recover --data-dir /data /snap"), /exists already/);
  assert.match(await refusal("recover --data-dir /data /data/member/out"), /is inside \/data/);
  assert.match(await refusal("recover --data-dir /data/member /out"), /not a data directory/);
  world.disk.tryLockSync(world.disk.openSync(PATHS.db, { write: true }), "flock");
  assert.match(await refusal(), /in use by a server/);
  world.disk.mkdirSync("/data/shards");
  assert.match(await refusal(), /sharded cluster/);
  writeSettings(member.state.backend, { features: [FEDERATION], deleteDenials: [] });
  assert.match(await refusal(RECOVER, worldWith(filesOf(member))), /belongs to a federation/);
});

test("files with random bytes get a verdict or a clear error", async () => {
  const files = filesOf(fill(new Recording(), 30));
  const prng = new Prng(1);
  for (let round = 0; round < 10; round++) {
    const changed = (file: Buffer): Buffer => {
      const bytes = Buffer.from(file);
      for (let left = 2 ** round; left > 0; left--)
        bytes[prng.below(bytes.length)] = prng.below(256);
      return bytes;
    };
    const db = changed(files.db);
    const wal = changed(files.wal);
    assert.match((await run(worldWith({ db, wal }), RECOVER)).text, /^Verdict|no key can be/);
  }
});

test("check and --allow-damaged notice a root that has become an old leaf", async () => {
  for (const prefix of ["key", "new"]) {
    const now = new Layout(fill(fill(new Recording(), 30), 30, prefix).commit());
    const world = worldWith({ db: now.replaced(now.rootOf(), now, now.leafAt(2)) });
    assert.match((await run(world, `check ${PATHS.db}`)).text, /has lost its tree/);
    using file = await SnapshotFile.open(world, PATHS.db, { allowsDamage: true });
    assert.equal(file.changeCount, 60);
  }
});

test("check accepts the pages of a commit that a kill has interrupted", async () => {
  const member = fill(new Recording(), 30);
  const before = member.commit();
  for (let at = 0; at < 30; at++) member.send(put(`key${at}`, "v".repeat(400)));
  const db = member.commit();
  before.copy(db, 0, 0, 2 * 4096);
  assert.match((await run(worldWith({ db }), `check ${PATHS.db}`)).text, /: inconclusive: /);
});

test("of two results, none is written until a flag chooses", async () => {
  const { member, files } = withHoleInLog(60);
  const open = await run(worldWith(files), RECOVER);
  assert.equal(open.code, 1);
  assert.match(open.text, /^Verdict: +undecided.*leaves out at least \d+ later revisions/s);
  assert.match(open.text, /--allow-partial \(recommended\).*--allow-rollback: .* loses the last/s);
  assert.match(open.text, /back from deletion: secrets in shop: revoked\n/);
  assert.doesNotMatch(open.text, /Written|snapshot restore/);
  assert.match((await run(worldWith(files), `${RECOVER} -w json`)).text, /"verdict":"undecided"/);
  const older = await run(worldWith(files), `${RECOVER} --allow-rollback`);
  assert.equal(older.code, 0);
  assert.match(older.text, /^Verdict: +consistent[^\n]*\n +it leaves out.*60 s later.*Written/s);
  const later = await run(worldWith(files), `${RECOVER} --allow-partial`);
  assert.match(later.text, new RegExp(`Recovered: +revision ${member.revision};.*Written`, "s"));
});

test("the lost Deployment is named before the keys in doubt, with what it owned", async () => {
  const member = new Cluster().pad(15);
  const lost = member.write("deployments/shop/web", object("apps/v1 Deployment", "web"));
  member.pad(20).write("pods/shop/web-1", object("v1 Pod", "web-1", { owner: "web" }));
  const db = new Layout(member.pad(40).commit()).without(lost);
  const { text } = await run(worldWith({ db, wal: member.wal(50) }), `${RECOVER} --allow-partial`);
  assert.match(text, / missing: Deployment web in shop; .* delete: pods\/shop\/web-1\n/);
  assert.match(text, /Incomplete: .*without kube-controller-manager.*start it as before/s);
});

test("a bare database that was cut short says so, and what it has lost", async () => {
  const member = new Cluster().pad(60);
  member.write("namespaces/late", object("v1 Namespace", "late"));
  const { bytes, leaves } = new Layout(member.commit());
  const end = leaves.reduce((max, { id }) => Math.max(max, id), 0) - 4;
  const world = worldWith({ base: bytes.subarray(0, end * 4096) });
  const { text } = await run(world, `recover --data-dir ${PATHS.base} --allow-partial /out`);
  assert.match(text, /authentication is off.*was cut short: it has \d+ % of.*Incomplete/s);
  assert.match(text, /replace the words in capitals.*--data-dir DATA_DIR.new/s);
});

test("a consistent result says in one sentence what it may lack", async () => {
  const { files } = withHoleInLog(5);
  const wal = files.wal!.subarray(0, -8192);
  const { text } = await run(worldWith({ ...files, wal }), RECOVER);
  assert.match(text, /^Verdict: +consistent.*\n +it leaves out at least \d+ later revisions, and/);
  assert.doesNotMatch(text, /may be missing/i);
});

test("the report fits one screen, and begins with what other objects depend on", async () => {
  const member = new Cluster({ memberIds: [7n, 8n, 9n] }).pad(30).renew(0);
  const wal = member.wal();
  member.write("namespaces/late", object("v1 Namespace", "late"));
  member.write("secrets/shop/db", object("v1 Secret", "db"));
  for (let at = 0; at < 30; at++) {
    member.write(`kind${at}s/shop/web`, object(`v1 Kind${at}`, "web"));
    member.write(`events/shop/started${at}`, object("v1 Event", `started${at}`));
  }
  const now = new Layout(member.renew(60).commit());
  const db = zeroed(now.bytes, now.rootOf());
  for (const flags of ["", " --allow-rollback"]) {
    const { text } = await run(worldWith({ db, wal }), RECOVER + flags);
    assert.ok(text.trimEnd().split("\n").length <= 24, text);
    assert.match(text, /Affected: .*missing: namespaces: late\n.*missing: secrets in shop: db\n/);
    assert.match(text, /\d+ more objects; Events and Leases: 31;/);
    assert.doesNotMatch(text, /started/);
  }
});

test("the longest report fits one screen too, and counts what is perhaps wrong", async () => {
  const { files } = withHoleInLog(60);
  const { text: json } = await run(worldWith(files), `${RECOVER} -w json --allow-rollback`);
  const report = JSON.parse(json) as RecoveryReport;
  const worst: RecoveryReport = {
    ...report,
    verdict: "partial",
    properties: report.properties.map((each) => ({ ...each, status: "unknown" })),
    affected: report.affected.flatMap((each) => [
      each,
      { ...each, effect: "doubtful", name: "vague" },
    ]),
    isAffectedComplete: false,
    otherHistory: "another history",
    hasLostUsers: true,
    hasWal: false,
    encryptedValues: 1,
    member: null,
  };
  const text = recoveryText(worst, ["restore", "mkdir", "mv", "mv", "rmdir"], false);
  assert.ok(text.trimEnd().split("\n").length <= 23, text);
  assert.match(text, /perhaps wrong: \d+ objects/);
  assert.doesNotMatch(text, /vague/);
});
