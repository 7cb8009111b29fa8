import assert from "node:assert/strict";
import { test } from "node:test";
import {
  createWatchCreateRequest,
  encodeLeaseKeepAliveRequestToBytes,
  encodeWatchRequestToBytes,
} from "../../src/proto/gen/etcdserverpb.ts";
import { VirtualClock } from "../../src/sim/world/clock.ts";
import { VirtualDisk } from "../../src/sim/world/disk.ts";
import { type Outcome, SimMember } from "./sim-member.ts";

/** Calls with several requests. `CALLS` are those that wait or receive several answers. */
const STREAMS = ["Watch/Watch", "Lease/LeaseKeepAlive"] as const;
/** The first message on each of these calls, which is answered. */
const FIRST_MESSAGES = {
  "Watch/Watch": encodeWatchRequestToBytes({
    requestUnion: {
      case: "createRequest",
      value: { ...createWatchCreateRequest(), key: Uint8Array.of(1) },
    },
  }),
  "Lease/LeaseKeepAlive": encodeLeaseKeepAliveRequestToBytes({ id: 1n }),
};
const CALLS = [
  "grpc.health.v1.Health/Watch",
  "v3electionpb.Election/Campaign",
  "v3electionpb.Election/Leader",
  "v3electionpb.Election/Observe",
  "v3lockpb.Lock/Lock",
];
const EMPTY = new Uint8Array(0);

const STOPPED = { ok: false, code: 14, text: "etcdserver: server stopped" } as const;

function running(): { readonly clock: VirtualClock; readonly member: SimMember } {
  const clock = new VirtualClock();
  const member = new SimMember({ clock, disk: new VirtualDisk({ clock, seed: 1 }), seed: 1 });
  assert.ok(clock.runUntil(() => member.replica.isReady, 30_000));
  return { clock, member };
}

test("watches and renewals that are open end when the member is about to stop", () => {
  const { clock, member } = running();
  const ends: (readonly [string, Outcome])[] = [];
  let messages = 0;
  for (const name of STREAMS) {
    const callId = member.open(
      name,
      () => (messages += 1),
      (end) => ends.push([name, end]),
    );
    member.send(callId, FIRST_MESSAGES[name]);
  }
  assert.ok(
    clock.runUntil(() => messages === STREAMS.length, 5000),
    "each was answered",
  );
  assert.deepEqual(ends, []);
  member.replica.service.endStreams();
  assert.ok(
    clock.runUntil(() => ends.length === STREAMS.length, 5000),
    "each has ended",
  );
  assert.deepEqual(
    ends,
    STREAMS.map((name) => [name, STOPPED]),
  );
});

test("no call that may last for ever begins when the member is about to stop", () => {
  const { clock, member } = running();
  member.replica.service.endStreams();
  const ends: (readonly [string, Outcome])[] = [];
  for (const name of STREAMS) {
    member.open(
      name,
      () => {},
      (end) => ends.push([name, end]),
    );
  }
  for (const name of CALLS) member.call(name, EMPTY, (end) => ends.push([name, end]));
  assert.deepEqual(
    ends,
    [...STREAMS, ...CALLS].map((name) => [name, STOPPED]),
  );
  // Calls that end by themselves are still answered.
  let outcome: Outcome | null = null;
  member.call("Lease/LeaseLeases", EMPTY, (end) => (outcome = end));
  assert.ok(clock.runUntil(() => outcome !== null, 5000));
  assert.ok(outcome!.ok);
});

test("a second close of a member also completes when the member is closed", () => {
  const { clock, member } = running();
  const closed: string[] = [];
  member.replica.close(() => closed.push("first"));
  member.replica.close(() => closed.push("second"));
  assert.equal(closed.length, 0);
  assert.ok(clock.runUntil(() => closed.length === 2, 5000));
  member.replica.close(() => closed.push("late"));
  assert.deepEqual(closed, ["first", "second", "late"]);
});
