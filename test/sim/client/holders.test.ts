/** A holder is told when its key is gone, and a key that comes back is deleted again. */
import assert from "node:assert/strict";
import { sized } from "../../../src/base/testing/tier.ts";
import {
  type Client,
  Election,
  EtcdError,
  GrpcCode,
  type KeyValue,
  Mutex,
  NotOwnerError,
  Session,
} from "../../../src/client/index.ts";
import { type Hold, type Holding, HOLDS, THEFTS, TTL } from "./holdings.ts";
import { outcome } from "../../../src/client/testing/rig.ts";
import { delayWrites, scenario } from "./scenario.ts";
import type { ClientWorld } from "./world.ts";

const SEED = Number(process.env["SEED"] ?? 20_270_104);
const ROUNDS = Number(process.env["ROUNDS"] ?? sized({ quick: 1, full: 2 }));
/** How soon a holder that is connected learns of its loss. */
const SOON_MS = 500;
/** Longer than the pause between two attempts to connect. */
const RECONNECT_MS = 5000;
/** Longer than two rounds of the checks for keys that have come back. */
const SWEEP_MS = 11_000;

for (const [recipe, hold] of Object.entries(HOLDS)) {
  scenario(`${recipe}: its holder is told of each loss`, async ({ world, connect }) => {
    const client = connect();
    const operator = connect();
    for (const [theft, steal] of Object.entries(THEFTS)) {
      for (const when of ["at once", "later", "while it is cut off"]) {
        const what = `${theft} ${when}`;
        const session = await Session.open(client, TTL);
        const bystander = await new Mutex(session, `beside ${what}`).lock();
        const held = await hold(client, what, session);
        if (when !== "at once") await world.sleep(1000);
        assert.ok(world.watchers <= 2, "one watch for each holder");
        const { lease } = (await operator.kv.get(held.key))!;
        if (when === "while it is cut off") {
          world.isolate(1);
          world.reset(1);
        }
        assert.equal(held.signal.aborted, false, `before ${what}`);
        await steal(operator, held.key, lease);
        world.net.heal();
        await world.sleep(when === "while it is cut off" ? 2 * RECONNECT_MS : SOON_MS);
        const reason: unknown = held.signal.reason;
        // During an outage, the session's early first renewal may wait, and find the loss first.
        const isLeaseGone = reason instanceof EtcdError && reason.code === "LeaseNotFound";
        const mayRenewalTell = what === "a revocation while it is cut off";
        assert.ok(reason instanceof NotOwnerError || (mayRenewalTell && isLeaseGone), what);
        const isSessionRevoked = theft === "a revocation" && lease === session.id;
        assert.equal(bystander.signal.aborted, isSessionRevoked, `another lock after ${what}`);
        await held[Symbol.asyncDispose]();
        await session[Symbol.asyncDispose]();
      }
    }
  });

  scenario(`${recipe}: its holder is told of a restore`, async ({ world, connect }) => {
    const client = connect();
    const session = await Session.open(client, TTL);
    const backup = world.backUp();
    const held = await hold(client, "x", session);
    await world.sleep(1000);
    await world.restartMember(0, world.backUp());
    await world.sleep(RECONNECT_MS);
    assert.equal(held.signal.aborted, false, "the first backup has the key");
    await world.restartMember(0, backup);
    await world.sleep(RECONNECT_MS);
    assert.equal(held.signal.aborted, true);
    assert.equal(session.signal.aborted, false);
  });

  scenario(`${recipe}: its holder needs no lease from a keys-only read`, async (scene) => {
    const client = scene.connect();
    const range = client.kv.range.bind(client.kv);
    // This is how etcd 3.7 answers.
    client.kv.range = async (key, options) => {
      const result = await range(key, options);
      if (options?.keysOnly === true) for (const kv of result.kvs) Object.assign(kv, { lease: 0n });
      return result;
    };
    const held = await hold(client, "x", await Session.open(client, TTL));
    await scene.world.sleep(SOON_MS);
    assert.equal(held.signal.aborted, false);
  });

  scenario(`${recipe}: a revocation by its client tells it at once`, async ({ connect }) => {
    const client = connect();
    const held = await hold(client, "x", await Session.open(client, TTL));
    const { signal } = held;
    await client.lease.revoke((await client.kv.get(held.key))!.lease);
    assert.equal(signal.aborted, true);
  });
}

