import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../base/prng.ts";
import { inOneGo } from "../../base/sliced.ts";
import { utf8 } from "../../base/testing/bytes.ts";
import { stub } from "../../base/testing/stub.ts";
import type { Done } from "../../consensus/multi/types.ts";
import { Scheduler } from "../../platform/sched/scheduler.ts";
import * as etcd from "../../proto/gen/etcdserverpb.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { openMemoryBackend } from "../../storage/testing/memory/memory-backend.ts";
import { indexing } from "../protocol/group-index.ts";
import { GroupState, type Ticket } from "../protocol/group-state.ts";
import { WriteQueue } from "./write-queue.ts";

const KIB = 1024;
const STATUS_NAMES = Object.keys(pb.AnswerStatus);
type Op = etcd.RequestOp;

function put(key: string, fields: Partial<etcd.PutRequest> = {}): Op {
  const value = { ...etcd.createPutRequest(), key: utf8(key), ...fields };
  return { request: { case: "requestPut", value } };
}

/** A put whose encoding has exactly so many KiB, from 17 to 2048. */
const sized = (kib: number): Op => put("s", { value: new Uint8Array(kib * KIB - 11) });

function remove(key: string, end = ""): Op {
  const value = { key: utf8(key), rangeEnd: utf8(end), prevKv: false };
  return { request: { case: "requestDeleteRange", value } };
}

function get(key: string): Op {
  const value = { ...etcd.createRangeRequest(), key: utf8(key) };
  return { request: { case: "requestRange", value } };
}

function ifVersion(key: string, version: number, ...success: Op[]): Op {
  const targetUnion = { case: "version", value: version } as const;
  const compare = [{ ...etcd.createCompare(), key: utf8(key), targetUnion }];
  return { request: { case: "requestTxn", value: { compare, success, failure: [] } } };
}

/** A leader with a real group. The test plays the log and the control group. */
function rig() {
  const clock = new VirtualClock();
  const backend = openMemoryBackend();
  const state = new GroupState(backend, inOneGo(indexing(backend, 1)));
  const proposed: { command: Uint8Array; done: Done<Ticket | null> }[] = [];
  const disk = { isShort: false };
  const queue = new WriteQueue({
    clock,
    state,
    scheduler: new Scheduler(clock),
    propose: (command, done) => proposed.push({ command, done }),
    isDiskShort: () => disk.isShort,
  });
  /** For each write its revision, another status than DONE, or "pending". */
  const outcomes: (number | string)[] = [];
  const bodies: Uint8Array[] = [];
  const add = (ops: (Op | Uint8Array)[], { fence = 0, policy = 8 } = {}): void => {
    const first = outcomes.length;
    outcomes.push(...ops.map(() => "pending"));
    const requests = ops.map((op) => ("request" in op ? etcd.encodeRequestOpToBytes(op) : op));
    queue.add({ requests, fence, policy }, ({ results }) => {
      assert.ok(results.length > 0);
      for (const { position, status, revision, body } of results) {
        assert.equal(outcomes[first + position], "pending");
        outcomes[first + position] =
          status === pb.AnswerStatus.DONE ? revision : STATUS_NAMES[status]!;
        bodies[first + position] = body;
      }
    });
    clock.runFor(0);
  };
  /** The batches of each entry that is proposed and not applied. */
  const entries = (): pb.WriteBatch[][] => {
    clock.runFor(0);
    return proposed.map(({ command: bytes }) => {
      const { command } = pb.decodeCommand(bytes, 0, bytes.length);
      return command?.case === "writes" ? command.value.batches : [];
    });
  };
  const sizes = (): number[] => entries().map((all) => all.flatMap((it) => it.requests).length);
  const apply = (): void => {
    for (const { command, done } of proposed.splice(0))
      done(null, state.apply(command, state.progress.index + 1));
    state.advance([]);
    clock.runFor(0);
  };
  /** Gives each slot the revision after its number, or declines it. */
  const resolve = (isAccepted = true): void => {
    const slot = state.progress.executed + 1;
    const slots = state.slots - slot + 1;
    const revision = isAccepted ? slot + 1 : 0;
    state.advance([{ ...pb.createResolution(), slot, slots, revision }]);
    clock.runFor(0);
  };
  const finish = (): (number | string)[] => {
    for (let round = 0; round < 100 && outcomes.includes("pending"); round += 1) {
      apply();
      resolve();
    }
    return outcomes;
  };
  const fail = (mayHaveApplied: boolean): void =>
    proposed.shift()?.done(stub({ mayHaveApplied }), null);
  const log = { proposed, entries, sizes, apply, resolve, finish, fail };
  return { ...log, clock, state, queue, disk, outcomes, bodies, add };
}

