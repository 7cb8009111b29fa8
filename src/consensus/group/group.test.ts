import assert from "node:assert/strict";
import { test } from "node:test";
import { asV2, type ConfChange, ConfChangeType } from "../../raft/conf-change.ts";
import { encodeConfChange } from "../../raft/conf-change-codec.ts";
import { QUIET } from "../../raft/logger.ts";
import { Message, MessageType } from "../../raft/message.ts";
import { EntryType, NO_CONF_STATE } from "../../raft/types.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { SeededRandom } from "../../sim/world/random.ts";
import { Group } from "./group.ts";
import { APPLY_BACKLOG_MAX } from "./proposals.ts";
import { MemoryBudget } from "../../platform/sched/memory-budget.ts";
import { Scheduler } from "../../platform/sched/scheduler.ts";
import { CountingMachine, ManualLog, NO_OWNER } from "./testing/fakes.ts";

interface Rig {
  readonly clock: VirtualClock;
  readonly log: ManualLog;
  readonly machine: CountingMachine;
  readonly group: Group;
  readonly readable: number[];
  readonly fatal: Error[];
  /** To other members. */
  readonly sent: Message[];
  /** Makes everything saved durable, and runs what follows from it. */
  sync(): void;
}

function newRig(learners: readonly bigint[] = [], onTick = (): void => {}): Rig {
  const clock = new VirtualClock();
  const log = new ManualLog();
  const machine = new CountingMachine();
  const readable: number[] = [];
  const fatal: Error[] = [];
  const sent: Message[] = [];
  const group = new Group({
    scheduler: new Scheduler(clock),
    memory: new MemoryBudget(),
    id: 1n,
    start: {
      hardState: { term: 0, vote: 0n, commit: 0 },
      confState: { ...NO_CONF_STATE, voters: [1n], learners },
      applied: { index: 0, term: 0 },
      entries: [],
    },
    log,
    stateMachine: machine,
    owner: NO_OWNER,
    clock,
    random: new SeededRandom(1),
    logger: QUIET,
    tickMs: 100,
    electionTicks: 10,
    preVote: true,
    keptEntriesMax: 100,
    proposalTimeoutMs: 7000,
    send: (messages) => sent.push(...messages),
    canReach: () => true,
    queuedBytes: () => 0,
    onRole: () => {},
    onReadable: (round) => readable.push(round),
    onTick,
    onFatal: (error) => fatal.push(error),
  });
  const sync = (): void => {
    log.durable = log.ticket;
    group.durable();
    spin(clock);
  };
  assert.equal(group.readNow(), false, "before there is a leader");
  group.start();
  clock.runFor(10);
  sync();
  assert.equal(group.readNow(), false, "before the first entry of the term is applied");
  sync();
  return { clock, log, machine, group, readable, fatal, sent, sync };
}

const DATA = new Uint8Array(10);

/** Runs some event-loop iterations. Time cannot advance while a stuck state machine is polled. */
function spin(clock: VirtualClock): void {
  for (let step = 0; step < 50; step += 1) clock.step(clock.monotonicMs());
}

test("nothing is applied before the log reports it durable", () => {
  const { clock, log, machine, group, sync } = newRig();
  group.propose(DATA);
  clock.runFor(10);
  assert.deepEqual(log.saved, [1, 2]);
  assert.deepEqual(machine.applied, [1]);
  sync();
  assert.deepEqual(machine.applied, [1, 2]);
});

test("proposals of one iteration share a save; those during a sync gather for the next", () => {
  const { clock, log, group } = newRig();
  const before = log.flushes;
  for (let i = 0; i < 50; i += 1) group.propose(DATA);
  clock.runFor(1);
  assert.equal(log.flushes, before + 1);
  assert.equal(log.saved.length, 51);
});

test("a full log is not saved into; queued entries follow when it has capacity", () => {
  const { clock, log, machine, group, sync } = newRig();
  log.full = true;
  group.propose(DATA);
  clock.runFor(10);
  assert.deepEqual(log.saved, [1]);
  log.full = false;
  sync();
  sync();
  assert.deepEqual(machine.applied, [1, 2]);
});

