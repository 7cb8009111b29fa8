import assert from "node:assert/strict";
import { test } from "node:test";
import { TermHistory } from "../../consensus/group/term-history.ts";
import { readVoters } from "../../consensus/transport/identity.ts";
import { HISTORY_FIELD } from "../../consensus/transport/identity.ts";
import { refuseFork } from "../../edge/peer/fork-gate.ts";
import { Message, MessageType } from "../../raft/message.ts";
import { type Entry, EntryType, NO_DATA } from "../../raft/types.ts";
import { Alarms, AlarmType } from "../../state/membership/alarms.ts";
import type { Exchange } from "../../wire/http1/server.ts";
import { FORK, HISTORY, member, RepairRig } from "../repair/testing/rig.ts";
import { readHistory } from "../storage/history-file.ts";
import { ForkGuard } from "./fork-guard.ts";
import { noteNewCluster } from "./lone-member.ts";

const REMOVED = 8n;
const OWN = { memberId: 1n, clusterId: 0xc1n, serverVersion: "3.7.1" };
const UNKNOWN = 9n;
const THREE = [member(1), member(2), member(3)];
const LONE = [member(1), member(2, { isLearner: true })];
const AHEAD = "1-1-3-1,2-4-21-7";
const entry = (term: number, index: number, type: EntryType = EntryType.normal): Entry => ({
  type,
  term,
  index,
  data: NO_DATA,
});

/** The guard of member 1, which leads term 2 and has applied 20 entries, up to revision 10. */
function guarded(members = THREE, isJoining = false) {
  const rig = new RepairRig({}, members);
  const { platform, config, membership } = rig;
  membership.remove(REMOVED);
  const history = TermHistory.parse(HISTORY);
  const alarms = new Alarms();
  const actions: string[] = [];
  const group = {
    leader: 1n,
    leaderChanges: 1,
    isLeader: true,
    term: 2,
    appliedTerm: 2,
    lastIndex: 20,
    commitIndex: 20,
    unapplied: () => [entry(2, 20)],
  };
  const ids = { memberId: 1n, clusterId: 0xc1n };
  const forceRemoved = new Set([7n]);
  const wal = { whenDurable: (_index: number, done: (error: null) => void) => done(null) };
  const start = { ...ids, wal, forceRemoved, joining: isJoining ? { ...ids, members } : null };
  const guard = new ForkGuard(
    {
      platform,
      config,
      membership,
      alarms,
      history,
      start,
      revision: () => 10,
      group: () => group,
    },
    {
      reconnect: () => actions.push("reconnect"),
      raiseAlarm: (id) => actions.push(`alarm ${id.toString(16)}`),
      stopAsStale: (id) => actions.push(`stop ${id}`),
      stopAsSuperseded: (id) => actions.push(`give way to ${id}`),
      examineCaller: (id, _urls, isOutsider) =>
        actions.push(`${isOutsider ? "outsider" : "unproven"} ${id}`),
    },
  );
  const handshake = (id: bigint, text: string, voters: readonly bigint[] | null = null): string => {
    const isAdmitted = guard.recordHandshake(id, text, voters) === "compatible";
    return [isAdmitted ? "admit" : "refuse", ...actions.splice(0)].join(", ");
  };
  return { rig, guard, group, history, alarms, actions, handshake };
}

test("a majority stops only if it may have lost something", () => {
  for (const [why, id, history, voters, outcome] of [
    ["the same history", 2n, HISTORY, null, "admit"],
    ["a longer history", 2n, AHEAD, null, "admit"],
    ["etcd", 2n, "", null, "admit"],
    ["this member has voted there", 2n, FORK, [1n, 2n], "refuse, alarm c1, alarm 2"],
    ["another member has", 2n, FORK, [2n, 3n], "refuse, alarm c1, alarm 2"],
    ["a removed member has", 2n, FORK, [2n, REMOVED], "refuse, alarm c1, alarm 2"],
    ["the voters are not known", 2n, FORK, null, "refuse, alarm c1, alarm 2"],
    ["the peer was alone", 2n, FORK, [2n], "refuse"],
    ["the peer has voted with unknown peers", 2n, FORK, [2n, UNKNOWN], "refuse"],
    ["a restore with a bumped revision", 2n, "1-3-3-1000000005", [1n, 2n], "refuse"],
    ["a removed peer", REMOVED, FORK, [1n, 2n], "refuse"],
    ["an unknown peer", UNKNOWN, FORK, [1n, 2n], "refuse"],
  ] as const)
    assert.equal(guarded().handshake(id, history, voters), outcome, why);
});

