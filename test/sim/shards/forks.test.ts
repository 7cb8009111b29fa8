import assert from "node:assert/strict";
import { test } from "node:test";
import { sendRequest } from "../../../src/consensus/transport/http-client.ts";
import type { StartError } from "../../../src/replica/start-error.ts";
import { type Machine, peerUrl } from "../cluster/world.ts";
import { shardedWorld, shardingOf } from "./world.ts";

const OWN_KEYS = ["only1", "only2", "only3"];
const FORK_KEYS = Array.from({ length: 8 }, (_, at) => `fork${at}`);

/** Three stopped members. Only `a` has OWN_KEYS: the others have earlier copies of their disks. */
function rolledBack() {
  const config = { shards: 2, initialElectionTickAdvance: false };
  const world = shardedWorld(1, { members: 3, config });
  const [a, b, c] = world.machines as [Machine, Machine, Machine];
  const write = (keys: readonly string[]): void => {
    world.newLeader();
    for (const key of keys) assert.ok(world.put(b, key, "").ok);
    world.clock.runFor(500);
  };
  const stop = (): void => world.machines.forEach((machine) => world.kill(machine, "kill"));
  world.start();
  write(["common"]);
  const copies = [b, c].map(({ disk }) => disk.fork("kill", { clock: world.clock, seed: 1 }));
  write(OWN_KEYS);
  stop();
  const right = [b.disk, c.disk] as const;
  b.disk = copies[0]!;
  c.disk = copies[1]!;
  const keysAt = (machine: Machine): string[] =>
    [...OWN_KEYS, ...FORK_KEYS].filter((key) => world.get(machine, key, true) !== undefined);
  return { world, a, b, c, right, write, stop, keysAt };
}

for (const when of ["after", "before"]) {
  test(`shards take no entries of another history, on streams opened ${when} the fork`, () => {
    const { world, a, b, c, right, write, stop, keysAt } = rolledBack();
    world.start([b, c]);
    if (when === "before") {
      world.start([a]);
      // The members connect, but elect no leader yet.
      world.clock.runFor(500);
      world.stall(a);
      // A write for a shard without a leader may go to the stalled member, and then fails.
      const { raft } = shardingOf(b.member!.host).node;
      const areLed = () => raft.groups().every((shard) => raft.status(shard)!.leader !== null);
      assert.ok(world.clock.runUntil(areLed, 10_000));
    }
    write(FORK_KEYS);
    if (when === "before") world.resume(a);
    else world.start([a]);
    const { raft } = shardingOf(a.member!.host).node;
    const hasLeader = () => raft.groups().some((shard) => raft.status(shard)!.leader !== null);
    assert.ok(!world.clock.runUntil(hasLeader, 4000), "a shard follows the other side");
    assert.deepEqual(keysAt(a), OWN_KEYS);
    assert.deepEqual(keysAt(b), FORK_KEYS);
    assert.deepEqual(world.fatal, []);
    const [refusal] = a.member!.replica.forks.refusals();
    assert.ok(refusal!.explainsNoLeader);
    assert.match(refusal!.message, /skeinutl shard export/u);
    assert.doesNotMatch(refusal!.message, /--force-new-cluster/u);

    stop();
    [b.disk, c.disk] = right;
    world.start();
    write(["after1", "after2", "after3", "after4"]);
    assert.deepEqual(keysAt(a), OWN_KEYS);
    assert.equal(world.get(a, "after4"), "");
    assert.deepEqual(world.fatal, []);
  });
}

test("the peer port refuses another history on every route that moves data", () => {
  const { world, a, b, c, write } = rolledBack();
  world.start([b, c]);
  write(["fork"]);
  world.start([a]);
  const fields = a.member!.replica.forks.historyFields();
  const platform = { clock: world.clock, network: world.network.host("stranger") };
  for (const path of [
    "/leases",
    "/leases/internal",
    "/members/promote/1",
    "/skein/snapshot",
    "/skein/shards",
  ]) {
    let text: string | undefined;
    const request = {
      url: peerUrl(b.name),
      method: "POST",
      path,
      fields,
      timeoutMs: 1000,
    } as const;
    sendRequest(platform, request, (answer) => (text = new TextDecoder().decode(answer?.body)));
    world.clock.runUntil(() => text !== undefined, 2000);
    assert.equal(text, "history mismatch\n", path);
  }
});

test("a wiped majority stops with a remedy for members", () => {
  const { world, b, c } = rolledBack();
  for (const machine of [b, c]) world.loseDisk(machine);
  world.start();
  assert.ok(world.clock.runUntil(() => world.fatal.length > 0, 5000));
  const { message, remedy } = world.fatal[0] as StartError;
  assert.match(`${message}. ${remedy}`, /^this member.*--data-dir.*--rejoin.*shard export/u);
});