scenario("a holder is told at once when its process gives up", async ({ connect }) => {
  const client = connect();
  const ways: Record<string, (session: Session, lock: AsyncDisposable) => unknown> = {
    "lease.revoke": ({ lease }) => lease.revoke(),
    "lease.release": ({ lease }) => lease.release(),
    "session.release": (session) => session.release(),
    "session.close": (session) => session.close(),
    unlock: (_, lock) => lock[Symbol.asyncDispose](),
  };
  for (const [way, giveUp] of Object.entries(ways)) {
    const session = await Session.open(client, TTL);
    const lock = await new Mutex(session, way).lock();
    const { signal } = lock;
    const done = giveUp(session, lock);
    assert.equal(signal.aborted, true, way);
    assert.equal(session.signal.aborted, way !== "unlock", `the session after ${way}`);
    await done;
  }
});

scenario("a resumed leadership is told, and its session can win again", async (scene) => {
  const client = scene.connect();
  const session = await Session.open(client, TTL);
  const election = new Election(client, "x");
  const first = await election.campaign(session, "v");
  const resumed = election.resume(session, first);
  await client.kv.delete(first.key);
  await scene.world.sleep(SOON_MS);
  assert.equal(resumed.signal.aborted, true);
  const second = await election.campaign(session, "v");
  await first.resign();
  await scene.world.sleep(SOON_MS);
  assert.equal(second.signal.aborted, false);
});

scenario("a restore that brings the former owner back leaves one owner", async (scene) => {
  const { world, connect } = scene;
  const former = await new Mutex(await Session.open(connect(), TTL), "x").lock();
  const mutex = new Mutex(await Session.open(connect(), TTL), "x");
  const waiter = mutex.lock();
  await world.sleep(100);
  const backup = world.backUp();
  await former.unlock();
  const lock = await waiter;
  await world.restartMember(0, backup);
  await world.sleep(RECONNECT_MS);
  assert.equal(lock.signal.aborted, true, "its key exists, but is not the oldest");
  // The former owner deletes its key again, although it has not asked for the lock since.
  await mutex.lock({ timeoutMs: SWEEP_MS });
});

scenario("a restore behind a proxy is swept before the first renewal is due", async (scene) => {
  const { world, connect } = scene;
  const client = connect();
  const lock = await new Mutex(await Session.open(client, TTL), "x").lock();
  await lock.unlock();
  // The key comes back, and no connection breaks. The session has no stream of renewals yet.
  await connect().kv.put(lock.key, "", { lease: lock.lease });
  await world.sleep(SWEEP_MS);
  assert.equal(await client.kv.exists(lock.key), false);
});

scenario("the key of a held lock is not read in search of keys that came back", async (scene) => {
  const client = scene.connect();
  await new Mutex(await Session.open(client, TTL), "x").lock();
  let reads = 0;
  client.kv.exists = () => Promise.resolve(++reads > 0);
  await scene.world.restartMember();
  await scene.world.sleep(RECONNECT_MS + SWEEP_MS);
  assert.equal(reads, 0);
});

scenario("a rate limit does not make a holder give up", async ({ world, connect }) => {
  const client = connect();
  const lock = await new Mutex(await Session.open(client, TTL), "x").lock();
  const range = client.kv.range.bind(client.kv);
  client.kv.range = () => Promise.reject(new EtcdError(GrpcCode.resourceExhausted, "too many"));
  await world.sleep(60_000);
  assert.equal(lock.signal.aborted, false);
  client.kv.range = range;
  await client.kv.delete(lock.key);
  await world.sleep(SWEEP_MS);
  assert.equal(lock.signal.aborted, true);
});

