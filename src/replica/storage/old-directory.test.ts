import assert from "node:assert/strict";
import { test } from "node:test";
import { inOneGo } from "../../base/sliced.ts";
import { utf8, utf8Text } from "../../base/testing/bytes.ts";
import { ConfChangeType } from "../../raft/conf-change.ts";
import { encodeConfChange } from "../../raft/conf-change-codec.ts";
import { type Entry, EntryType, NO_CONF_STATE, NO_DATA } from "../../raft/types.ts";
import { LogRig } from "../../sim/world/log-rig.ts";
import { snapshotObstacle } from "../../state/apply/v2-store.ts";
import {
  type ClusterMember,
  encodeMemberContext,
  encodePromoteContext,
} from "../../state/membership/membership.ts";
import {
  readForceRemovedMembers,
  removeMember,
  writeMember,
} from "../../storage/schema/members.ts";
import { readSchema, type SchemaState } from "../../storage/schema/open-schema.ts";
import { SnapDirectory } from "../../storage/snap/snap-directory.ts";
import { V2_TREE_BYTES_MAX } from "../../storage/snap/v2-decode.ts";
import { encodeV2Tree } from "../../storage/snap/v2-tree.ts";
import { openMemoryBackend } from "../../storage/testing/memory/memory-backend.ts";
import {
  checkingV2Store,
  isAddedLater,
  isJustRestored,
  storeTrueMembers,
  withTrueMembers,
} from "./old-directory.ts";

type Payload = Pick<Entry, "type" | "data">;
const SNAP_DIR = "/data/member/snap";

const voter = (id: bigint): ClusterMember => ({
  id,
  name: `m${id}`,
  peerUrls: [`http://m${id}:1`],
  clientUrls: [],
  isLearner: false,
});
const learner = (id: bigint): ClusterMember => ({ ...voter(id), isLearner: true });
const [A, B, C] = [1n, 2n, 3n].map(voter);
const change = (type: ConfChangeType, nodeId: bigint, context: Uint8Array = NO_DATA): Payload =>
  encodeConfChange({ id: 1n, type, nodeId, context });
const add = (member: ClusterMember): Payload =>
  change(
    ConfChangeType[member.isLearner ? "addLearnerNode" : "addNode"],
    member.id,
    encodeMemberContext(member),
  );
const promote = (id: bigint) => change(ConfChangeType.addNode, id, encodePromoteContext(id));
const NO_OP: Payload = { type: EntryType.normal, data: NO_DATA };

function v2(...texts: [method: string, path: string, value?: string]): Payload {
  const fields = texts.flatMap((text = "", at) => [0x12 + 8 * at, text.length, ...utf8(text)]);
  return { type: EntryType.normal, data: Uint8Array.from(fields) };
}

const tree = (members: ClusterMember[], clusterVersion: string | null = "3.5.0") =>
  encodeV2Tree({ members, removed: [], clusterVersion });
const WITH_KEY = utf8(utf8Text(tree([A])).replace('"Children":{}', '"Children":{"_lock":{}}'));

const schemaOf = (fields: Partial<SchemaState>): SchemaState => ({
  ...readSchema(openMemoryBackend()),
  clusterVersion: "3.5.0",
  ...fields,
});

class Directory extends LogRig {
  /** Writes entries from index `first` on. */
  log(first: number, payloads: readonly Payload[], term = 2): this {
    this.saveNow(
      null,
      payloads.map((payload, at) => ({ ...payload, term, index: first + at })),
    );
    return this;
  }

  /** Records a snapshot, with a file unless `data` is null. */
  snap(index: number, data: Uint8Array | null, { term = 2, commit = index } = {}): this {
    const snapshot = { index, term, confState: NO_CONF_STATE };
    this.disk.mkdirSync(SNAP_DIR);
    if (data !== null) new SnapDirectory(this.disk, SNAP_DIR).save({ ...snapshot, data }, () => {});
    this.wal.save({ term, vote: 0n, commit }, []);
    this.wal.saveSnapshot(snapshot);
    this.wal.flush();
    this.clock.runFor(1000);
    return this;
  }

  check() {
    return inOneGo(checkingV2Store({ disk: this.disk, dataDir: "/data", walDir: this.dir }));
  }

  truth(consistentIndex: number, members: ClusterMember[], more: Partial<SchemaState> = {}) {
    return withTrueMembers(schemaOf({ consistentIndex, members, ...more }), this.check());
  }
}

test("the members are those of the .snap file and the log, as of the consistent index", () => {
  const moved = { ...B, peerUrls: ["http://moved:1"] };
  const named = { ...A, name: "new", clientUrls: ["u"] };
  const dir = new Directory()
    .snap(5, tree([A, learner(2n)]))
    .log(6, [
      promote(2n),
      change(ConfChangeType.updateNode, 2n, encodeMemberContext(moved)),
      v2("PUT", "/0/members/1/attributes", '{"name":"new","clientURLs":["u"]}'),
      change(ConfChangeType.removeNode, 2n),
    ]);
  const expected = [[A, learner(2n)], [A, B], [A, moved], [named, moved], [named]];
  for (const [at, members] of expected.entries()) {
    const found = dir.truth(5 + at, [learner(1n), learner(2n), C], { removed: [9n] });
    assert.deepEqual(found.members, members);
    assert.deepEqual(found.removed, at === 4 ? [2n] : []);
  }
});

test("a second learner counts only if the database shows that it was admitted", () => {
  const dir = new Directory().log(1, [A, learner(2n), learner(3n)].map(add));
  assert.equal(dir.truth(3, [A]).members.length, 2);
  assert.equal(dir.truth(3, [A, C]).members.length, 3);
  assert.equal(dir.truth(3, [A], { removed: [3n] }).members.length, 3);
});

