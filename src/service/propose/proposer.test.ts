import assert from "node:assert/strict";
import { test } from "node:test";
import { RequestField } from "../../proto/log-request.ts";
import { ConfChangeType } from "../../raft/conf-change.ts";
import { type Entry, EntryType, NO_DATA } from "../../raft/types.ts";
import { SILENT_SINK } from "../../rpc/testing/silent-sink.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { SeededRandom } from "../../sim/world/random.ts";
import type { KeyConsensus } from "../consensus.ts";
import { OPEN_ACCESS } from "../testing/open-access.ts";
import { Proposer } from "./proposer.ts";

const CALL = 7;
const PUT = Uint8Array.of(0x0a, 1, 0x6b);
/** The key occurs twice, so the proposer encodes this request again. */
const UNUSUAL_PUT = Uint8Array.of(...PUT, ...PUT);

function newRig(memberId = 0xabcd_f001n) {
  const entries: Pick<Entry, "type" | "data">[] = [];
  const add = (data: Uint8Array): boolean => entries.push({ type: EntryType.normal, data }) > 0;
  const consensus: Partial<KeyConsensus> = {
    propose: (data) => (add(data) ? null : "too many requests"),
    proposeAsLeader: add,
    withdraw: (matches) => entries.map((entry) => proposer.idOf(entry)).filter(matches),
    hasLeader: () => cluster.hasLeader,
    status: () => ({ leader: memberId, term: 2, lastIndex: 0, commitIndex: 0, appliedIndex: 0 }),
  };
  const call = { isLive: true, error: "" };
  const cluster = { hasLeader: true };
  const clock = new VirtualClock();
  const proposer: Proposer = new Proposer({
    clock,
    random: new SeededRandom(1),
    consensus: consensus as KeyConsensus,
    memberId,
    maxTxnOps: 128,
    maxRequestBytes: 1000,
    waitingBytesMax: 1000,
    electionTimeoutMs: 1000,
    sink: { ...SILENT_SINK, finish: (_callId, _code, message) => void (call.error = message) },
    access: OPEN_ACCESS,
    proposeChange: (change) => void entries.push(change),
    timeoutReason: () => "timeout",
    sendBack: () => void (call.error = "sent back"),
    isLive: () => call.isLive,
    onGivenUp: () => {},
  });
  return { proposer, entries, call, cluster, clock };
}

const done = (): void => {};
const put = (bytes: Uint8Array) => (proposer: Proposer) =>
  proposer.propose(RequestField.put, bytes, { start: 0, end: bytes.length }, CALL);
const user = { username: "u".repeat(200), authRevision: 3 };
const change = { type: ConfChangeType.removeNode, nodeId: 2n, context: NO_DATA };

const WAYS: readonly [
  string,
  "always" | "while its call lives" | "never",
  (proposer: Proposer) => void,
][] = [
  ["a client's request", "while its call lives", put(PUT)],
  ["a request that is encoded again", "while its call lives", put(UNUSUAL_PUT)],
  [
    "a handler's entry",
    "while its call lives",
    (proposer) => proposer.proposeFor({ callId: CALL, user }, RequestField.put, PUT, done),
  ],
  [
    "a member's entry",
    "always",
    (proposer) => proposer.proposeInternal(RequestField.alarm, NO_DATA, done),
  ],
  [
    "a leader's decision",
    "never",
    (proposer) => proposer.proposeAsLeader(RequestField.leaseRevoke, NO_DATA, done),
  ],
  ["a change of members", "never", (proposer) => proposer.proposeChange(change, done)],
];

for (const [what, when, propose] of WAYS) {
  test(`${what} is recognized in the log, and is repeated: ${when}`, () => {
    const { proposer, entries, call } = newRig();
    propose(proposer);
    const id = proposer.idOf(entries[0]!);
    assert.equal(proposer.proposedMs(id), 0, "the id is the request's");
    assert.equal(newRig(2n).proposer.idOf(entries[0]!), 0, "another member's entry has no id");
    assert.equal(proposer.mayRepeat(id), when !== "never");
    call.isLive = false;
    assert.equal(proposer.mayRepeat(id), when === "always");
    assert.equal(proposer.isAbandoned(id), when === "while its call lives");
    proposer.lost(id);
    assert.equal(proposer.proposedMs(id), Number.POSITIVE_INFINITY);
    assert.equal(proposer.mayRepeat(id), false);
  });
}

test("a request that is lost for good gets etcd's error", () => {
  const { proposer, entries, call } = newRig();
  put(PUT)(proposer);
  proposer.lost(proposer.idOf(entries[0]!));
  assert.equal(
    call.error,
    "etcdserver: request timed out, possibly due to previous leader failure",
  );
});

test("an empty or malformed entry has no id", () => {
  for (const data of [NO_DATA, Uint8Array.of(0xa2, 0x06, 9), Uint8Array.of(0xff)]) {
    assert.equal(newRig().proposer.idOf({ type: EntryType.normal, data }), 0);
  }
});

for (const [isQueued, hadLeader, expected] of [
  [true, false, "sent back"],
  [false, false, "etcdserver: request timed out"],
  [true, true, "etcdserver: request timed out"],
] as const) {
  test(`a time-out with isQueued=${isQueued} and hadLeader=${hadLeader}: ${expected}`, () => {
    const { proposer, entries, call, cluster, clock } = newRig();
    put(PUT)(proposer);
    if (!isQueued) entries.length = 0;
    cluster.hasLeader = hadLeader;
    clock.runFor(7000);
    proposer.expire();
    assert.equal(call.error, "");
    clock.runFor(1);
    proposer.expire();
    assert.equal(call.error, expected);
  });
}

test("a write that is sent to a new leader just before its time-out gets five more seconds", () => {
  const { proposer, entries, call, cluster, clock } = newRig();
  put(PUT)(proposer);
  cluster.hasLeader = false;
  clock.runFor(6900);
  proposer.expire();
  cluster.hasLeader = true;
  entries.length = 0;
  clock.runFor(4900);
  proposer.expire();
  assert.equal(call.error, "");
  clock.runFor(100);
  proposer.expire();
  assert.equal(call.error, "etcdserver: request timed out");
});