test("a leader raises the alarm for a restored peer that never ran here, and has more", () => {
  for (const [state, revision, outcome] of [
    [{}, 11, "refuse, alarm c1, alarm 2"],
    [{}, 10, "refuse"],
    [{ isLeader: false }, 11, "refuse"],
    [{ term: 3 }, 11, "refuse"],
  ] as const) {
    const { group, handshake } = guarded(THREE.with(1, member(2, { clientUrls: [] })));
    Object.assign(group, state);
    assert.equal(handshake(2n, `1-3-3-${revision}`), outcome);
  }
});

test("the only voter follows no unknown etcd member, and stops when one dials it", () => {
  for (const [members, from, outcome] of [
    [LONE, UNKNOWN, [false, true, "stop 9"]],
    [LONE, 2n, [true, true]],
    [THREE, UNKNOWN, [true, true]],
  ] as const) {
    const { guard, actions } = guarded(members);
    const accepted = [MessageType.app, MessageType.prop].map((type) =>
      guard.mayDeliver(Object.assign(new Message(type, 1n), { from })),
    );
    const headers = new Map([
      ["x-etcd-cluster-id", "c1"],
      ["x-server-from", String(from)],
    ]);
    for (const target of ["/raft", `/raft/stream/message/${from}`]) {
      const request: Partial<Exchange["request"]> = { target, headers };
      for (const clusterId of [0xc1n, 0xc2n])
        refuseFork({ request } as Exchange, { ...OWN, clusterId }, guard);
    }
    assert.deepEqual([...accepted, ...actions], outcome);
  }
});

test("the only voter stops when an unknown member has entries that it lacks", () => {
  for (const [why, id, history, outcome] of [
    ["a fork", UNKNOWN, FORK, "refuse, stop 9"],
    ["one entry more", UNKNOWN, AHEAD, "refuse, stop 9"],
    ["a history with a gap", UNKNOWN, "7-900-950-0", "refuse, stop 9"],
    ["nothing more", UNKNOWN, HISTORY, "admit"],
    ["a peer that never had a leader", UNKNOWN, "1-30-30-5", "refuse"],
    ["a removed peer", REMOVED, FORK, "refuse"],
    ["its own learner", 2n, AHEAD, "refuse, alarm c1, alarm 2"],
  ] as const)
    assert.equal(guarded(LONE).handshake(id, history), outcome, why);
});

test("a member that only replays the time when it was alone is not the only voter", () => {
  const replaying = guarded(LONE);
  replaying.group.unapplied = () => [entry(2, 19), entry(2, 20, EntryType.confChange)];
  for (const { handshake } of [replaying, guarded(LONE, true)]) {
    assert.equal(handshake(UNKNOWN, AHEAD), "admit");
    assert.equal(handshake(UNKNOWN, FORK), "refuse");
  }
});

test("a leader ignores a peer that is ahead with a gap in its history, until it knows why", () => {
  const MIGRATED = "2-150-158-0";
  const { guard, group, handshake } = guarded();
  const tick = (count: number): void => {
    for (let at = 0; at < count; at += 1) guard.tick();
  };
  const response = Object.assign(new Message(MessageType.appResp, 1n), { from: 2n, term: 9 });
  assert.equal(handshake(2n, MIGRATED), "refuse");
  assert.equal(guard.mayDeliver(response), false);
  tick(20);
  assert.equal(handshake(2n, MIGRATED), "refuse", "a deposed leader raises no alarm");
  assert.deepEqual(guard.refusals(), []);
  group.isLeader = false;
  assert.equal(handshake(2n, MIGRATED), "refuse", "this side may still elect a leader");
  tick(20);
  assert.equal(handshake(2n, MIGRATED), "admit");
  assert.equal(guard.mayDeliver(response), true);
  group.isLeader = true;
  tick(39);
  assert.equal(handshake(2n, MIGRATED), "refuse");
  tick(1);
  assert.equal(handshake(2n, MIGRATED), "refuse, alarm c1, alarm 2");
});

