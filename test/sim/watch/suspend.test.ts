/** Watch streams across a detach and attach of the service, as during a Raft snapshot install. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  createPutRequest,
  encodeCompactionRequestToBytes,
  encodePutRequestToBytes,
} from "../../../src/proto/gen/etcdserverpb.ts";
import { RequestField } from "../../../src/proto/log-request.ts";
import type { CallId } from "../../../src/rpc/rpc.ts";
import { SeededRandom } from "../../../src/sim/world/random.ts";
import { WatchWorld } from "./world.ts";

const SEED = Number(process.env["SEED"] ?? 1);
const ALL = { rangeEnd: Uint8Array.of(0) };

function whileDetached({ member }: WatchWorld, act: () => void): void {
  member.dispatcher.detach();
  act();
  member.dispatcher.attach(member.replica.service);
}

/** Writes without a call, like the other members whose writes a Raft snapshot contains. */
function write(world: WatchWorld, field: RequestField, request: Uint8Array): void {
  let isApplied = false;
  world.member.replica.service.proposer.proposeInternal(field, request, () => (isApplied = true));
  assert.ok(world.clock.runUntil(() => isApplied, 5000));
}

function put(world: WatchWorld, valueBytes: number): void {
  const request = { ...createPutRequest(), key: Buffer.from("k"), value: Buffer.alloc(valueBytes) };
  write(world, RequestField.put, encodePutRequestToBytes(request));
}

function putAndCompact(world: WatchWorld): void {
  put(world, 1);
  put(world, 1);
  const request = encodeCompactionRequestToBytes({ revision: world.revision, physical: false });
  write(world, RequestField.compaction, request);
  world.clock.runFor(1000);
}

function revisionsOf(world: WatchWorld, callId: CallId, id: number): number[] {
  const own = world.responses(callId).filter(({ watchId }) => watchId === BigInt(id));
  return own.flatMap(({ events }) => events.map(({ kv }) => kv!.modRevision));
}

for (const { watchers, sizes } of [
  { watchers: 3, sizes: [1, 1, 20_000, 150_000] },
  { watchers: 300, sizes: [1] },
]) {
  test(`${watchers} watchers get each event once across suspensions (seed ${SEED})`, () => {
    const world = new WatchWorld({ seed: SEED, msPerRead: 1 });
    const random = new SeededRandom(SEED);
    const below = (end: number): number => random.uint32() % end;
    const callId = world.open();
    for (let id = 1; id < watchers; id++) world.watch(callId, "k");
    const act = (): void => {
      if (below(2) === 0) put(world, sizes[below(sizes.length)]!);
      for (let steps = below(12); steps > 0; steps--) world.clock.step();
      if (below(2) === 0) world.sink.take(callId, below(200_000));
    };
    for (let round = 0; round < 40; round++) {
      act();
      act();
      whileDetached(world, act);
    }
    whileDetached(world, () => world.watch(callId, "k", { startRevision: 2 }));
    world.drain(callId);
    const expected = Array.from({ length: world.revision - 1 }, (_, i) => i + 2);
    for (const id of [0, 1, watchers - 2, watchers - 1])
      assert.deepEqual(revisionsOf(world, callId, id), expected);
    assert.equal(world.responses(callId).filter(({ created }) => created).length, watchers);
    assert.equal(world.reader(callId).isInputHeld, false);
    world.member.dispatcher.cancel(callId);
    world.clock.runFor(100);
    assert.equal(world.member.replica.service.watch.memory.usedBytes, 0);
  });
}

test("a quiet watcher survives a compaction of revisions that it has already passed", () => {
  const world = new WatchWorld({ seed: SEED });
  const callId = world.open();
  world.watch(callId, "quiet");
  putAndCompact(world);
  whileDetached(world, () => {});
  world.put("quiet", "v");
  world.drain(callId);
  assert.deepEqual(revisionsOf(world, callId, 0), [world.revision]);
});

/** Returns a stream that has read 100 kB of one revision with 50 events of `valueBytes` each. */
function midFragment(world: WatchWorld, valueBytes: number): CallId {
  const callId = world.open();
  for (let i = 0; i < 50; i++) world.put(`k${i}`, new Uint8Array(valueBytes));
  world.watch(callId, "k", { ...ALL, prevKv: true, fragment: true });
  world.delete("k", "l");
  world.clock.runFor(100);
  world.sink.take(callId, 100_000);
  return callId;
}

test("a fragmented revision is completed before the compaction error, which is sent once", () => {
  const world = new WatchWorld({ seed: SEED });
  const callId = midFragment(world, 100_000);
  whileDetached(world, () => putAndCompact(world));
  world.drain(callId);
  whileDetached(world, () => {});
  world.drain(callId);
  const responses = world.responses(callId).slice(1);
  const seen = responses.map(
    (one) => `${one.events.length} ${one.fragment} ${one.compactRevision}`,
  );
  assert.deepEqual(seen, ["20 true 0", "20 true 0", "10 false 0", `0 false ${world.revision}`]);
  assert.equal(world.reader(callId).end, null);
});

test("a stream whose remaining fragments exceed the memory budget gets a retriable error", () => {
  const world = new WatchWorld({ seed: SEED, config: { memoryLimitBytes: 128 * 1024 * 1024 } });
  const callId = midFragment(world, 100_000);
  whileDetached(world, () => {});
  world.drain(callId);
  assert.equal(world.reader(callId).end, "etcdserver: request timed out");
});
