import assert from "node:assert/strict";
import { test } from "node:test";
import type { Logger } from "../../../src/platform/logger.ts";
import { logWaits } from "../../../src/member/wait-log.ts";
import {
  createRangeRequest,
  encodeRangeRequestToBytes,
} from "../../../src/proto/gen/etcdserverpb.ts";
import { ClusterWorld } from "./world.ts";

/** Each state is reached from a world whose first member has just started alone. */
const STATES: Record<string, [enter: (world: ClusterWorld) => void, said: RegExp | null]> = {
  "the peers never start": [() => {}, /quorum.*"needed":2,"reached":1.*m1 at http:.*Start the/u],
  "the peers are of another cluster": [
    (world) => {
      for (const each of world.machines.slice(1))
        world.boot(each, {}, { initialClusterToken: "b" });
    },
    /quorum.*cluster ID mismatch/u,
  ],
  "the peers die": [
    (world) => {
      for (const each of startOthers(world)) world.kill(each, "kill");
    },
    /quorum.*"reached":1/u,
  ],
  "all members start": [startOthers, null],
};

function startOthers(world: ClusterWorld) {
  const others = world.machines.slice(1);
  for (const each of others) world.boot(each);
  world.clock.runFor(5000);
  return others;
}

for (const preVote of [true, false]) {
  for (const [name, [enter, said]] of Object.entries(STATES)) {
    test(`a wait is logged once, and then the log is quiet: ${name}, pre-vote ${preVote}`, () => {
      const lines: string[] = [];
      const logger: Logger = {
        enabled: () => true,
        log: (level, message, fields) => {
          if (level !== "debug")
            lines.push(message.startsWith("waiting") ? message + JSON.stringify(fields) : message);
        },
        with: () => logger,
      };
      const world = new ClusterWorld(1, 3, { logger, config: { preVote } });
      const first = world.machines[0]!;
      world.boot(first);
      const { host, transport, dispatcher } = first.run!;
      logWaits(
        { clock: world.clock, logger },
        { config: { clusterLayout: "", ...world.configOf(first) }, host, transport, dispatcher },
      );
      enter(world);
      world.clock.runFor(25_000);
      const waits = lines.splice(0).filter((line) => line.startsWith("waiting"));
      assert.equal(waits.length, said === null ? 0 : 1, waits.join("\n"));
      if (said !== null) assert.match(waits[0]!, said);
      world.clock.runFor(35_000);
      assert.deepEqual(lines, []);
    });
  }
}

test("a member reports its start in the step in which it begins to serve", () => {
  const world = new ClusterWorld(1, 1);
  const machine = world.machines[0]!;
  let isReported = false;
  world.boot(machine, { onServing: () => void (isReported = true) });
  assert.ok(world.clock.runUntil(() => machine.run!.host.isServing, 10_000));
  assert.ok(isReported, "a tick could log SERVING before the member is ready");
});

test("across a distance, a read takes one round trip at the leader and two at a follower", () => {
  const world = new ClusterWorld(3, 3);
  world.network.latencyMs = { min: 30, max: 30 };
  world.start();
  const leader = world.newLeader();
  assert.ok(world.put(leader, "k", "v").ok);
  const request = encodeRangeRequestToBytes({ ...createRangeRequest(), key: Buffer.from("k") });
  /** The slowest of the last 50 of 100 reads, which begin 11 ms apart, in round trips. */
  const slowestAt = ({ member }: typeof leader): number => {
    const waitsMs: number[] = [];
    for (let count = 0; count < 100; count += 1) {
      const beganMs = world.clock.monotonicMs();
      member!.call("Range", request, () => waitsMs.push(world.clock.monotonicMs() - beganMs));
      world.clock.runFor(11);
    }
    assert.ok(world.clock.runUntil(() => waitsMs.length === 100, 1000));
    return Math.max(...waitsMs.slice(50)) / 60;
  };
  assert.ok(slowestAt(leader) <= 1.2);
  assert.ok(slowestAt(world.machines.find((each) => each !== leader)!) <= 2.3);
});
