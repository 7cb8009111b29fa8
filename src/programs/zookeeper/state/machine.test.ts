import assert from "node:assert/strict";
import { test } from "node:test";
import { Code, Op } from "../protocol/codes.ts";
import { callerOf, MachineRig } from "../testing/machine-rig.ts";
import { create, multi, OPEN } from "../testing/peer.ts";
import { SESSIONS_MAX, ZkMachine } from "./machine.ts";

const MOVE = { type: "move", id: 1, timeoutMs: 5000, passwordHash: "h" } as const;

test("the end of a session deletes its own ephemeral nodes under one zxid", () => {
  for (const isExpiry of [false, true]) {
    const rig = new MachineRig(create("/b", 1), create("/a", 1), create("/c", 1), create("/kept"));
    rig.write(create("/other", 1), callerOf(), 2);
    if (isExpiry) rig.apply({ type: "expire", session: 1, fence: 1 });
    else rig.write([Op.closeSession]);
    assert.deepEqual(rig.changes, ["2 /a", "4 /", "2 /b", "4 /", "2 /c", "4 /"]);
    assert.equal(rig.last.answer, 0);
    assert.equal(rig.last.session, 1);
    assert.equal(rig.machine.zxid, rig.zxid);
    assert.deepEqual([...rig.machine.sessions.keys()], [2]);
    assert.equal(rig.code(create("/late")), -112);
    assert.equal(rig.apply(MOVE), -112);
  }
});

test("a move needs the password, and makes all entries with the old fence void", () => {
  const rig = new MachineRig();
  const { machine } = rig;
  const before = machine.digest;
  assert.equal(rig.apply({ ...MOVE, passwordHash: "x" }), Code.sessionExpired);
  assert.equal(machine.digest, before);
  assert.equal(rig.last.session, 0);
  assert.equal(rig.apply(MOVE, "b"), Code.ok);
  assert.equal(rig.last.session, 1);
  assert.equal(machine.zxid, 2);
  assert.deepEqual(
    { type: "move", ...machine.sessions.get(1) },
    { ...MOVE, instance: "b", fence: 4 },
  );
  const moved = machine.digest;
  assert.notEqual(moved, before);
  assert.equal(rig.code(create("/a")), Code.sessionMoved);
  assert.equal(rig.apply({ type: "expire", session: 1, fence: 1 }), Code.sessionMoved);
  assert.deepEqual(rig.write([Op.sync, "/x"], callerOf(), 1, 4), { op: Op.sync, path: "/x" });
  assert.equal(machine.digest, moved);
});

test("a new session needs a free id, and space", (t) => {
  const rig = new MachineRig();
  assert.equal(rig.apply({ ...MOVE, type: "open" }), Code.nodeExists);
  let size = SESSIONS_MAX;
  t.mock.getter(rig.machine.sessions, "size", () => size);
  assert.equal(rig.apply({ ...MOVE, type: "open", id: 3 }), Code.quotaExceeded);
  size--;
  assert.equal(rig.apply({ ...MOVE, type: "open", id: 3 }), Code.ok);
});

test("a container is deleted only if it has had children, has none, and is unchanged", () => {
  const rig = new MachineRig([Op.createContainer, "/c", "", OPEN, 4], create("/plain"));
  const due = () => [...rig.machine.reapable(Infinity)];
  assert.deepEqual(due(), []);
  assert.equal(rig.apply({ type: "reap", path: "/plain", zxid: 4 }), Code.badVersion);
  rig.write(create("/c/a"));
  assert.deepEqual(due(), []);
  rig.write([Op.delete, "/c/a", 0]);
  const visit = multi(Op.multi, [create("/c/a"), [Op.delete, "/c/a", 0]]);
  for (const change of [visit, [Op.setData, "/c", "", -1]]) {
    const [stale] = due();
    rig.write(change);
    assert.equal(rig.apply(stale), Code.badVersion);
  }
  const [entry] = due();
  assert.equal(rig.apply(entry), 0);
  assert.deepEqual(rig.changes, ["2 /c", "4 /"]);
  assert.equal(rig.machine.zxid, rig.zxid);
  assert.equal(rig.apply(entry), Code.noNode);
});