test("reads that were confirmed wait for apply", () => {
  const { clock, machine, group, readable, sync } = newRig();
  assert.equal(group.readNow(), true);
  machine.perCall = 0;
  group.propose(DATA);
  spin(clock);
  assert.equal(group.readIndex(), 1);
  assert.equal(group.readIndex(), 1, "until the round begins");
  spin(clock);
  assert.deepEqual(readable, [1], "what is not committed need not be seen");
  sync();
  assert.equal(group.readIndex(), 2);
  spin(clock);
  assert.deepEqual(readable, [1]);
  machine.perCall = 1;
  clock.runFor(10);
  assert.deepEqual(readable, [1, 2]);
  assert.equal(group.readNow(), true);
});

test("a single voter reads at once only where nobody else may know of more", () => {
  const { clock, log, machine, group, sync } = newRig();
  const change = (type: ConfChangeType): ConfChange => ({
    id: 1n,
    type,
    nodeId: 2n,
    context: DATA,
  });
  const adding = change(ConfChangeType.addNode);
  const removing = change(ConfChangeType.removeNode);
  // The learner may apply its promotion first, and then acknowledge writes as a voter.
  machine.isBlocked = true;
  group.proposeConfChange(encodeConfChange(adding));
  spin(clock);
  sync();
  assert.equal(group.commitIndex, 2);
  assert.equal(group.appliedIndex, 1);
  assert.equal(group.readNow(), false, "the other one may have applied its promotion");
  machine.isBlocked = false;
  clock.runFor(10);
  group.applyConfChange(asV2(adding));
  // The other member acknowledges entries after its removal before it learns of the removal.
  group.proposeConfChange(encodeConfChange(removing));
  group.propose(DATA);
  spin(clock);
  sync();
  // The commit of the first change is durable before the second is acknowledged.
  sync();
  machine.apply = (entries, from) => {
    if (entries[from]!.index !== 3) return 0;
    group.applyConfChange(asV2(removing));
    return 1;
  };
  const answer = new Message(MessageType.appResp, 1n);
  Object.assign(answer, { from: 2n, term: group.term, index: 4 });
  group.receive(answer);
  spin(clock);
  // The removal is committed, and has to be noted before it counts.
  assert.equal(group.commitIndex, 4);
  assert.equal(group.appliedIndex, 2);
  assert.equal(log.states.at(-1)?.commit, 4);
  sync();
  assert.equal(group.commitIndex, 4);
  assert.equal(group.appliedIndex, 3);
  assert.equal(group.readNow(), false, "the other one may have applied a write");
  machine.apply = (entries, from) => entries.length - from;
  spin(clock);
  assert.equal(group.appliedIndex, log.saved.at(-1));
  assert.equal(group.readNow(), true);
});

/** A rig that follows member 2 in the next term. */
function newFollower() {
  const rig = newRig();
  const { clock, log, group, sent } = rig;
  const { term: before } = group;
  const term = before + 1;
  const receive = (type: MessageType, fields: Partial<Message>): void => {
    group.receive(Object.assign(new Message(type, 1n), { from: 2n, term }, fields));
    spin(clock);
  };
  return {
    ...rig,
    receive,
    append: (index: number, type: EntryType, commit: number, data = DATA): void => {
      const logTerm = index === 2 ? before : term;
      const entries = [{ type, term, index, data }];
      receive(MessageType.app, { index: index - 1, logTerm, entries, commit });
    },
    acknowledged: (): number => {
      const answers = sent.filter(({ type }) => type === MessageType.appResp);
      return Math.max(0, ...answers.map(({ index }) => index));
    },
    durable: (ticket: number): void => {
      log.durable = ticket;
      group.durable();
      spin(clock);
    },
  };
}

test("requests for votes wait for the disk also when the next term has begun meanwhile", () => {
  const { log, group, receive, append, sent, durable } = newFollower();
  for (const nodeId of [2n, 3n]) {
    group.applyConfChange(asV2({ id: 1n, type: ConfChangeType.addNode, nodeId, context: DATA }));
  }
  append(2, EntryType.normal, 1);
  const votes = (): number => sent.filter(({ type }) => type === MessageType.vote).length;
  // A leader that hands over makes this member a candidate; another one is faster.
  const message = (type: MessageType, fields: Partial<Message>): Message =>
    Object.assign(new Message(type, 1n), { from: 2n, ...fields });
  const { term } = group;
  group.receive(message(MessageType.timeoutNow, { term }));
  receive(MessageType.vote, { term: term + 2, index: 2, logTerm: term });
  assert.equal(votes(), 0, "a power loss now would take entries that the others count on");
  durable(log.ticket);
  assert.equal(votes(), 2);
});

