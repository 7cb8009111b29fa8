import assert from "node:assert/strict";
import { test } from "node:test";
import type { Member } from "../../deploy/helm/skein/files/member.mts";
import { PATIENCE_MS, type Peers, Turn } from "../../deploy/helm/skein/files/turn.mts";
import { fc } from "../../src/base/testing/fast-check.ts";
import { memberOf } from "./members.ts";

const ORDER = ["v0", "v1", "v2", "r0", "r1", "r2"];
const ADDED = { isLearner: true, hasStarted: false };

/** A cluster of the voter v0, and the pods that want to join it. */
class World implements Peers {
  readonly order = ORDER;
  readonly turns = new Map<string, Turn>();
  readonly running = new Set<string>();
  list = [memberOf("v0")];
  hasShards = false;
  nowMs = 0;
  /** Passes before each answer is read, and again before it arrives. */
  delay = (): Promise<unknown> => Promise.resolve();

  async #answer<T>(read: () => T): Promise<T> {
    await this.delay();
    const answer = read();
    await this.delay();
    return answer;
  }

  async claimingAmong(pods: string[]): Promise<string[]> {
    const asked = pods.map((pod) => this.#answer(() => this.turns.get(pod)?.isClaimed));
    const answers = await Promise.all(asked);
    return pods.filter((_, at) => answers[at]);
  }

  runningAmong(pods: string[]): Promise<string[]> {
    return this.#answer(() => pods.filter((pod) => this.running.has(pod)));
  }

  members(): Promise<Member[]> {
    return this.#answer(() => [...this.list]);
  }

  isSharded(): Promise<boolean> {
    return this.#answer(() => this.hasShards);
  }

  turnOf(pod: string): Turn {
    const turn = this.turns.get(pod) ?? new Turn(pod, pod.startsWith("v"), () => this.nowMs);
    this.turns.set(pod, turn);
    return turn;
  }

  /** One attempt. Returns "go", or what the pod waits for. */
  try(pod: string): Promise<string> {
    const turn = this.turnOf(pod);
    return turn
      .attempt(() => turn.take(this))
      .then(
        () => "go",
        (error: Error) => error.message,
      );
  }

  change(pod: string, state: Partial<Member>): void {
    this.list = [...this.list.filter((member) => member.pod !== pod), memberOf(pod, state)];
  }
}

/** Far more than a pod needs while four others join. */
const ATTEMPTS_MAX = 500;

/** Takes `pod` through a join, and asserts that no other join overlaps with it. */
async function joinAlone(world: World, pod: string): Promise<void> {
  await world.delay();
  for (let attempts = 0; (await world.try(pod)) !== "go"; attempts++) {
    assert.ok(attempts < ATTEMPTS_MAX, `${pod} never gets its turn`);
    await world.delay();
  }
  await world.delay();
  const isInTheWay = ({ role, hasStarted, isLearner }: Member): boolean =>
    !hasStarted || (pod.startsWith("v") && role === "voter" && isLearner);
  assert.deepEqual(world.list.filter(isInTheWay), [], `${pod} joins beside another member`);
  world.change(pod, ADDED);
  await world.delay();
  // The server takes over the status port.
  world.turns.delete(pod);
  await world.delay();
  world.change(pod, { isLearner: true });
  await world.delay();
  world.change(pod, {});
}

test("pods join one at a time and all get their turn, however their steps interleave", async () => {
  const pods = fc.shuffledSubarray(ORDER.slice(1), { minLength: 2 });
  const property = fc.property(fc.scheduler(), pods, async (scheduler, joining) => {
    const world = new World();
    world.delay = () => scheduler.schedule(Promise.resolve());
    await scheduler.waitFor(Promise.all(joining.map((pod) => joinAlone(world, pod))));
  });
  await fc.assert(property, { numRuns: 100 });
});

test("a voter goes before a read replica that has waited for longer", async () => {
  const world = new World();
  world.change("r0", ADDED);
  assert.equal(await world.try("r1"), "r0 joins first");
  assert.equal(await world.try("v1"), "r1 joins first");
  world.change("r0", {});
  assert.equal(await world.try("r1"), "v1 joins first");
  assert.equal(await world.try("v1"), "go");
});

test("a read replica that never starts holds up a voter only for a time", async () => {
  const world = new World();
  world.change("r0", ADDED);
  world.running.add("r0");
  assert.equal(await world.try("v1"), "r0 joins first");
  world.nowMs = PATIENCE_MS - 1;
  assert.equal(await world.try("v1"), "r0 joins first");
  world.nowMs = PATIENCE_MS;
  assert.equal(await world.try("v1"), "go");
});

test("a read replica waits for a member that copies the data, but not for a dead one", async () => {
  for (const other of ["r0", "v1"]) {
    const world = new World();
    world.change(other, ADDED);
    world.running.add(other);
    world.turnOf("r1").notice(world.list);
    world.nowMs = PATIENCE_MS;
    assert.equal(await world.try("r1"), `${other} joins first`);
    world.running.clear();
    assert.equal(await world.try("r1"), "go");
  }
});

test("the wait for a dead member counts from when the pod has first seen it", async () => {
  const world = new World();
  world.change("r0", ADDED);
  world.turnOf("r1").notice(world.list);
  world.nowMs = PATIENCE_MS;
  assert.equal(await world.try("r1"), "go");
});

test("a voter waits for another one's promotion, and with shards only for its start", async () => {
  const world = new World();
  world.hasShards = true;
  world.change("v1", ADDED);
  assert.equal(await world.try("v2"), "v1 joins first");
  world.nowMs = 10 * PATIENCE_MS;
  assert.equal(await world.try("v2"), "v1 joins first");
  world.change("v1", { isLearner: true });
  assert.equal(await world.try("v2"), "go");
  world.hasShards = false;
  assert.equal(await world.try("v2"), "v1 joins first");
});

test("a pod whose attempt fails holds up no other", async () => {
  const world = new World();
  assert.equal(await world.try("r0"), "go");
  assert.equal(await world.try("r1"), "r0 joins first");
  await assert.rejects(world.turnOf("r0").attempt(() => Promise.reject(new Error("no quorum"))));
  assert.equal(await world.try("r1"), "go");
});

test("a pod whose claim cannot be seen does not join", async () => {
  const world = new World();
  world.claimingAmong = () => Promise.resolve([]);
  assert.match(await world.try("r0"), /cannot reach itself/);
});
