/**
 * The rule: whichever messages were lost, and for however long, a cluster recovers while the load
 * goes on. The streams stay open here, so no reconnection helps it.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MessageType } from "../../../src/raft/message.ts";
import { field } from "../../compat/errors/proto-writer.ts";
import { ClusterWorld, putBytes } from "./world.ts";

/** The messages of a cluster that has a leader. */
const STEADY_TYPES = [
  "prop",
  "app",
  "appResp",
  "heartbeat",
  "heartbeatResp",
  "readIndex",
  "readIndexResp",
] as const;
/** Shorter than, about as long as, and longer than the time-out of a request. */
const LOSS_MS = [2000, 7000, 16_000];
const RECOVERY_MS = 4000;
const STEP_MS = 200;

/** Sends puts and gets to every member for `ms`. Returns the calls that have not succeeded yet. */
function load(world: ClusterWorld, ms: number): ReadonlySet<string> {
  const open = new Set<string>();
  const requests = Object.entries({ Put: putBytes("k", "v"), Range: field(1, "k") });
  for (let atMs = 0; atMs < ms; atMs += STEP_MS) {
    for (const { name, member } of world.machines) {
      for (const [method, request] of requests) {
        const call = `${method} at ${name} after ${atMs} ms`;
        open.add(call);
        member!.call(method, request, ({ ok }) => {
          if (ok) open.delete(call);
        });
      }
    }
    world.clock.runFor(STEP_MS);
  }
  return open;
}

for (const name of STEADY_TYPES) {
  test(`all members recover under steady load after a loss of each ${name} message`, () => {
    const world = new ClusterWorld(1, 3);
    world.start();
    world.newLeader();
    let isLosing = false;
    let lost = 0;
    for (const { member } of world.machines) {
      const { transport } = member!;
      const send = transport.send.bind(transport);
      transport.send = (messages) => {
        const kept = messages.filter(({ type }) => !isLosing || type !== MessageType[name]);
        lost += messages.length - kept.length;
        send(kept);
      };
    }
    for (const lossMs of LOSS_MS) {
      isLosing = true;
      load(world, lossMs);
      isLosing = false;
      load(world, RECOVERY_MS);
      assert.deepEqual([...load(world, 1000)], [], `after a loss of ${lossMs} ms`);
    }
    assert.ok(lost > 0);
    assert.deepEqual(world.fatal, []);
  });
}