test("an append that only announces the commit is not answered, unless it is repeated", () => {
  const { log, group, receive, append, sent, durable } = newFollower();
  const answers = (): number =>
    sent.filter(({ type, index }) => type === MessageType.appResp && index === 2).length;
  const emptyAppend = (commit: number): void =>
    receive(MessageType.app, { index: 2, logTerm: group.term, commit });
  append(2, EntryType.normal, 1);
  durable(log.ticket);
  emptyAppend(1);
  assert.equal(answers(), 2, "the leader may still need the answer to commit");
  emptyAppend(2);
  assert.equal(answers(), 2);
  assert.equal(group.commitIndex, 2);
  emptyAppend(2);
  assert.equal(answers(), 3);
});

test("a change is acknowledged once the disk knows that the one before is committed", () => {
  const { log, append, acknowledged, durable } = newFollower();
  append(2, EntryType.confChange, 1);
  const first = log.ticket;
  append(3, EntryType.confChange, 2);
  const second = log.ticket;
  durable(first);
  assert.equal(acknowledged(), 2);
  // The commit of the first change arrives while the second is being synced.
  append(4, EntryType.normal, 3);
  assert.deepEqual(log.states.map((state) => state?.commit).slice(-2), [1, 2]);
  durable(second);
  assert.equal(acknowledged(), 2, "a power loss now would leave both changes open");
  durable(log.ticket);
  durable(log.ticket);
  assert.equal(acknowledged(), 4);
});

test("the same where a full log held back the term, which was noted with the change before", () => {
  const { log, group, receive, append, acknowledged, durable } = newFollower();
  for (const index of [2, 3, 4]) append(index, EntryType.confChange, 1);
  const third = log.ticket;
  log.full = true;
  const term = group.term + 1;
  receive(MessageType.heartbeat, { term, commit: 2 });
  durable(third - 1);
  assert.deepEqual(log.states.at(-1), { term, vote: 0n, commit: 2 });
  const noted = log.ticket;
  receive(MessageType.heartbeat, { term, commit: 3 });
  log.full = false;
  receive(MessageType.heartbeat, { term, commit: 3 });
  assert.equal(log.states.at(-1)?.commit, 3);
  durable(noted);
  assert.ok(acknowledged() < 4, "a power loss now would leave the last two changes open");
  durable(log.ticket);
  assert.equal(acknowledged(), 4);
});

test("a follower that cannot apply accepts a bounded backlog, and resumes later", () => {
  const { clock, group, machine, log, append, durable } = newFollower();
  const data = new Uint8Array(1024 * 1024);
  const appendMany = (): void => {
    for (let count = 0; count < 200; count += 1) {
      append(group.lastIndex + 1, EntryType.normal, group.lastIndex, data);
      durable(log.ticket);
    }
  };
  machine.isBlocked = true;
  appendMany();
  const { lastIndex } = group;
  assert.ok(lastIndex > 100 && lastIndex < 180, `${lastIndex} MB`);
  machine.isBlocked = false;
  clock.runFor(10);
  appendMany();
  assert.equal(group.lastIndex, lastIndex + 200);
});

test("a single voter answers no read without what a learner may show already", () => {
  const { clock, machine, group, readable, sync } = newRig([2n]);
  assert.equal(group.readNow(), true);
  machine.isBlocked = true;
  group.propose(DATA);
  spin(clock);
  sync();
  assert.equal(group.commitIndex, 2);
  assert.equal(group.appliedIndex, 1);
  assert.equal(group.readNow(), false);
  const round = group.readIndex();
  spin(clock);
  assert.deepEqual(readable, []);
  machine.isBlocked = false;
  clock.runFor(10);
  assert.deepEqual(readable, [round]);
  assert.equal(group.readNow(), true);
});

