import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../src/base/prng.ts";
import { copyOfSpan, newSpan } from "../../../src/base/span.ts";
import { utf8 } from "../../../src/base/testing/bytes.ts";
import { sized } from "../../../src/base/testing/tier.ts";
import { byteText, rawBytes } from "../../../src/base/text.ts";
import { prefixOf } from "../../../src/kubernetes/keys.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import { Code } from "../../../src/rpc/rpc.ts";
import { CHANGE_OVERHEAD_BYTES } from "../../../src/service/quota/prefix-accounts.ts";
import { readKeyOf } from "../../../src/state/mvcc/key-value.ts";
import { message } from "../../compat/errors/proto-writer.ts";
import { AuthWorld, DENIED } from "../auth/world.ts";
import { errorOf, putRequest } from "../federation/calls.ts";
import { started } from "../federation/setup.ts";
import type { Outcome } from "../sim-member.ts";
import { ClusterWorld, type Machine, putBytes } from "./world.ts";

const QUOTA_BYTES = 16_000_000;
const config = { quotaBackendBytes: QUOTA_BYTES, quotaPrefixPercent: 80 };
const REFUSED = /^skein: prefix quota exceeded: /u;
const WIDGETS = "/registry/example.com/widgets/";

type Call = readonly [method: string, request: Uint8Array];

const putOf = (key: string, valueBytes: number, more: Partial<pb.PutRequest> = {}) => ({
  ...pb.createPutRequest(),
  key: rawBytes(key),
  value: new Uint8Array(valueBytes),
  ...more,
});
const put = (...args: Parameters<typeof putOf>): Call => [
  "Put",
  pb.encodePutRequestToBytes(putOf(...args)),
];
const txn = (...puts: pb.PutRequest[]): Call => {
  const success = puts.map((value): pb.RequestOp => ({ request: { case: "requestPut", value } }));
  return ["Txn", pb.encodeTxnRequestToBytes({ compare: [], success, failure: [] })];
};
const deletion = (prefix: string): Call => {
  const range = { key: rawBytes(prefix), rangeEnd: rawBytes(`${prefix}\xff`), prevKv: false };
  return ["DeleteRange", pb.encodeDeleteRangeRequestToBytes(range)];
};
const compaction = (revision: number): Call => [
  "Compact",
  pb.encodeCompactionRequestToBytes({ revision, physical: true }),
];
const replicaOf = ({ member }: Machine) => member!.replica;
const freePartOf = (machine: Machine): number =>
  1 - replicaOf(machine).storage.backend.sizeInUseBytes / QUOTA_BYTES;

function newWorld(seed: number, size: number): ClusterWorld {
  const world = new ClusterWorld(seed, size, { config: { ...config, snapshotCatchupEntries: 2 } });
  world.start();
  world.newLeader();
  return world;
}

/** The bytes of each prefix, from the changes in the database itself. */
function storedBytes(machine: Machine): Map<string, number> {
  const sums = new Map<string, number>();
  const changes = replicaOf(machine).store.newChangeCursor();
  const key = newSpan();
  const seen = new Set<string>();
  for (changes.seek(0, 0); changes.next();) {
    readKeyOf(changes.value, key);
    const name = byteText(copyOfSpan(key));
    // No prefix is charged for a deletion whose put was compacted.
    if (changes.isTombstone && !seen.has(name)) continue;
    seen.add(name);
    const prefix = prefixOf(name);
    const bytes = changes.value.end - changes.value.start + CHANGE_OVERHEAD_BYTES;
    sums.set(prefix, (sums.get(prefix) ?? 0) + bytes);
  }
  return sums;
}

function accountedBytes(machine: Machine): Map<string, number> {
  const accounts = replicaOf(machine).service.shared.prefixQuota!.accounts.list();
  return new Map(accounts.filter(({ bytes }) => bytes > 0).map(({ name, bytes }) => [name, bytes]));
}

const PREFIXES = [
  "",
  "a/",
  "/\xe4\xbd\xa0\xa0/",
  WIDGETS,
  "/registry/pods/",
  "/kubernetes.io/pods/",
];