for (const refused of ["reads", "watches"]) {
  scenario(`a holder keeps its watch while a rate limit refuses ${refused}`, async (scene) => {
    const { world, connect } = scene;
    const client = connect();
    const lock = await new Mutex(await Session.open(client, TTL), "x").lock();
    await world.sleep(35_000);
    assert.equal(world.watchers, 1, "a new watch replaces the old one");
    const refuse = (): never => {
      throw new EtcdError(GrpcCode.resourceExhausted, "too many");
    };
    if (refused === "reads") client.kv.range = refuse;
    else client.watch = refuse;
    // The deletion falls between two of the holder's reads, so only a watch can report it soon.
    await world.sleep(62_000);
    assert.equal(lock.signal.aborted, false);
    await connect().kv.delete(lock.key);
    await world.sleep(SOON_MS);
    assert.ok(lock.signal.reason instanceof NotOwnerError);
    assert.equal(world.watchers, 0, "no watch outlasts the loss");
  });
}

for (const lateMs of [35_000, 400_000]) {
  // A write with an unknown outcome can be applied at any later time, so its cleanup has no
  // deadline.
  scenario(`a key that comes back after ${lateMs} ms is deleted`, async ({ world, connect }) => {
    const client = connect();
    const delays = [lateMs];
    delayWrites(world, client, () => delays.pop() ?? null);
    const lock = await new Mutex(await Session.open(client, TTL), "x").lock();
    await lock.unlock();
    const events = client.watch(lock.key);
    assert.equal((await events.next()).value!.events[0]!.type, "put");
    await world.sleep(SWEEP_MS);
    assert.equal(await client.kv.exists(lock.key), false);
  });
}

for (const name of ["mutex of a session", "campaign of a session"]) {
  for (const who of ["holder", "waiter"]) {
    scenario(`${name}: a ${who}'s refused deletion is repeated`, async ({ world, connect }) => {
      const client = connect();
      const session = await Session.open(client, TTL);
      // The checks that follow the session's first renewal must not count.
      await (await HOLDS[name]!(client, "x", session))[Symbol.asyncDispose]();
      await world.sleep(3 * SWEEP_MS);
      const other = who === "waiter" ? await new Mutex(connect(), "x").lock() : null;
      const waiting = new Mutex(session, "x");
      const held = other === null ? await HOLDS[name]!(client, "x", session) : null;
      const ending = other && outcome(waiting.lock({ timeoutMs: 1000 }));
      await world.sleep(500);
      const { runTxn } = client.kv;
      client.kv.runTxn = () => Promise.reject(new EtcdError(GrpcCode.resourceExhausted, "limit"));
      if (held !== null) await assert.rejects(async () => held[Symbol.asyncDispose](), /limit/);
      await world.sleep(2 * SWEEP_MS);
      assert.notEqual(ending?.state, "done");
      client.kv.runTxn = runTxn;
      await other?.unlock();
      await world.sleep(SWEEP_MS);
      assert.deepEqual(await client.kv.keys("x/"), []);
    });
  }
}

scenario("the next caller does not take over a key whose unlock was refused", async (scene) => {
  const client = scene.connect();
  const mutex = new Mutex(await Session.open(client, TTL), "x");
  const first = await mutex.lock();
  const { runTxn } = client.kv;
  client.kv.runTxn = () => Promise.reject(new EtcdError(GrpcCode.resourceExhausted, "limit"));
  await assert.rejects(first.unlock(), /limit/);
  client.kv.runTxn = runTxn;
  assert.ok((await mutex.lock()).revision > first.revision);
});

/** Holders of all recipes under random faults, and an operator who compares them with the keys. */
class Turmoil {
  /** Each holder with its key as the operator has first seen it, or since when the key is gone. */
  readonly held = new Map<Holding, { first?: KeyValue; goneAtMs?: number }>();
  told = 0;
  isOver = false;
  readonly #world: ClientWorld;
  readonly #operator: Client;
  /** When the holders' connections last had a fault. */
  #faultAtMs = -Infinity;

  constructor(world: ClientWorld, operator: Client) {
    this.#world = world;
    this.#operator = operator;
  }

