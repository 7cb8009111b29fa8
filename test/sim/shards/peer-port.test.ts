import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../../src/base/testing/fast-check.ts";
import * as pb from "../../../src/proto/gen/shardpb.ts";
import { messageOf } from "../../../src/proto/testing/arbitrary.ts";
import { loadCodecs, parseSchema } from "../../../src/proto/testing/model.ts";
import { DAMAGE, damaged } from "../../../src/proto/testing/mutate.ts";
import { ProtoError } from "../../../src/proto/wire.ts";
import type { Machine } from "../cluster/world.ts";
import { shardedWorld, shardingOf } from "./world.ts";

const SEED = Number(process.env["SEED"] ?? 1);
const RUNS = Number(process.env["RUNS"] ?? 25);
const CODECS = loadCodecs(parseSchema());

/** Random messages of a type, and as many damaged ones. */
async function samples(name: string): Promise<Uint8Array[]> {
  const codec = CODECS.find(({ model }) => model.fullName === `shardpb.${name}`)!;
  const pairs = await fc.sample(fc.tuple(messageOf(codec.model), DAMAGE), {
    seed: SEED,
    numRuns: RUNS,
  });
  return pairs.flatMap(([message, damage]) => {
    const bytes = codec.encodeToBytes(message);
    return [bytes, damaged(bytes, damage)];
  });
}

/** A Message with a request for shard 0, whose field `number` has these bytes. */
function requestWith(number: number, bytes: Uint8Array): Uint8Array {
  const faultTarget = (at: number, value: Uint8Array): Uint8Array => {
    const varint = (n: number): number[] => (n < 128 ? [n] : [(n & 127) | 128, ...varint(n >>> 7)]);
    return Buffer.concat([
      Uint8Array.from([...varint(at * 8 + 2), ...varint(value.length)]),
      value,
    ]);
  };
  return faultTarget(2, faultTarget(number, bytes));
}

/** Whether `bytes` are a valid request to freeze a shard, which then takes no writes by design. */
function isFreeze(bytes: Uint8Array): boolean {
  try {
    const { body } = pb.decodeMessage(bytes, 0, bytes.length);
    return body?.case === "request" && body.value.kind?.case === "freeze";
  } catch (error) {
    if (error instanceof ProtoError) return false;
    throw error;
  }
}

test(`no request, answer or command of a peer stops a member (SEED=${SEED})`, async () => {
  const world = shardedWorld(SEED, { members: 2, config: { shards: 1 } });
  world.start();
  assert.ok(world.put(world.newLeader(), "k", "v").ok);
  const raftOf = ({ member }: Machine) => shardingOf(member!.host).node.raft;
  const [leader, peer] = world.machines
    .map(raftOf)
    .toSorted((a) => (a.status(0)!.leader === a.id ? -1 : 1));
  const send = (message: Uint8Array): void => {
    peer!.send(leader!.id, message);
    world.clock.runFor(2);
  };
  for (const message of await samples("Message")) if (!isFreeze(message)) send(message);
  const kinds = {
    WriteBatch: 3,
    Read: 4,
    Scan: 5,
    Import: 7,
    Gets: 8,
    History: 20,
    Hold: 21,
    Poll: 30,
    Flush: 31,
  };
  for (const [name, number] of Object.entries(kinds)) {
    for (const bytes of await samples(name)) send(requestWith(number, bytes));
  }
  // A freeze is valid, and would only hold the shard up.
  const [freeze] = pb.encodeCommandToBytes({ command: { case: "freeze", value: { fence: 0 } } });
  for (const command of (await samples("Command")).filter((bytes) => bytes[0] !== freeze)) {
    peer!.propose(0, command, () => {});
    world.clock.runFor(2);
  }
  world.clock.runFor(3000);
  assert.ok(world.put(world.machines[0]!, "k", "w").ok);
  assert.equal(world.get(world.machines[1]!, "k"), "w");
  assert.deepEqual(world.fatal, []);
});