test("a write is answered with its own revision and body, and only once it has them", () => {
  const { outcomes, bodies, add, apply, finish } = rig();
  add([put("a", { value: utf8("old") }), put("a", { prevKv: true, lease: 7n })]);
  add([put("b")]);
  apply();
  assert.deepEqual(outcomes, Array(3).fill("pending"));
  assert.deepEqual(finish(), [2, 3, 4]);
  assert.deepEqual(
    bodies.map((body) => Buffer.from(body).includes("old")),
    [false, true, false],
  );
});

test("small writes wait for the entry before them, and keep their fence and policy", () => {
  const { add, entries, sizes, apply } = rig();
  for (const batch of [{}, {}, {}, { fence: 1 }, { fence: 1, policy: 9 }, {}])
    add([put("a")], batch);
  assert.deepEqual(sizes(), [1]);
  apply();
  const batches = entries()[0]!.map((it) => [it.requests.length, it.fence, it.policy].join());
  assert.deepEqual(batches, ["2,0,8", "1,1,8", "1,1,9", "1,0,8"]);
});

test("an entry ends at 256 KiB, and a full one is proposed at once", () => {
  const { add, sizes } = rig();
  add([sized(128), sized(128), sized(239)]);
  assert.deepEqual(sizes(), [2]);
  add([sized(17)]);
  assert.deepEqual(sizes(), [2, 2]);
});

test("at most 4 MiB are in the log without a revision, and 8 MiB wait", () => {
  const { queue, outcomes, add, sizes, apply, resolve } = rig();
  for (let count = 0; count < 7; count += 1) add([sized(2048)]);
  assert.deepEqual(sizes(), [1, 1]);
  assert.deepEqual(outcomes.slice(5), ["pending", "REFUSED"]);
  apply();
  assert.deepEqual(sizes(), []);
  queue.refuseOlder(1);
  add([put("a")]);
  resolve();
  assert.deepEqual(sizes(), [1]);
  assert.equal(outcomes.at(-1), "pending");
});

test("the queue goes on when the entries of an earlier leader have made room", () => {
  const { state, queue, add, sizes } = rig();
  state.pendingBytes = 4 * KIB * KIB;
  add([put("a")]);
  assert.deepEqual(sizes(), []);
  state.pendingBytes -= 1;
  queue.refuseOlder(0);
  assert.deepEqual(sizes(), [1]);
});

test("a write that is malformed, not direct or without effect is declined without an entry", () => {
  const { outcomes, add, sizes } = rig();
  add([Uint8Array.of(0x12, 9), put(""), get("a"), remove("a", "z"), { request: undefined }]);
  add([remove("a"), ifVersion("a", 1, put("a")), put("a", { ignoreValue: true })]);
  assert.deepEqual(sizes(), []);
  assert.deepEqual(outcomes, Array(8).fill("DECLINED"));
});

test("a write whose response would exceed 4 MiB is declined", () => {
  const { add, finish } = rig();
  add([sized(1024)]);
  for (const gets of [3, 4]) add([ifVersion("s", 1, put("a"), ...Array<Op>(gets).fill(get("s")))]);
  assert.deepEqual(finish(), [2, 3, "DECLINED"]);
});

