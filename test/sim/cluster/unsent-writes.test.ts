// What a status and a cancellation mean for a write (docs/design/failover.md#safe-retries), in each
// kind of key space.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { VirtualClock } from "../../../src/sim/world/clock.ts";
import type { VirtualSwitch } from "../../../src/sim/world/network.ts";
import { field, message } from "../../compat/errors/proto-writer.ts";
import { started } from "../federation/setup.ts";
import { isRepeated } from "../go-client.ts";
import { shardedWorld } from "../shards/world.ts";
import type { Outcome, SimMember } from "../sim-member.ts";
import { ClusterWorld, putBytes } from "./world.ts";

interface Place {
  readonly name: string;
  readonly member: SimMember | null;
}

interface Rig {
  readonly clock: VirtualClock;
  readonly network: VirtualSwitch;
  /** The member that is called. It does not lead. */
  readonly called: Place;
  readonly others: readonly Place[];
}

const leads = ({ member }: Place): boolean => member!.replica.group.isLeader;

function rigOf(world: ClusterWorld): Rig {
  world.start();
  world.clock.runFor(6000);
  const { clock, network, machines } = world;
  const called = machines.find((machine) => !leads(machine))!;
  return { clock, network, called, others: machines.filter((machine) => machine !== called) };
}

const config = { strictReconfigCheck: false };
const RIGS: Readonly<Record<string, () => Rig>> = {
  "a follower": () => rigOf(new ClusterWorld(1, 3, { config })),
  "a member with shards": () =>
    rigOf(shardedWorld(1, { members: 3, config: { ...config, shards: 4 } })),
  "a member of a standby": () => {
    const { world, east, west } = started({ size: 3, config });
    const called = west.hosts.find((host) => !leads(host))!;
    const others = [...west.hosts, ...east.hosts].filter((host) => host !== called);
    return { clock: world.clock, network: world.network, called, others };
  },
};

function cut({ network, called }: Rig, from: readonly Place[]): void {
  for (const { name } of from) {
    network.block(name, called.name);
    network.block(called.name, name);
  }
}

function call({ clock, called }: Rig, method: string, request: Uint8Array): Outcome {
  const outcomes: Outcome[] = [];
  called.member!.call(method, request, (outcome) => outcomes.push(outcome));
  assert.ok(
    clock.runUntil(() => outcomes.length > 0, 10_000),
    method,
  );
  return outcomes[0]!;
}

/** Everything that a request of `WRITES` changes. */
function stateOf({ member }: Place): object {
  const { store, lessor, authStore, alarms, membership } = member!.replica;
  return {
    revision: store.currentRevision,
    compactRevision: store.compactRevision,
    leases: [1n, 2n, 3n].map((id) => lessor.find(id)),
    authRevision: authStore.revision,
    alarms: alarms.list(0).length,
    members: membership.list().length,
    features: [...membership.features],
  };
}

const putOp = (key: string): [number, Uint8Array] => [2, field(2, putBytes(key, "v"))];
const LEADER_KEY = message([1, "l"], [2, "l/1"], [3, 2n], [4, 1n]);

/** One request for each way into a log. Lease 1 has won the election `l`, and lease 2 exists. */
const WRITES: readonly (readonly [string, Uint8Array])[] = [
  ...Array.from("abcdefgh", (key) => ["Put", putBytes(key, "old")] as const),
  ["Txn", message(...Array.from("abcdefgh", putOp))],
  ["DeleteRange", message([1, "a"], [2, "z"])],
  ["Compact", field(1, 2n)],
  ["Lease/LeaseGrant", message([1, 600n], [2, 3n])],
  ["Lease/LeaseRevoke", field(1, 2n)],
  ["Auth/RoleAdd", field(1, "role")],
  ["Auth/UserAdd", message([1, "ann"], [2, "secret"])],
  ["Cluster/MemberAdd", message([1, "http://new:2380"], [2, true])],
  ["skeinpb.Settings/FeatureEnable", field(1, "member-demotion")],
  ["v3lockpb.Lock/Lock", message([1, "other"], [2, 1n])],
  ["v3electionpb.Election/Campaign", message([1, "l"], [2, 1n], [3, "new value"])],
  ["v3electionpb.Election/Proclaim", message([1, LEADER_KEY], [2, "v"])],
  ["v3electionpb.Election/Resign", field(1, LEADER_KEY)],
  ["v3lockpb.Lock/Unlock", field(1, "l/1")],
  ["Maintenance/Alarm", message([1, 1n], [2, 7n], [3, 1n])],
];

for (const [where, newRig] of Object.entries(RIGS)) {
  test(`${where} that is cut off drops each kind of write when its call is cancelled`, () => {
    const rig = newRig();
    const { clock, network, called, others } = rig;
    for (const id of [1n, 2n])
      assert.ok(call(rig, "Lease/LeaseGrant", message([1, 600n], [2, id])).ok);
    assert.ok(call(rig, "v3electionpb.Election/Campaign", message([1, "l"], [2, 1n])).ok);
    cut(rig, others);
    clock.runFor(15_000);
    const before = stateOf(others[0]!);
    const calls = WRITES.map(([method, request]) => called.member!.call(method, request, () => {}));
    clock.runFor(300);
    for (const callId of calls) called.member!.cancel(callId);
    network.heal();
    clock.runFor(8000);
    assert.deepEqual(stateOf(others[0]!), before);
    assert.ok(call(rig, "Put", putBytes("a", "new")).ok);
  });

  // etcd's Go client repeats a write after some statuses, so a forwarded put that gets one is
  // applied twice.
  test(`${where} that loses its peers asks for a repetition only of puts without effect`, () => {
    const rig = newRig();
    const { clock, network, called } = rig;
    const peers = rig.others.slice(0, 2);
    for (const { name } of peers) network.block(name, called.name);
    clock.startTimer(2500, () => cut(rig, peers));
    const repeated: string[] = [];
    for (let at = 0; at < 100; at += 1) {
      called.member!.call("Put", putBytes(`key-${at}`, "v"), (outcome) => {
        if (isRepeated("Put", outcome)) repeated.push(`key-${at}`);
      });
      clock.runFor(30);
    }
    clock.runFor(7200);
    network.heal();
    clock.runFor(8000);
    for (const key of repeated) {
      const outcome = call(rig, "Range", field(1, key));
      assert.ok(outcome.ok && !Buffer.from(outcome.message).includes(key), `${key} was applied`);
    }
    if (where !== "a member with shards") assert.ok(repeated.length >= 60, "unsent puts");
  });
}
