/** After a requested defragmentation, no database file has a compacted value. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../src/base/prng.ts";
import { utf8 } from "../../../src/base/testing/bytes.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import { shardedWorld, shardingOf, splitAll } from "../shards/world.ts";
import type { Outcome } from "../sim-member.ts";
import { ClusterWorld, type Machine, putBytes } from "./world.ts";

const SECRET = "TOP-SECRET";
const DEFRAGMENT = "Maintenance/Defragment";
const NO_BYTES = new Uint8Array(0);
const KEYS = 60;

/** One member that has deleted ten secrets among values of up to 20 KB. */
class Secrets {
  readonly world: ClusterWorld;
  readonly machine: Machine;
  readonly #kept = new Map<string, string>();

  constructor(world: ClusterWorld) {
    this.world = world;
    world.start();
    this.machine = world.newLeader();
    if (world.config.shards !== undefined) splitAll(world);
    const random = new Prng(1);
    for (let at = 0; at < KEYS; at++) {
      const isSecret = at % 6 === 0;
      const bytes = random.pick([100, random.between(2000, 20_000)]);
      const value = "".padEnd(bytes, isSecret ? SECRET : `value ${at} `);
      const key = `${isSecret ? "secret" : "kept"}/${at}`;
      assert.ok(world.put(this.machine, key, value).ok);
      if (!isSecret) this.#kept.set(key, value);
      world.clock.runFor(random.below(100));
    }
    const secrets = { key: utf8("secret/"), rangeEnd: utf8("secret0"), prevKv: false };
    assert.ok(this.call("DeleteRange", pb.encodeDeleteRangeRequestToBytes(secrets)).ok);
    world.clock.runFor(2000);
    assert.ok(this.areInFiles);
  }

  call(method: string, request: Uint8Array = NO_BYTES): Outcome {
    return this.world.call(this.machine, method, request);
  }

  /** Like `etcdctl compact`, it does not wait for the removal. */
  compact(): void {
    const status = this.call("Maintenance/Status");
    assert.ok(status.ok);
    const { revision } = pb.decodeStatusResponse(status.message, 0, status.message.length).header!;
    const request = pb.encodeCompactionRequestToBytes({ revision, physical: false });
    assert.ok(this.call("Compact", request).ok);
  }

  /** Begins a defragmentation. The returned list gets its outcome. */
  defragment(): Outcome[] {
    const outcomes: Outcome[] = [];
    this.machine.member!.call(DEFRAGMENT, NO_BYTES, (outcome) => outcomes.push(outcome));
    return outcomes;
  }

  /** True if the decrypted content of a database file has a part of a secret. */
  get areInFiles(): boolean {
    const disk = this.world.diskOf(this.machine);
    const shards = this.world.config.shards === undefined ? [] : this.shardFiles();
    const own = `${this.machine.member!.replica.storage.snapDir}/db`;
    return [own, ...shards.map(({ path }) => path)].some((path) => {
      const file = disk.openSync(path, {});
      const bytes = Buffer.alloc(disk.sizeSync(file));
      disk.readSync(file, bytes, 0);
      disk.closeSync(file);
      return bytes.includes(SECRET);
    });
  }

  shardFiles() {
    return [...shardingOf(this.machine.member!.host).files.all.values()];
  }

  crash(mode: "kill" | "power"): void {
    this.world.kill(this.machine, mode);
    this.world.start();
    this.world.newLeader();
  }