test("an almost full disk admits only deletions", () => {
  const { disk, add, finish } = rig();
  add([put("a")]);
  disk.isShort = true;
  add([put("b"), ifVersion("b", 0, put("b")), remove("a")]);
  assert.deepEqual(finish(), [2, "DISK_FULL", "DISK_FULL", 3]);
});

test("a compare waits for earlier writes to its key, and holds up only writes to that key", () => {
  const { add, sizes, apply, finish } = rig();
  add([put("a"), ifVersion("a", 1, put("b")), put("a"), ifVersion("c", 0, put("c"))]);
  assert.deepEqual(sizes(), [2]);
  apply();
  assert.deepEqual(sizes(), []);
  assert.deepEqual(finish(), [2, 4, 5, 3]);
});

test("at most 64 writes wait for one key", () => {
  const { outcomes, add, finish } = rig();
  add([put("a"), ...Array<Op>(65).fill(ifVersion("a", 1, put("b")))]);
  assert.deepEqual(outcomes.slice(64), ["pending", "DECLINED"]);
  assert.equal(finish()[64], 66);
});

test("a step admits 1,000 writes, and the rest follows by itself", () => {
  const { add, sizes, finish } = rig();
  add([...Array<Op>(1000).fill(put("a")), sized(256)]);
  assert.deepEqual(sizes(), [1000, 1]);
  assert.equal(finish().at(-1), 1002);
});

test("a failed proposal is refused only if it cannot have been applied, and frees its keys", () => {
  for (const status of ["REFUSED", "IN_DOUBT"]) {
    const { add, fail, finish } = rig();
    add([put("a"), put("b"), ifVersion("a", 0, put("a"))]);
    fail(status === "IN_DOUBT");
    assert.deepEqual(finish(), [status, status, 2]);
  }
});

test("a write without a revision is declined, and one without a body is too large", () => {
  const { proposed, add, finish } = rig();
  add([put("a"), put("b"), put("c")]);
  const ticket: Ticket = { isQueued: false, onAnswer: null, onResult: null };
  proposed.shift()!.done(null, ticket);
  ticket.onResult!(0, utf8(""));
  for (const revision of [0, 5]) ticket.onResult!(revision, null);
  assert.deepEqual(finish(), ["DECLINED", "DECLINED", "TOO_LARGE"]);
});

test("old writes are given back unless they are proposed, and the others keep their order", () => {
  for (const old of [put("b"), ifVersion("a", 1, put("b"))]) {
    const { clock, queue, add, finish } = rig();
    add([put("a")]);
    add([old]);
    clock.runFor(1);
    add([put("c"), ifVersion("c", 1, put("c")), ifVersion("b", 0, put("b"))]);
    queue.refuseOlder(1);
    assert.deepEqual(finish(), [2, "REFUSED", 3, 5, 4]);
  }
});

test("under any failures, exactly the acknowledged writes are stored", () => {
  for (let seed = 1; seed <= 10; seed += 1) {
    const prng = new Prng(seed);
    const { clock, state, queue, add, apply, resolve, fail, finish } = rig();
    const expire = (): void => queue.refuseOlder(clock.monotonicMs() - 2);
    for (let id = 0; id < 50; id += 1) {
      const read = prng.pick(["a", "b", "none"]);
      const written = prng.pick(["a", "b"]);
      add([ifVersion(read, 0, prng.pick([put, remove])(written), put(`mark ${id}`))]);
      clock.runFor(1);
      prng.pick([apply, apply, resolve, () => resolve(false), () => fail(false), expire])();
    }
    for (const [id, outcome] of finish().entries()) {
      const mark = { key: utf8(`mark ${id}`), rangeEnd: utf8("") };
      const isStored = inOneGo(state.keys.reader.exists(mark, state.keys.store.currentRevision));
      assert.match(String(outcome), isStored ? /^\d+$/ : /REFUSED|DECLINED/, `seed ${seed}`);
    }
  }
});