test("a single voter tells nobody a read index before it knows what is committed", () => {
  const { clock, group, sent, sync } = newRig([2n]);
  const told = (): number[] => {
    const request = new Message(MessageType.readIndex, 1n);
    const entries = [{ type: EntryType.normal, term: 0, index: 0, data: DATA }];
    group.receive(Object.assign(request, { from: 2n, entries }));
    spin(clock);
    return sent.filter(({ type }) => type === MessageType.readIndexResp).map(({ index }) => index);
  };
  const answer = new Message(MessageType.appResp, 1n);
  group.receive(Object.assign(answer, { from: 2n, term: group.term + 1 }));
  spin(clock);
  assert.equal(group.isLeader, false);
  // Once for the pre-vote, and once for the new term.
  sync();
  sync();
  assert.equal(group.isLeader, true, "again, as it is alone");
  assert.deepEqual(told(), []);
  sync();
  assert.deepEqual(told(), [group.lastIndex]);
});

test("proposals wait outside of the log while apply is behind, and are refused only later", () => {
  const { clock, machine, group, sync } = newRig();
  machine.perCall = 0;
  const first = group.lastIndex;
  for (let i = 0; i < 2 * APPLY_BACKLOG_MAX; i += 1) assert.equal(group.propose(DATA), null);
  spin(clock);
  sync();
  assert.equal(group.lastIndex - first, APPLY_BACKLOG_MAX);
  assert.equal(group.propose(DATA), null);
  const monotonicMs = clock.monotonicMs.bind(clock);
  // Virtual time stands still while apply makes no progress.
  clock.monotonicMs = () => monotonicMs() + 4000;
  assert.equal(group.propose(DATA), "too many requests");
  assert.equal(group.propose(DATA, true), null);
  machine.perCall = 1000;
  for (let round = 0; round < 3; round += 1) {
    clock.runFor(1);
    sync();
  }
  assert.equal(group.lastIndex - first, 2 * APPLY_BACKLOG_MAX + 2);
  assert.equal(group.propose(DATA), null);
});

test("while the state machine is blocked it is not asked all the time", () => {
  const { clock, machine, group, sync } = newRig();
  machine.isBlocked = true;
  group.propose(DATA);
  spin(clock);
  sync();
  const before = machine.calls;
  clock.runFor(100);
  assert.ok(machine.calls > before + 10 && machine.calls < before + 200, `${machine.calls} calls`);
  machine.isBlocked = false;
  clock.runFor(10);
  assert.deepEqual(machine.applied, [1, 2]);
});

test("entries are applied once each and in order, however apply is cut into slices", () => {
  const { clock, machine, group, sync } = newRig();
  machine.perCall = 3;
  for (let i = 0; i < 100; i += 1) {
    group.propose(DATA);
    if (i % 7 === 0) clock.runFor(1);
    if (i % 11 === 0) sync();
  }
  sync();
  sync();
  clock.runFor(1000);
  assert.deepEqual(
    machine.applied,
    Array.from({ length: 101 }, (_, at) => at + 1),
  );
});

test("an exception while applying stops the group and is reported", () => {
  const { clock, machine, group, fatal, sync } = newRig();
  machine.apply = () => {
    throw new Error("broken");
  };
  group.propose(DATA);
  clock.runFor(10);
  sync();
  assert.deepEqual(
    fatal.map((error) => error.message),
    ["broken"],
  );
  const applied = group.appliedIndex;
  sync();
  assert.equal(group.appliedIndex, applied);
});

test("a Raft snapshot is not installed if the log has its last entry", () => {
  const { clock, group } = newRig();
  group.propose(DATA);
  clock.runFor(10);
  assert.equal(group.commitIndex, 1);
  assert.equal(group.lastIndex, 2);
  const confState = { ...NO_CONF_STATE, voters: [1n] };
  const wants = (index: number, term: number): boolean =>
    group.wantsSnapshot({ data: DATA, metadata: { index, term, confState } }, group.term);
  assert.equal(wants(2, group.term), false);
  assert.equal(wants(2, group.term - 1), true, "another entry is in its place");
  assert.equal(wants(3, group.term), true);
});

test("what the sockets hold when a tick is due goes before it", () => {
  const events: string[] = [];
  const { clock } = newRig([], () => events.push("tick"));
  assert.ok(clock.runUntil(() => events.length > 0, 1000));
  // As in Node, input is handled after timers and before the callbacks that they deferred.
  clock.startTimer(100, () => events.push("input"));
  clock.runFor(150);
  assert.deepEqual(events, ["tick", "input", "tick"]);
});