test("the time for which a member has led after catching up proves nothing", () => {
  const { guard, group, handshake } = guarded();
  handshake(2n, "2-150-158-0");
  group.lastIndex = 200;
  for (let at = 0; at < 100; at += 1) guard.tick();
  assert.equal(handshake(2n, "2-150-258-0"), "refuse");
});

test("former peers never stop a forced or restored member", () => {
  const { rig, guard, group, handshake } = guarded(LONE);
  noteNewCluster(rig.disk, rig.config, 1);
  guard.start();
  group.leaderChanges = 0;
  assert.equal(handshake(UNKNOWN, FORK), "refuse");
  assert.deepEqual(guard.refusals(), []);
});

test("a peer that has joined after a forced start or a restore does stop the only voter", () => {
  for (const [formerTerm, history, outcome] of [
    [1, AHEAD, "refuse, stop 9"],
    [2, AHEAD, "refuse"],
    [1, "3-21-30-0", "refuse"],
  ] as const) {
    const { rig, guard, handshake, history: own } = guarded(LONE);
    noteNewCluster(rig.disk, rig.config, formerTerm);
    guard.start();
    own.add(entry(3, 21));
    assert.equal(handshake(UNKNOWN, history), outcome);
  }
});

test("the alarm needs a leader, and is proposed once per election timeout until active", () => {
  const { rig, group, alarms, handshake } = guarded();
  const raisesAfter = (ms: number): boolean => {
    rig.clock.runFor(ms);
    return handshake(2n, FORK).includes("alarm");
  };
  group.leader = 0n;
  assert.ok(!raisesAfter(5000));
  group.leader = 3n;
  assert.equal(raisesAfter(0), true);
  assert.equal(raisesAfter(999), false);
  assert.equal(raisesAfter(1), true);
  alarms.activate(2n, AlarmType.corrupt);
  assert.ok(raisesAfter(1000), "a member's alarm does not stop reads");
  alarms.activate(0xc1n, AlarmType.corrupt);
  assert.ok(!raisesAfter(1000));
});

test("reads stop at the first sign of a loss, and while the cluster has its alarm", () => {
  const { rig, guard, group, alarms, handshake } = guarded();
  const stopsAfter = (ms: number): boolean => {
    rig.clock.runFor(ms);
    guard.tick();
    const found = guard.refusals().map(({ name, refusesReads }) => [name, refusesReads]);
    assert.deepEqual(found, guard.mayLackWrites ? [["MAY_LACK_WRITES", true]] : []);
    return guard.mayLackWrites;
  };
  group.leader = 0n;
  alarms.activate(2n, AlarmType.corrupt);
  handshake(2n, FORK, [2n]);
  assert.ok(!stopsAfter(10));
  handshake(2n, FORK);
  assert.equal(stopsAfter(0), true);
  assert.equal(stopsAfter(999), true);
  assert.equal(stopsAfter(1), false);
  alarms.activate(0xc1n, AlarmType.corrupt);
  assert.ok(stopsAfter(5000));
});

test("a member that a force has left behind reaches only Raft's routes, which stop it", () => {
  const { rig, guard, actions } = guarded();
  rig.membership.forceRemovedSinceStart.add(3n);
  const statusOf = (id: bigint, target: string, history: string): number | null => {
    const fields = { "x-etcd-cluster-id": "c1", "x-server-from": String(id) };
    const headers = new Map([...Object.entries(fields), [HISTORY_FIELD, history]]);
    const request: Partial<Exchange["request"]> = { target, headers };
    let status = 0;
    const reply: Exchange["reply"] = (answer) => void (status = answer.status);
    return refuseFork({ request, reply } as Exchange, OWN, guard) && status;
  };
  for (const id of [3n, 7n]) {
    assert.equal(statusOf(id, "/raft", FORK), null);
    assert.equal(statusOf(id, "/members/hashkv", HISTORY), 409);
  }
  assert.equal(statusOf(2n, "/members/hashkv", HISTORY), null);
  assert.deepEqual(actions, [], "its history raises no alarm before its removal is applied");
});