/** A request that changes keys in one of all possible ways, or that maintains the database. */
function randomCall(random: Prng, revision: number): Call {
  const key = (): string => `${random.pick(PREFIXES)}k${random.below(12)}`;
  const bytes = (): number => random.pick([0, 100, 3000, 70_000]);
  const lease = BigInt(1 + random.below(3));
  return random.pick<() => Call>([
    () => put(key(), bytes()),
    () => put(key(), bytes()),
    () => put(key(), bytes(), { lease }),
    () => put(key(), 0, { ignoreValue: true }),
    () => txn(putOf(key(), bytes()), putOf(key(), bytes())),
    () => deletion(`${random.pick(PREFIXES)}k1`),
    () => ["Lease/LeaseGrant", message([1, 3n], [2, lease])],
    () => ["Lease/LeaseRevoke", message([1, lease])],
    () =>
      random.chance(0.8)
        ? compaction(revision - random.below(9))
        : ["Maintenance/Defragment", message()],
  ])();
}

test("the accounts equal an exact count, through maintenance, restarts and snapshots", () => {
  let snapshots = 0;
  for (let seed = 1; seed <= sized({ quick: 1, full: 4 }); seed++) {
    const random = new Prng(seed);
    const world = newWorld(seed, 3);
    for (let round = 0; round < 12; round++) {
      const absent = random.chance(0.5) ? random.pick(world.machines) : null;
      if (absent !== null) world.kill(absent, random.pick(["kill", "power"]));
      for (let at = 0; at < 40; at++) {
        if (at === 25 && absent !== null) world.start([absent]);
        const machine = random.pick(
          world.machines.filter((each) => each.member && each !== absent),
        );
        const call = randomCall(random, replicaOf(machine).store.currentRevision);
        machine.member!.call(...call, () => {});
        world.clock.runFor(random.pick([0, 1, 20, 300]));
      }
      world.clock.runFor(8000);
      for (const machine of world.machines) {
        const place = `seed ${seed}, round ${round}, ${machine.name}`;
        assert.deepEqual(accountedBytes(machine), storedBytes(machine), place);
      }
    }
    assert.deepEqual(world.fatal, []);
    snapshots += world.replaced;
  }
  assert.ok(snapshots > 0, "a member has installed a Raft snapshot");
});

/**
 * Keeps `clients` calls in flight at each member, until each client has been refused, while another
 * client writes a small resource. Returns the outcomes of the flood, by the number of the call.
 */
function flood(world: ClusterWorld, clients: number, callOf: (at: number) => Call): Outcome[] {
  const outcomes: Outcome[] = [];
  let calls = 0;
  let running = 0;
  const next = (machine: Machine): void => {
    const at = calls++;
    machine.member!.call(...callOf(at), (outcome) => {
      outcomes[at] = outcome;
      if (outcome.ok) world.clock.defer(() => next(machine));
      else running -= 1;
    });
  };
  for (const machine of world.machines) {
    running += clients;
    for (let at = 0; at < clients; at++) next(machine);
  }
  const isOver = (): boolean => running === 0;
  for (let at = 0; at === 0 || !isOver(); at++) {
    const machine = world.machines[at % world.machines.length]!;
    const outcome = world.put(machine, "/registry/leases/ns/node", "renewed");
    assert.ok(outcome.ok, JSON.stringify(outcome));
  }
  world.clock.runFor(1000);
  for (const outcome of outcomes) if (!outcome.ok) assert.match(outcome.text, REFUSED);
  for (const machine of world.machines) {
    assert.deepEqual(replicaOf(machine).alarms.list(0), []);
    assert.deepEqual(machine.member!.dispatcher.refusals(), []);
  }
  return outcomes;
}

function assertFree(machine: Machine, least: number, most: number): void {
  const free = freePartOf(machine);
  assert.ok(free >= least && free <= most, `${free} of the quota is free`);
}