  assertOthersKept(): void {
    for (const [key, value] of this.#kept) assert.equal(this.world.get(this.machine, key), value);
    assert.deepEqual(this.world.fatal, []);
  }
}

const plain = (): ClusterWorld => new ClusterWorld(1, 1);
const encrypted = (): ClusterWorld => Object.assign(plain(), { isEncrypted: true });
const sharded = (): ClusterWorld => shardedWorld(1, { members: 1, config: { shards: 2 } });
const slowlyCompacting = (): ClusterWorld => {
  const config = { compactionBatchLimitRevisions: 10, compactionSleepIntervalMs: 200 };
  return new ClusterWorld(1, 1, { config });
};

for (const newWorld of [plain, encrypted, sharded, slowlyCompacting]) {
  test(`defrag erases compacted values durably: ${newWorld.name}`, () => {
    const secrets = new Secrets(newWorld());
    secrets.compact();
    assert.ok(secrets.call(DEFRAGMENT).ok);
    secrets.crash("power");
    assert.equal(secrets.areInFiles, false);
    secrets.assertOthersKept();
  });
}

const slowlyCompactingShards = (): ClusterWorld => {
  const config = { shards: 2, compactionBatchLimitRevisions: 10, compactionSleepIntervalMs: 200 };
  return shardedWorld(1, { members: 1, config });
};

for (const newWorld of [slowlyCompacting, slowlyCompactingShards]) {
  test(`defrag and compact --physical ignore later compactions: ${newWorld.name}`, () => {
    const secrets = new Secrets(newWorld());
    const { world, machine } = secrets;
    const outcomes: Outcome[] = [];
    const revision = machine.member!.replica.store.currentRevision;
    const physical = pb.encodeCompactionRequestToBytes({ revision, physical: true });
    machine.member!.call("Compact", physical, (outcome) => outcomes.push(outcome));
    assert.ok(world.put(machine, "hot", "").ok);
    machine.member!.call(DEFRAGMENT, NO_BYTES, (outcome) => outcomes.push(outcome));
    for (let round = 0; outcomes.length < 2; round++) {
      assert.ok(round < 300, `${outcomes.length} of 2 answers in 30 s`);
      assert.ok(world.put(machine, "hot", `${round}`).ok);
      secrets.compact();
      world.clock.runFor(100);
    }
    assert.ok(outcomes.every(({ ok }) => ok));
    secrets.crash("power");
    assert.equal(secrets.areInFiles, false);
    secrets.assertOthersKept();
  });
}

test("the defragmentation at startup zeroes no free page, because recover reads those", (t) => {
  const secrets = new Secrets(plain());
  const { world, machine } = secrets;
  secrets.compact();
  world.clock.runFor(2000);
  const { backend } = machine.member!.replica.storage;
  const runs = t.mock.method(
    Object.getPrototypeOf(backend) as typeof backend,
    "newDefragmentation",
  );
  world.flagsOf = () => ({ bootstrapDefragThresholdBytes: 1 });
  secrets.crash("kill");
  world.clock.runFor(2000);
  assert.equal(machine.member!.replica.storage.isDefragmenting, false);
  assert.deepEqual(
    runs.mock.calls.map(({ result }) => result!.erases),
    [false],
  );
});

test("defrag erases them under writes, and keeps those writes", () => {
  const secrets = new Secrets(plain());
  const { world, machine } = secrets;
  secrets.compact();
  const outcomes = secrets.defragment();
  const valueOf = (at: number): string => "".padEnd(1 + ((at * 977) % 9000), `new ${at} `);
  let puts = 0;
  for (; outcomes.length === 0; puts++) {
    assert.ok(world.call(machine, "Put", putBytes(`new/${puts}`, valueOf(puts))).ok);
  }
  assert.ok(outcomes[0]!.ok);
  secrets.crash("power");
  assert.equal(secrets.areInFiles, false);
  for (let at = 0; at < puts; at++) assert.equal(world.get(machine, `new/${at}`), valueOf(at));
  secrets.assertOthersKept();
});

for (const newWorld of [plain, sharded]) {
  test(`defrag fails if a stalled download keeps the values: ${newWorld.name}`, () => {
    const secrets = new Secrets(newWorld());
    const { storage } = secrets.machine.member!.replica;
    const backends = newWorld === plain ? [storage] : secrets.shardFiles();
    const readers = backends.map(({ backend }) => backend.openRoot());
    secrets.compact();
    const outcomes = secrets.defragment();
    assert.ok(secrets.world.clock.runUntil(() => outcomes.length > 0, 120_000));
    assert.match(outcomes[0]!.ok ? "ok" : outcomes[0]!.text, /download.*defragment again/u);
    assert.ok(secrets.areInFiles, "the reader still needs them");
    const second = secrets.defragment();
    secrets.world.clock.runFor(20_000);
    for (const reader of readers) reader.close();
    assert.ok(secrets.world.clock.runUntil(() => second.length > 0, 120_000));
    assert.ok(second[0]!.ok);
    assert.equal(secrets.areInFiles, false);
  });
}

test("a crash while defrag writes zeros loses nothing, and the next defrag finishes", (t) => {
  for (const [newWorld, mode] of [
    [plain, "kill"],
    [plain, "power"],
    [encrypted, "power"],
  ] as const) {
    const secrets = new Secrets(newWorld());
    const { world, machine } = secrets;
    secrets.compact();
    const submit = t.mock.method(world.diskOf(machine), "submit");
    const isZeroing = (): boolean =>
      (submit.mock.calls.at(-1)?.arguments[0] ?? []).some(
        (op) => op.op === "write" && op.bytes.subarray(op.start, op.end).every((it) => it === 0),
      );
    const outcomes = secrets.defragment();
    assert.ok(world.clock.runUntil(isZeroing, 10_000));
    world.clock.runFor(1);
    assert.deepEqual(outcomes, []);
    secrets.crash(mode);
    secrets.assertOthersKept();
    assert.ok(secrets.call(DEFRAGMENT).ok);
    assert.equal(secrets.areInFiles, false);
  }
});