test("an unknown caller is an outsider only if it cannot be a new member", () => {
  for (const [members, id, history, expected] of [
    [[member(1)], UNKNOWN, HISTORY, "outsider"],
    [[member(1)], REMOVED, FORK, null],
    [THREE, UNKNOWN, HISTORY, "unproven"],
    [THREE, UNKNOWN, FORK, "outsider"],
  ] as const) {
    const { guard, actions, handshake } = guarded([...members]);
    handshake(id, history);
    guard.recordCaller(id, "http://x:1", false);
    assert.deepEqual(actions, expected === null ? [] : [`${expected} ${id}`]);
  }
});

test("after a force, an unknown sender is heard only while no known member leads", () => {
  const { rig, guard, group } = guarded();
  rig.marks.set("new-cluster", "1");
  guard.start();
  const heartbeat = Object.assign(new Message(MessageType.heartbeat, 1n), { from: UNKNOWN });
  assert.equal(guard.mayDeliver(heartbeat), false);
  for (const leader of [0n, UNKNOWN]) {
    group.leader = leader;
    assert.equal(guard.mayDeliver(heartbeat), true);
  }
});

test("a forced member that rejoins hears a new leader before it has applied its addition", () => {
  const { rig, guard, group } = guarded([member(2), member(3)], true);
  rig.marks.set("new-cluster", "1");
  guard.start();
  group.leader = 2n;
  const heartbeat = Object.assign(new Message(MessageType.heartbeat, 1n), { from: UNKNOWN });
  assert.equal(guard.mayDeliver(heartbeat), true);
});

test("a competing quorum stops a sole voter, and makes one of several raise the alarm", () => {
  const alone = guarded([member(1)]);
  alone.guard.recordContact(7n, "competing-quorum");
  assert.deepEqual(alone.actions, ["give way to 7"]);
  const grown = guarded();
  grown.guard.recordContact(7n, "competing-quorum");
  assert.deepEqual(grown.actions, ["alarm c1", "alarm 7"]);
});

test("a member refuses clients while peers with another history leave it no quorum", () => {
  for (const [peers, leaderChanges, isRefusing] of [
    [[], 0, false],
    [[2n, 4n], 0, false],
    [[2n, 3n], 1, true],
    [[UNKNOWN, REMOVED], 0, false],
    [[UNKNOWN, 2n], 0, true],
    [[UNKNOWN, 10n], 0, true],
    [[UNKNOWN, 10n], 1, false],
  ] as const) {
    const { guard, group } = guarded([...THREE, member(4, { isLearner: true })]);
    group.leaderChanges = leaderChanges;
    for (const id of peers) guard.recordHistory(id, FORK);
    const found = guard
      .refusals()
      .map((each) => [each.name, each.refusesReads, each.explainsNoLeader]);
    assert.deepEqual(found, isRefusing ? [["OTHER_HISTORY", true, true]] : [], String(peers));
    for (const id of peers) guard.recordHistory(id, HISTORY);
    assert.deepEqual(guard.refusals(), []);
  }
});

test("each refused peer is logged once, and unknown peers cannot crowd out members", () => {
  const { rig, guard } = guarded();
  for (let id = 100n; id < 200n; id += 1n) assert.equal(guard.recordHistory(id, FORK), "diverged");
  for (const id of [2n, 2n]) assert.equal(guard.recordHistory(id, FORK), "possible-data-loss");
  assert.equal(rig.logged.length, 17);
  assert.match(rig.logged.at(-1)!, /^error refusing .*"remote-peer-id":"2".*--rejoin/u);
});

test("an open stream ends with the commit by which this member forks", () => {
  const { guard, history } = guarded();
  guard.recordHistory(2n, AHEAD);
  guard.recordHistory(3n, HISTORY);
  const open = () => [2n, 3n, 4n].filter((id) => guard.mayStream(id));
  assert.deepEqual(open(), [2n, 3n, 4n]);
  history.add(entry(3, 21));
  assert.deepEqual(open(), [3n, 4n]);
  assert.deepEqual(open(), [3n, 4n]);
});

