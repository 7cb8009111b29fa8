import assert from "node:assert/strict";
import { test } from "node:test";
import { copyOfSpan } from "../../base/span.ts";
import { utf8, utf8Text } from "../../base/testing/bytes.ts";
import { stub } from "../../base/testing/stub.ts";
import * as etcd from "../../proto/gen/etcdserverpb.ts";
import { createKeyValue, encodeKeyValueToBytes } from "../../proto/gen/mvccpb.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import type { KeySpaceHost } from "../../replica/key-space/host.ts";
import { WIRE_ERRORS } from "../../rpc/errors.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { Failure, type Flow, Flows } from "./flows.ts";
import { GetBatches, isGet } from "./get-batches.ts";
import type { GroupClient } from "./group-client.ts";

const TIMEOUT_MS = 7000;
const [DENIED, TIMEOUT, STOPPED] = (["permissionDenied", "timeout", "stopped"] as const).map(
  (name) => WIRE_ERRORS[name].message,
);

/** The member around the batches. Calls are numbered from 0. */
function member() {
  const clock = new VirtualClock();
  const state = { isCurrent: false, round: 1, succeeded: 0, failed: 0 };
  const users: string[] = [];
  const outcomes: string[] = [];
  /** Pairs of a user and a key that it may not read. */
  const forbidden = new Set<string>();
  const end = (callId: number, outcome: string): void => {
    assert.equal(outcomes[callId], "pending");
    outcomes[callId] = outcome;
  };
  const host = stub<KeySpaceHost>({
    platform: { clock },
    config: { heartbeatIntervalMs: 100, electionTimeoutMs: 1000 },
    dispatcher: { calls: { find: (id) => (outcomes[id] === "pending" ? stub({}) : null) } },
    observeRequest(_method, isOk, _ms, count) {
      state[isOk ? "succeeded" : "failed"] += count!;
    },
    service: {
      clusterConsensus: { readNow: () => state.isCurrent, readIndex: () => state.round },
      header: { write: (out, revision) => out.all(Uint8Array.of(0x0a, 2, 0x18, revision!)) },
      access: {
        get isEnabled() {
          return forbidden.size > 0;
        },
        checkGet(id, key) {
          const isForbidden = forbidden.has(`${users[id]} ${utf8Text(copyOfSpan(key))}`);
          return isForbidden ? WIRE_ERRORS.permissionDenied : null;
        },
      },
      sink: {
        caller: (id) => stub({ user: users[id]! }),
        finish: (id, _code, message) => end(id, message),
        reply(id, bytes, start, stop) {
          const { header, kvs, count, more } = etcd.decodeRangeResponse(bytes, start, stop);
          assert.equal(count, kvs.length);
          assert.equal(more, false);
          end(id, `${kvs.map(({ key }) => utf8Text(key)).join()}@${header!.revision}`);
        },
      },
    },
  });
  return { clock, host, state, users, outcomes, forbidden, end };
}

/** Keys that begin with z are in group 1, and others in group 0. All exist, except "absent". */
function rig() {
  const { clock, host, state, users, outcomes, forbidden, end } = member();
  const flows = new Flows(clock);
  const readIndexes: (() => void)[] = [];
  const sequencer = {
    policy: 8,
    ledger: { revision: 5, routing: { groupOf: (key: Uint8Array) => Number(key[0] === 0x7a) } },
    *catchUp(untilMs: number): Flow<void> {
      const isDone = yield* flows.wait(untilMs, (done) => readIndexes.push(() => done(true)));
      if (isDone === null) throw new Failure("timeout");
    },
  };
  const sent: (pb.Gets & { group: number; done: (answer: pb.Answer) => void })[] = [];
  const client = stub<GroupClient>({
    query(group, kind, untilMs) {
      assert.ok(kind.case === "gets");
      return flows.wait(untilMs, (done) => sent.push({ ...kind.value, group, done }));
    },
  });
  const onSkipped = (id: number, key: Uint8Array): void => end(id, `skipped ${utf8Text(key)}`);
  const batches = new GetBatches({ host, flows, client, sequencer: stub(sequencer), onSkipped });
  const get = (name: string, { user = "ann", serializable = true } = {}): void => {
    const key = utf8(name);
    users.push(user);
    batches.add(outcomes.push("pending") - 1, { ...etcd.createRangeRequest(), key, serializable });
    key.fill(0);
  };
  /** The keys and revisions of the messages that were sent after `ms` more. */
  const after = (ms = 0): string[] => {
    clock.runFor(ms);
    return sent.map(({ keys, revision }) => `${keys.map(utf8Text).join()}@${revision}`);
  };
  const answer = (at: number, fields: Partial<pb.Answer> = {}): string[] => {
    const values = sent[at]!.keys.map((key) =>
      utf8Text(key) === "absent" ? utf8("") : encodeKeyValueToBytes({ ...createKeyValue(), key }),
    );
    sent[at]!.done({ ...pb.createAnswer(), values, ...fields });
    return after();
  };
  /** Gets each letter in an event-loop iteration of its own. */
  const getEach = (keys: string, serializable = true): void => {
    for (const key of keys) {
      get(key, { serializable });
      after();
    }
  };
  const world = { flows, state, sequencer, readIndexes, forbidden };
  return { ...world, sent, outcomes, get, getEach, after, answer };
}