  async work(client: Client, name: string, hold: Hold, session: Session): Promise<void> {
    const world = this.#world;
    while (!this.isOver) {
      try {
        const holding = await hold(client, name, session);
        this.held.set(holding, {});
        const untilMs = world.clock.monotonicMs() + world.prng.below(20_000);
        while (!holding.signal.aborted && world.clock.monotonicMs() < untilMs)
          await world.sleep(250);
        if (holding.signal.aborted) this.told += 1;
        this.held.delete(holding);
        await holding[Symbol.asyncDispose]();
      } catch (error) {
        if (!(error instanceof EtcdError || error instanceof NotOwnerError)) throw error;
      }
      await world.sleep(world.prng.below(2000));
    }
  }

  /** Checks that no holder stays untold, and then does one random harm. */
  async step(spared: readonly bigint[]): Promise<void> {
    const world = this.#world;
    const { prng, clock, net } = world;
    const holders = [...this.held];
    const keys = new Map((await this.#operator.kv.getAll("")).map((kv) => [kv.keyText(), kv]));
    for (const [{ key, signal }, state] of holders) {
      const kv = keys.get(key);
      if (kv !== undefined) state.first ??= kv;
      const isThere = kv !== undefined && kv.createRevision === state.first!.createRevision;
      if (isThere) continue;
      state.goneAtMs ??= clock.monotonicMs();
      const dueMs = Math.max(state.goneAtMs + SOON_MS, this.#faultAtMs + RECONNECT_MS);
      assert.ok(signal.aborted || clock.monotonicMs() < dueMs, `the holder of ${key} is untold`);
    }
    const kind = prng.below(40);
    const victim = holders[prng.below(holders.length + 1)]?.[1].first;
    if (kind === 0) world.reset(1 + prng.below(2));
    else if (kind === 1) net.slow(`client-${1 + prng.below(2)}`, "server", 300);
    else if (kind < 20 && victim !== undefined) {
      const [theft, steal] = Object.entries(THEFTS)[prng.below(Object.keys(THEFTS).length)]!;
      // A new key that the operator has written is not the client's to delete.
      const isSpared = spared.includes(victim.lease) && /revocation|new key/.test(theft);
      if (!isSpared) await steal(this.#operator, victim.keyText(), victim.lease).catch(gone);
    }
    await world.sleep(kind === 1 ? 3000 : 500);
    for (const host of ["client-1", "client-2"]) net.slow(host, "server", 0);
    if (kind <= 1) this.#faultAtMs = clock.monotonicMs();
  }
}

function gone(error: unknown): void {
  if (!(error instanceof EtcdError && error.code === "LeaseNotFound")) throw error;
}

for (let seed = SEED; seed < SEED + ROUNDS; seed += 1) {
  scenario(
    `no holder stays untold, and no key is left (SEED=${seed} ROUNDS=1)`,
    async ({ world, connect }) => {
      const { prng } = world;
      const clients = [connect(), connect()];
      const operator = connect();
      const turmoil = new Turmoil(world, operator);
      const sessions = await Promise.all(clients.map((client) => Session.open(client, TTL)));
      const lateMs = 90_000;
      const delayMs = () => (prng.below(6) === 0 && !turmoil.isOver ? prng.below(lateMs) : null);
      const workers = clients.flatMap((client, at) => {
        delayWrites(world, client, delayMs);
        return Object.entries(HOLDS).map(([recipe, hold]) =>
          turmoil.work(client, recipe.replace(/read|write/, "shared"), hold, sessions[at]!),
        );
      });
      for (let step = 0; step < 150; step += 1) await turmoil.step(sessions.map(({ id }) => id));
      turmoil.isOver = true;
      await Promise.all(workers);
      assert.ok(turmoil.told >= 10, `only ${turmoil.told} holders have lost their keys`);
      await world.sleep(lateMs + SWEEP_MS);
      for (const { signal } of sessions) assert.equal(signal.aborted, false);
      const left = (await operator.kv.getAll("")).filter(({ lease }) => lease !== 0n);
      assert.deepEqual(
        left.map((kv) => kv.keyText()),
        [],
      );
    },
    seed,
  );
}