test("floods through all members at once stop, and no refused write is applied", () => {
  const world = newWorld(5, 3);
  const [first] = world.machines as [Machine];
  // The clients have three times the quota in flight.
  const created = flood(world, 400, (at) =>
    at % 2 === 0
      ? put(`${WIDGETS}ns/${at}`, 40_000)
      : txn(putOf(`${WIDGETS}ns/${at}`, 40_000), putOf(`/pair/${at}`, 1)),
  );
  assertFree(first, 0.18, 0.2);
  created.forEach(({ ok }, at) => {
    assert.equal(world.get(first, `${WIDGETS}ns/${at}`, true) !== undefined, ok, `write ${at}`);
    assert.equal(world.get(first, `/pair/${at}`, true) !== undefined, ok && at % 2 === 1);
  });
  assert.match(
    first.member!.metricsText(),
    /^skein_prefix_quota_exceeded\{prefix="\/registry\/example.com\/widgets\/"\} 1$/mu,
  );
  assert.doesNotMatch(first.member!.metricsText(), /prefix="\/pair\/"/u);

  assert.ok(world.call(first, ...put("/hot/key", 20_000)).ok);
  const revision = replicaOf(first).store.currentRevision;
  flood(world, 100, (at) =>
    at % 2 === 0 ? put("/hot/key", 20_000) : put("/hot/key", 0, { ignoreValue: true }),
  );
  assertFree(first, 0.025, 0.05);
  assert.ok(replicaOf(first).store.currentRevision > revision + 100);
  // This put would not fit into the quota either.
  assert.match(errorOf(world.call(first, ...put("/hot/key", 1_000_000))), REFUSED);
  assert.match(errorOf(world.call(first, ...txn(putOf("/hot/key", 1_000_000)))), REFUSED);

  // A member that has just started knows no account yet.
  world.kill(first, "power");
  world.start([first]);
  assert.match(errorOf(world.call(first, ...put(`${WIDGETS}ns/new`, 1))), REFUSED);
  assert.ok(world.put(first, "/registry/pods/ns/p", "x").ok);

  assert.ok(world.call(first, "Lease/LeaseGrant", message([1, 60n])).ok);
  assert.ok(world.put(first, "compact_rev_key", "5").ok);
  assert.ok(world.call(first, ...deletion(WIDGETS)).ok);
  assert.ok(world.call(first, ...compaction(replicaOf(first).store.currentRevision)).ok);
  assert.ok(world.call(first, ...put(`${WIDGETS}ns/new`, 40_000)).ok);
  assert.ok(world.call(first, ...put("/hot/key", 20_000)).ok);
  assert.deepEqual(world.fatal, []);
});

test("a flood of values that fit into no gap of the file raises no alarm", () => {
  const world = newWorld(8, 3);
  const [machine] = world.machines as [Machine];
  for (let at = 0; at < 3000; at += 8) {
    const puts = Array.from({ length: 8 }, (_, n) =>
      putOf(`/${n < 4 ? "a" : "b"}/${at + n}`, 3900),
    );
    assert.ok(world.call(machine, ...txn(...puts)).ok);
  }
  assert.ok(world.call(machine, ...deletion("/b/")).ok);
  assert.ok(world.call(machine, ...compaction(replicaOf(machine).store.currentRevision)).ok);
  // The member that proposes the flood has no gaps, and cannot know those of the others.
  assert.ok(world.call(machine, "Maintenance/Defragment", message()).ok);
  for (let at = 0; world.call(machine, ...put(`/a/large${at}`, 60_000)).ok;) at += 1;
  flood(world, 20, (at) => put(`/a/larger${at}`, 60_000));
  assertFree(machine, 0.18, 0.21);
  world.clock.runFor(130_000);
  for (const each of world.machines) {
    assert.ok(replicaOf(each).storage.backend.sizeBytes < QUOTA_BYTES, "the file has shrunk");
  }
});

test("the deletion of a flood of small values raises no alarm, also after a restart", () => {
  const world = newWorld(9, 1);
  const [machine] = world.machines as [Machine];
  const keyOf = (at: number): string => `/jobs/${String(at).padStart(1000, "0")}`;
  flood(world, 50, (at) => put(keyOf(at), 10));
  assert.ok(world.call(machine, ...deletion("/jobs/")).ok);
  assertFree(machine, -0.7, -0.4);
  assert.ok(world.put(machine, "/other/1", "x").ok);
  world.kill(machine, "power");
  world.start();
  assert.ok(world.put(machine, "/other/2", "x").ok);
  const lock = message([1, "/jobs/lock"], [2, 7n]);
  assert.ok(world.call(machine, "Lease/LeaseGrant", message([1, 60n], [2, 7n])).ok);
  const refusal = world.call(machine, "v3lockpb.Lock/Lock", lock);
  assert.equal(!refusal.ok && refusal.code, Code.resourceExhausted);
  assert.ok(world.call(machine, ...compaction(replicaOf(machine).store.currentRevision)).ok);
  assert.ok(world.call(machine, ...put(keyOf(0), 200)).ok);
});