test("a TTL node is deleted only when it is childless, and its data is older than the TTL", () => {
  const rig = new MachineRig([Op.createTtl, "/t", "", OPEN, 5, 100n], [Op.setData, "/t", "", 0]);
  const due = (timeMs: number) => [...rig.machine.reapable(timeMs)];
  assert.deepEqual(due(140), []);
  assert.equal(rig.apply(due(141)[0]), Code.badVersion, "the time of the batch decides");
  rig.write(create("/t/a"));
  assert.deepEqual(due(1000), []);
  rig.write([Op.delete, "/t/a", 0]);
  rig.zxid = 14;
  assert.equal(rig.apply(due(141)[0]), Code.ok);
});

test("an exception undoes and fails only its entry", () => {
  const rig = new MachineRig();
  const caller = callerOf();
  caller.may = () => rig.tree.get("/a") === undefined || assert.fail("a bug");
  assert.equal(rig.code(multi(Op.multi, [create("/a"), create("/b")]), caller), Code.systemError);
  assert.match(String(rig.last.fault), /a bug/);
  assert.deepEqual(rig.changes, []);
  assert.equal(rig.code(create("/a")), Code.ok);
  rig.zxid--;
  assert.throws(() => rig.write(create("/c")), /must rise/);
});

test("a zxid is foreign if it is in the future, or in the gap before a recent join", () => {
  const rig = new MachineRig();
  const join = () => rig.apply({ type: "join", isRestored: false });
  assert.deepEqual(rig.machine.summary.gaps, []);
  rig.zxid = 4;
  for (let count = 0; count < 32; count++) join();
  assert.deepEqual(
    [0, 2, 3, 4, 5, 36, 37].filter((zxid) => rig.machine.isForeign(zxid)),
    [3, 4, 37],
  );
  assert.equal(join(), 0);
  assert.equal(rig.machine.isForeign(3), false);
  assert.equal(rig.apply(MOVE), 0);
});

test("a jump of the zxids leaves a gap, whichever entry follows it", () => {
  const rig = new MachineRig();
  const lost = rig.machine.zxid + 1;
  rig.zxid = 2 ** 42;
  for (let count = 0; count < 40; count++) rig.apply({ type: "settings" });
  assert.equal(rig.code(create("/a")), Code.ok);
  assert.equal(rig.machine.isForeign(lost), true);
  assert.equal(rig.machine.isForeign(rig.machine.zxid), false);
});

test("after a reported restore, only newer sessions can be resumed", () => {
  const rig = new MachineRig();
  rig.apply({ type: "join", isRestored: true });
  rig.apply({ ...MOVE, type: "open", id: 3 });
  assert.equal(rig.apply(MOVE), Code.sessionExpired);
  assert.equal(rig.apply({ ...MOVE, id: 3 }), 0);
});

test("settings change one by one, the rules never fall, and a summary restores all", () => {
  const rig = new MachineRig();
  rig.apply({ type: "join", isRestored: true });
  for (const change of [{ treeBytesMax: 9 }, { rules: 2 }, { rules: 1 }]) {
    assert.equal(rig.apply({ type: "settings", ...change }), Code.ok);
  }
  rig.apply(MOVE);
  rig.write([Op.closeSession]);
  const copy = new ZkMachine(rig.machine.summary);
  assert.deepEqual(copy.summary, {
    rules: 2,
    treeBytesMax: 9,
    zxid: 8,
    gaps: [[2, 3]],
    restoredZxid: 3,
  });
  assert.deepEqual(copy.settings, { rules: 2, treeBytesMax: 9 });
  copy.tree.digest = rig.tree.digest;
  copy.setSession(2, rig.machine.sessions.get(2));
  assert.equal(copy.digest, rig.machine.digest);
});