test("a get asks for nothing but the newest value of one short key", () => {
  const judge = (fields: object) => isGet({ ...etcd.createRangeRequest(), ...fields });
  for (const fields of [{ key: new Uint8Array(512) }, { revision: -1 }]) assert.ok(judge(fields));
  for (const fields of [
    { key: new Uint8Array(513) },
    { rangeEnd: utf8("\0") },
    { revision: 1 },
    { keysOnly: true },
    { countOnly: true },
    { minModRevision: 1 },
  ]) {
    assert.equal(judge(fields), false, Object.keys(fields)[0]);
  }
});

test("gets share one message per group, and are answered at the revision that was read", () => {
  const { state, sequencer, readIndexes, sent, outcomes, get, after, answer } = rig();
  for (const key of ["a", "z", "absent", "large", "b"]) get(key);
  assert.deepEqual(after(), ["a,absent,large,b@5", "z@5"]);
  assert.equal(sent[0]!.group, 0);
  assert.equal(sent[1]!.group, 1);
  assert.equal(readIndexes.length, 0);
  sequencer.ledger.revision = 6;
  answer(0, { skipped: [2] });
  answer(1, { status: pb.AnswerStatus.COMPACTED });
  assert.deepEqual(outcomes, ["a@5", "skipped z", "@5", "skipped large", "b@5"]);
  assert.equal(state.succeeded, 3);
  assert.equal(state.failed, 0);
});

test("a linearizable get waits for a read index that was requested after its arrival", () => {
  const { state, sequencer, readIndexes, get, getEach, after } = rig();
  get("serializable");
  getEach("ab", false);
  state.round += 1;
  getEach("c", false);
  assert.equal(readIndexes.length, 2);
  for (const finish of readIndexes) {
    sequencer.ledger.revision += 1;
    finish();
    after();
  }
  state.isCurrent = true;
  getEach("d", false);
  assert.deepEqual(after(), ["serializable@5", "a,b@6", "c@7", "d@7"]);
});

test("a get is authorized after its read index, and users share no message", () => {
  const { readIndexes, forbidden, sent, outcomes, get, after } = rig();
  for (const user of ["ann", "bob"])
    for (const key of "ab") get(key, { user, serializable: false });
  after();
  forbidden.add("bob a");
  outcomes[1] = "cancelled";
  readIndexes[0]!();
  assert.deepEqual(after(), ["a@5", "b@5"]);
  assert.equal(sent[0]!.client, "user ann");
  assert.equal(sent[1]!.client, "user bob");
  get("a", { user: "bob" });
  assert.equal(after().length, 2);
  assert.deepEqual(outcomes, ["pending", "cancelled", DENIED, "pending", DENIED]);
});

test("a user has at most eight unanswered messages of 256 keys at a group", () => {
  const { forbidden, sent, get, getEach, after, answer } = rig();
  forbidden.add("eve a");
  for (let count = 0; count < 8 * 256 + 255; count += 1) get("a");
  after();
  get("b");
  get("c");
  get("z");
  get("d", { user: "bob" });
  assert.deepEqual(after().slice(8), ["z@5", "d@5"]);
  assert.equal(answer(0).length, 11);
  assert.equal(sent[0]!.keys.length, 256);
  assert.equal(sent[10]!.keys.length, 256);
  answer(1);
  answer(2);
  getEach("ef");
  assert.deepEqual(after().slice(11), ["c@5", "e@5"]);
});

for (const [rule, policy, ageMs, messages] of [
  ["raises the revision of the waiting message that it joins", 8, 100, ["a,b@6"]],
  ["joins no message that was authorized under another policy", 9, 0, ["a@5", "b@6"]],
  ["joins no message that is older than a heartbeat", 8, 101, ["a@5", "b@6"]],
] as const) {
  test(`a get ${rule}`, () => {
    const { sequencer, getEach, after, answer } = rig();
    getEach("12345678a");
    after(ageMs);
    sequencer.policy = policy;
    sequencer.ledger.revision = 6;
    getEach("b");
    sequencer.ledger.revision = 7;
    answer(0);
    assert.deepEqual(answer(1).slice(8), messages);
  });
}

test("gets that are cancelled while they wait are not sent", () => {
  const { outcomes, getEach, after, answer } = rig();
  getEach("12345678a");
  after(200);
  getEach("bc");
  outcomes.fill("cancelled", 8, 10);
  assert.deepEqual(answer(0).slice(8), ["c@5"]);
});

test("gets without a read index or an answer time out, and later gets ask again", () => {
  const { state, readIndexes, outcomes, getEach, after } = rig();
  getEach("a");
  getEach("bc", false);
  after(TIMEOUT_MS - 1);
  assert.equal(state.failed, 0);
  assert.deepEqual(after(1), ["a@5"]);
  assert.deepEqual(outcomes, Array(3).fill(TIMEOUT));
  assert.equal(state.failed, 3);
  getEach("d", false);
  assert.equal(readIndexes.length, 2);
});

test("a stop fails sent and waiting gets at once, and later ones too", () => {
  const { flows, outcomes, get, getEach, after } = rig();
  getEach("12345678a");
  getEach("b", false);
  flows.stop();
  assert.deepEqual(outcomes, Array(10).fill(STOPPED));
  for (const serializable of [true, false]) get("c", { serializable });
  assert.equal(after().length, 8);
  assert.deepEqual(outcomes, Array(12).fill(STOPPED));
});