test("Raft sees no message of another history, and the members then present theirs again", () => {
  const ack = { type: MessageType.appResp, term: 2, index: 21 };
  const append = {
    type: MessageType.app,
    term: 2,
    index: 18,
    entries: [entry(2, 19), entry(3, 20)],
  };
  for (const [why, fields, outcome] of [
    ["a refused member", { from: 3n }, "reconnect"],
    ["a refused unknown peer", { from: UNKNOWN }, ""],
    ["an acknowledgement beyond the log", ack, "reconnect"],
    ["one of the last entry", { ...ack, index: 20 }, "accept"],
    ["one of another term", { ...ack, term: 1 }, "accept"],
    ["one for a follower", ack, "accept"],
    ["a rejection", { ...ack, reject: true }, "accept"],
    ["another committed entry", append, "reconnect"],
    ["the same from an old leader", { ...append, term: 1 }, "accept"],
    ["the same as a proposal", { ...append, type: MessageType.prop }, "accept"],
    ["a repeated entry", { ...append, entries: [entry(2, 19)] }, "accept"],
  ] as const) {
    const { guard, group, actions } = guarded();
    group.isLeader = why !== "one for a follower";
    for (const id of [3n, UNKNOWN]) guard.recordHistory(id, FORK);
    const message = Object.assign(new Message(MessageType.heartbeat, 1n), { from: 2n }, fields);
    if (guard.mayDeliver(message)) actions.push("accept");
    else guard.recordDropped(message);
    guard.tick();
    guard.tick();
    assert.equal(actions.join(), outcome, why);
  }
});

test("a peer whose messages keep showing a fork is logged, and seldom reconnected", () => {
  const { rig, guard, actions } = guarded();
  const fields = { from: 2n, term: 2, index: 21 };
  const message = Object.assign(new Message(MessageType.appResp, 1n), fields);
  for (let tick = 0; tick < 80; tick += 1) {
    assert.equal(guard.mayDeliver(message), false);
    guard.recordDropped(message);
    guard.tick();
    rig.clock.runFor(100);
  }
  assert.deepEqual(actions, ["reconnect", "reconnect"]);
  assert.equal(rig.logged.filter((line) => /another history.*"remedy"/.test(line)).length, 2);
  guard.recordDropped(Object.assign(message, { from: 3n }));
  guard.tick();
  assert.equal(actions.length, 3, "another peer does not wait");
});

test("a member presents its history, and all members that vote or have voted", () => {
  const { rig, guard } = guarded([...LONE, member(26, { isLearner: true, isDemoted: true })]);
  const fields = new Map(guard.historyFields());
  const names = ["X-Server-From", "X-Etcd-Cluster-ID", "x-skein-history"];
  assert.deepEqual(
    names.map((name) => fields.get(name)),
    ["1", "c1", HISTORY],
  );
  assert.deepEqual(readVoters(fields), [1n, 26n]);
  for (let n = 100; n < 163; n += 1) rig.membership.add(member(n));
  assert.equal(readVoters(new Map(guard.historyFields())), null);
});

test("the history is saved with each new term, if there is a peer and the disk works", (t) => {
  const { rig, guard, history } = guarded([member(1)]);
  const saved = (): string => {
    guard.tick();
    guard.tick();
    rig.clock.runFor(100);
    return readHistory(rig.disk, "data");
  };
  assert.equal(saved(), "");
  rig.membership.add(member(2));
  const stall = t.mock.method(rig.disk, "operationAgeMs", () => 60_000);
  assert.equal(saved(), "");
  stall.mock.restore();
  assert.equal(saved(), HISTORY);
  history.add(entry(2, 21));
  assert.equal(saved(), HISTORY);
  history.add(entry(3, 22));
  assert.equal(saved(), `${AHEAD},3-22-22-0`);
});

test("a forced member ignores an unknown member before its removals are applied", () => {
  const { rig, guard } = guarded([member(1), member(7)]);
  const heartbeat = Object.assign(new Message(MessageType.heartbeat, 1n), { from: UNKNOWN });
  assert.equal(guard.mayDeliver(heartbeat), false);
  rig.membership.add(member(2));
  rig.membership.remove(7n);
  assert.equal(guard.mayDeliver(heartbeat), true, "its cluster may have added that member since");
});