test("an emptied prefix can write after a compaction at the revision of its deletion", () => {
  const world = newWorld(9, 1);
  const [machine] = world.machines as [Machine];
  // The tombstones of such keys, which this compaction keeps, are as large as their puts.
  const keyOf = (at: number): string => `/jobs/${String(at).padStart(8000, "0")}`;
  flood(world, 50, (at) => put(keyOf(at), 0));
  assert.ok(world.call(machine, ...deletion("/jobs/")).ok);
  assert.ok(world.call(machine, ...compaction(replicaOf(machine).store.currentRevision)).ok);
  for (let at = 0; at < 50; at++) assert.ok(world.call(machine, ...put(keyOf(at), 2000)).ok);
  flood(world, 50, (at) => put(keyOf(at), 2000));
});

test("a flood of scattered keys stops as one prefix does, also after a restart", () => {
  const world = newWorld(6, 1);
  const [machine] = world.machines as [Machine];
  assert.ok(world.put(machine, "/old/key", "x").ok);
  flood(world, 50, (at) => put(`/${at}/key`, 5000));
  assertFree(machine, 0.17, 0.2);
  for (const isRestarted of [false, true]) {
    if (isRestarted) world.kill(machine, "kill");
    if (isRestarted) world.start();
    assert.match(errorOf(world.put(machine, "/next/key", "x")), /\(scattered keys\)/u);
    assert.ok(world.put(machine, `/old/${isRestarted}`, "x").ok);
    assert.ok(world.put(machine, `/registry/jobs/ns/${isRestarted}`, "x").ok);
  }
});

test("only a caller who may write to a full prefix learns of it", () => {
  const world = new AuthWorld(7, 1, { ...config, quotaBackendBytes: 2_000_000 });
  const root = world.login("root");
  const app = world.newUser("app");
  let outcome = "ok";
  for (let at = 0; outcome === "ok"; at++)
    outcome = root.call("Put", putBytes(`/密码/${at}`, "x".repeat(20_000)));
  assert.match(outcome, /of the database \(\/密码\/\), so nothing was written/u);
  assert.equal(app.call("Put", putBytes("/密码/new", "x")), DENIED);
  assert.equal(app.call(...txn(putOf(byteText(utf8("/密码/new")), 1))), DENIED);
});

test("the primary's prefix quota holds for the clients of a standby", () => {
  const { calls, w } = started({
    config: { ...config, quotaBackendBytes: 2_000_000 },
    standbyConfig: { quotaBackendBytes: 500_000 },
  });
  const write = (key: string) => calls.call(w, "Put", putRequest(key, "x".repeat(20_000)));
  let count = 0;
  while (write(`/flood/${count}`).ok) count += 1;
  assert.ok(count > 60 && count < 82, `${count} writes`);
  assert.match(errorOf(write(`/flood/${count}`)), REFUSED);
  assert.ok(write("/other/key").ok);
  assert.doesNotMatch(w.member!.metricsText(), /^skein_prefix_quota_exceeded/mu);
});

test("a prefix that is no printable UTF-8 is named by its bytes", () => {
  const names = [
    ["/\xc3\xdc\xc2\xeb/", String.raw`/\xc3\xdc\xc2\xeb/`],
    ["\xef\xbb\xbf/", String.raw`\xef\xbb\xbf/`],
    [String.raw`/\x00/`, String.raw`/\x5cx00/`],
  ] as const;
  for (const [prefix, text] of names) {
    const world = new ClusterWorld(3, 1, { config: { ...config, quotaBackendBytes: 500_000 } });
    world.start();
    const machine = world.newLeader();
    const write = (at: number): Outcome => world.call(machine, ...put(`${prefix}${at}`, 20_000));
    let at = 0;
    while (write(at).ok) at += 1;
    assert.ok(errorOf(write(at)).includes(`(${text})`), errorOf(write(at)));
  }
});