test("overwritten entries, replaced entries and uncommitted snapshots do not count", () => {
  const lost = [add(A), add(B), v2("PUT", "/1/key")];
  for (const dir of [
    new Directory().log(1, lost).log(2, [NO_OP], 3),
    new Directory().log(1, lost).snap(2, tree([A]), { term: 3 }),
    new Directory().log(1, [add(A), NO_OP]).snap(3, tree([B]), { commit: 2 }),
  ]) {
    assert.deepEqual(dir.truth(2, [C]).members, [A]);
  }
});

test("from cluster version 3.6 on, the database has the true members", () => {
  assert.equal(new Directory().snap(1, tree([A], "3.6.0")).check().kind, "none");
  const dir = new Directory()
    .snap(1, tree([A], "3.4.0"))
    .log(2, [v2("PUT", "/0/version", "3.6.0")]);
  assert.deepEqual(dir.truth(1, [B]).members, [A]);
  assert.deepEqual(dir.truth(2, [B]).members, [B]);
  assert.equal(dir.truth(1, [B]).clusterVersion, "3.4.0");
});

test("a database that is ahead of its log takes only the promotions", () => {
  const { members } = new Directory().snap(5, tree([A, B])).truth(6, [learner(2n), learner(3n)]);
  assert.deepEqual(members, [B, learner(3n)]);
});

test("a restored directory keeps its version and names, and loses its former members", () => {
  const dir = new Directory().snap(1, tree([{ ...A, name: "" }], null), { term: 1 });
  const found = dir.truth(1, [A, B]);
  assert.deepEqual(found.members, [A]);
  assert.equal(found.clusterVersion, "3.5.0");
  assert.equal(isJustRestored(found, dir.check()), true);
  assert.equal(isJustRestored({ ...found, consistentIndex: 2 }, dir.check()), false);
  assert.equal(isJustRestored(found, new Directory().snap(1, tree([A])).check()), false);
  assert.equal(isJustRestored(found, { kind: "none" }), false);
});

test("only a database of etcd 3.4 may end before its own member was added", () => {
  const entries = [NO_OP, add(B)].map((payload, at) => ({ ...payload, term: 2, index: 4 + at }));
  for (const [clusterVersion, consistentIndex, memberId, expected] of [
    ["3.4.0", 3, 2n, true],
    ["3.4.0", 5, 2n, false],
    ["3.4.0", 3, 1n, false],
    ["3.5.0", 3, 2n, false],
  ] as const) {
    const schema = schemaOf({ clusterVersion, consistentIndex });
    assert.equal(isAddedLater(schema, { entries, memberId }), expected);
  }
});

test("v2 data in the snapshot or after it is refused by name, and so is etcd 3.3", () => {
  const many = [0, 0, 1, 2, 3, 4, 5, 6].map((key) => v2("PUT", `/1/${key}`));
  for (const [data, payloads, message] of [
    [WITH_KEY, [], /: key \/_lock$/u],
    [tree([A]), [v2("POST", "/1/queue")], /: key \/queue$/u],
    [tree([A]), [v2("PUT", "/2/users/ann"), v2("PUT", "/2/roles/r")], /: user ann, role r$/u],
    [tree([A]), many, /key \/4, 2 more$/u],
    [tree([A], "3.3.0"), [], /too old/u],
    [tree([A], null), [v2("PUT", "/0/version", "3.3.0")], /too old/u],
  ] as const) {
    const dir = new Directory().snap(1, data).log(2, payloads);
    assert.throws(() => dir.check(), { name: "StartError", message });
  }
});

test("v2 data that was deleted before the last snapshot is no obstacle", () => {
  const dir = new Directory().log(1, [NO_OP, v2("PUT", "/1/key")]).snap(1, WITH_KEY);
  dir.snap(2, tree([A])).log(
    3,
    ["DELETE", "QGET", "SYNC"].map((method) => v2(method, "/1/key")),
  );
  assert.deepEqual(dir.truth(5, []).members, [A]);
});

test("a missing or malformed .snap file is refused only if the cluster version needs it", () => {
  for (const data of [null, utf8("{}")]) {
    const dir = new Directory().snap(1, tree([A])).snap(5, data);
    assert.throws(() => dir.truth(5, [B]), /cannot read the members/u);
    for (const clusterVersion of ["3.6.0", "3.0.0", null]) {
      assert.deepEqual(dir.truth(5, [B], { clusterVersion }).members, [B]);
    }
  }
});

test("a Raft snapshot is refused if it has v2 data, or is too large to tell", () => {
  const trees = [tree([A]), NO_DATA, WITH_KEY, new Uint8Array(V2_TREE_BYTES_MAX + 1)];
  assert.deepEqual(
    trees.map((data) => snapshotObstacle(data) !== null),
    [false, false, true, true],
  );
});

test("the database gets the true members, and keeps the mark of a forced removal", () => {
  const backend = openMemoryBackend();
  for (const member of [learner(1n), B]) writeMember(backend, member);
  for (const id of [7n, 8n]) removeMember(backend, id, true);
  const schema = schemaOf({ members: [A, C], removed: [8n, 9n] });
  const logged: unknown[] = [];
  const logger = { log: (...line: unknown[]) => void logged.push(line[2]) };
  storeTrueMembers(backend, schema, logger);
  storeTrueMembers(backend, schema, logger);
  assert.deepEqual(readSchema(backend), schema);
  assert.deepEqual([...readForceRemovedMembers(backend)], [8n]);
  assert.deepEqual(logged, [{ "member-ids": ["1", "2", "3", "7", "9"] }]);
});
