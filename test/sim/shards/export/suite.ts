// Exports from clusters that crash under load, against what their shards have executed.

import assert from "node:assert/strict";
import type { LongOptions, LongResult } from "../../../../scripts/test/long.ts";
import { Prng } from "../../../../src/base/prng.ts";
import { decodeKeyValue } from "../../../../src/proto/gen/mvccpb.ts";
import { Routing } from "../../../../src/shards/protocol/routing.ts";
import { Calls } from "../../cluster/simulation/calls.ts";
import { HistoryChecker } from "../../cluster/simulation/history-checker.ts";
import { Clients } from "../../cluster/simulation/clients.ts";
import { text } from "../../cluster/simulation/keys.ts";
import { LeaseChecker } from "../../cluster/simulation/lease-checker.ts";
import type { ClusterWorld } from "../../cluster/world.ts";
import { Tally } from "../../seeds/tally.ts";
import { Bank } from "../bank.ts";
import { Executions } from "../executions.ts";
import { LeaseRaces } from "../lease-races.ts";
import { shardedWorld, shardingOf } from "../world.ts";
import { crashed, exportFrom, type Files, type Snapshot } from "./rig.ts";

const SHARDS = 5;
/** Without faults, every replica's log has a write this long after its acknowledgement. */
const REPLICATION_MS = 20;

/** The snapshot must be the history up to its revision, and have the leases of its keys. */
function assertCut({ history }: Executions, snapshot: Snapshot, said: string): void {
  const { currentRevision, compactRevision, changes, leases } = snapshot;
  const all = [...history].flatMap(([revision, list]) => list.map((it) => ({ revision, ...it })));
  const valuesAt = (last: number) => {
    const upTo = all.filter(({ revision }) => revision <= last);
    const newest = new Map(upTo.map((each) => [text(each.key), each]));
    return new Set([...newest.values()].filter(({ kind }) => kind === "put"));
  };
  const kept = valuesAt(compactRevision);
  const wanted = all.filter((each) => {
    return each.revision <= currentRevision && (each.revision >= compactRevision || kept.has(each));
  });
  const shown = (list: typeof changes): string[] =>
    list.map(({ revision, bytes }) => `${revision} ${Buffer.from(bytes).toString("latin1")}`);
  assert.deepEqual(shown(changes), shown(wanted), said);
  for (const { bytes } of valuesAt(currentRevision)) {
    const { lease } = decodeKeyValue(bytes, 0, bytes.length);
    assert.ok(lease === 0n || leases.has(lease), `the lease ${lease} is missing. ${said}`);
  }
}

/** Runs `play` under puts, deletions, compactions, transfers between shards and revocations. */
function underLoad(
  seed: number,
  members: number,
  play: (world: ClusterWorld, checker: HistoryChecker) => void,
) {
  const shardLogTuning = { logBytes: 64 * 1024, segmentBytes: 64 * 1024 };
  const config = { shards: SHARDS, snapshotCount: 200, snapshotCatchupEntries: 50 };
  const world = shardedWorld(seed, { members, config, shardLogTuning });
  const prng = new Prng(seed);
  const checker = new HistoryChecker(new LeaseChecker());
  const { clock } = world;
  const shared = { calls: new Calls(world, prng.fork()), checker, tally: new Tally(), clock };
  const around = () => ({ ...shared, prng: prng.fork() });
  const loads = [new Clients(around()), new Bank(around()), new LeaseRaces(around())];
  const executions = new Executions(checker, Routing.even(SHARDS, SHARDS));
  executions.during(
    () => clock.monotonicMs(),
    () => {
      world.start();
      world.newLeader();
      for (const load of loads) load.start(3);
      play(world, checker);
      for (const load of loads) load.stop();
      clock.runFor(8000);
      executions.publish(world.newLeader().member!.replica.store.currentRevision);
    },
  );
  assert.deepEqual([...checker.problems, ...world.fatal], []);
  return executions;
}

/** The survivors of a crash have what was replicated, and all members what was acknowledged. */
async function killed(seed: number, members: number, survivors: number): Promise<void> {
  const crashes: { files: Files; earlier: number; acknowledged: number }[] = [];
  const executions = underLoad(seed, members, ({ clock, machines }, checker) => {
    while (crashes.length < members) {
      clock.runFor(500);
      const earlier = checker.shown;
      clock.runFor(REPLICATION_MS);
      const { shown } = checker;
      clock.runUntil(() => checker.shown > shown, 5000);
      crashes.push({ files: crashed(machines), earlier, acknowledged: checker.shown });
    }
  });
  for (const [at, { files, earlier, acknowledged }] of crashes.entries()) {
    const names = Array.from({ length: members }, (_, next) => `m${(at + next) % members}`);
    for (const dirs of [names.slice(0, survivors), names]) {
      const { said, snapshot } = await exportFrom(files, dirs);
      assert.ok(snapshot !== null, said);
      assertCut(executions, snapshot, said);
      assert.ok(snapshot.currentRevision >= (dirs === names ? acknowledged : earlier), said);
      assert.equal(said.includes("May be missing"), dirs !== names, said);
    }
  }
}

/** Members that lag, catch up or were cut off give one cut or none. */
async function lagging(seed: number): Promise<void> {
  const crashes: Files[] = [];
  const executions = underLoad(seed, 4, (world) => {
    const { clock, machines, network } = world;
    const prng = new Prng(seed);
    clock.runFor(1000);
    const behind = prng.chance(0.5) ? world.newLeader() : machines[0]!;
    const others = machines.filter((each) => each !== behind).map(({ name }) => name);
    network.partition([behind.name], others);
    for (const ms of [300, 2500, 2500]) {
      clock.runFor(ms);
      crashes.push(crashed(machines));
    }
    network.heal();
    const { ledger } = shardingOf(world.newLeader(behind).member!.host);
    clock.runUntil(() => behind.member!.replica.group.leader !== 0n && ledger.revision > 0, 5000);
    for (let count = 0; count < 3; count += 1) {
      clock.runFor(prng.below(60));
      crashes.push(crashed(machines));
    }
  });
  for (const files of crashes) {
    for (const dirs of ["m0 m1", "m1 m2", "m2 m3", "m3 m0"].map((each) => each.split(" "))) {
      const { said, snapshot } = await exportFrom(files, dirs);
      if (snapshot !== null) assertCut(executions, snapshot, said);
      else assert.match(said, /ends before the history of other shards begins/u);
    }
  }
}

/** Runs each scenario with the seed. A failed assertion ends the run. */
export async function run({ seed }: LongOptions): Promise<LongResult> {
  await killed(seed, 3, 1);
  await killed(seed, 5, 3);
  await lagging(seed);
  return { passed: 3, failed: 0 };
}
