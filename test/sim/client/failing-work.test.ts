/** Jobs and elected work that fail. */
import assert from "node:assert/strict";
import { sized } from "../../../src/base/testing/tier.ts";
import {
  Election,
  EtcdError,
  GrpcCode,
  type Leadership,
  Mutex,
  NotOwnerError,
  ops,
  Queue,
} from "../../../src/client/index.ts";
import { delayWrites, scenario } from "./scenario.ts";

const SEED = Number(process.env["SEED"] ?? 1);
const ROUNDS = Number(process.env["ROUNDS"] ?? sized({ quick: 1, full: 3 }));
const silent = (): void => {};

scenario("queue: a failing job backs off while the others proceed", async ({ world, connect }) => {
  const client = connect();
  const queue = new Queue<string>(client, "q");
  const id = await queue.push("bad");
  await queue.push("good");
  const seen: string[] = [];
  const times: number[] = [];
  while (seen.length < 6) {
    await using job = await queue.take();
    seen.push(`${job.value} ${job.attempts}`);
    if (job.value === "good") await job.ack();
    else times.push(world.clock.monotonicMs());
  }
  assert.deepEqual(seen, ["bad 1", "bad 2", "good 1", "bad 3", "bad 4", "bad 5"]);
  for (const [at, ms] of [2000, 4000, 8000].entries())
    assert.ok(times[at + 2] - times[at + 1] >= ms);
  assert.equal(await new Queue(connect(), "q").tryTake(), null);
  assert.deepEqual(await client.kv.getAllText("q/items/"), { [`q/items/${id}`]: '"bad"' });
  await (await queue.take()).ack();
  assert.equal(await client.kv.count("q/"), 0);
});

scenario("queue: slow failing jobs cannot take turns for ever", async ({ world, connect }) => {
  const queue = new Queue<string>(connect(), "q");
  for (const value of ["a", "b", "good"]) await queue.push(value);
  const seen: string[] = [];
  while (seen.length < 6) {
    await using job = await queue.take();
    seen.push(job.value);
    if (job.value === "good") await job.ack();
    else await world.sleep(10_000);
  }
  assert.deepEqual(seen, ["a", "a", "b", "b", "good", "a"]);
});

scenario("queue: maxAttempts counts releases and crashes", async ({ connect }) => {
  const client = connect();
  const errors: string[] = [];
  const queue = new Queue(client, "q", { maxAttempts: 2, onError: (e) => errors.push(e.message) });
  const released = await queue.push("released");
  const crashed = await queue.push("crashed");
  for (const _ of [1, 2]) await (await queue.take()).release();
  assert.equal(await queue.size(), 1);
  for (const attempts of [1, 2]) {
    using doomed = connect();
    assert.equal((await new Queue(doomed, "q", { ttl: 2 }).take()).attempts, attempts);
  }
  await assert.rejects(queue.take({ timeoutMs: 10_000 }), { code: "DeadlineExceeded" });
  assert.deepEqual(await client.kv.getAllText("q/"), {
    [`q/dead/${released}`]: '"released"',
    [`q/dead/${crashed}`]: '"crashed"',
  });
  assert.equal(errors.filter((text) => text.includes("has reached maxAttempts")).length, 2);
});

scenario("queue: an unreadable item becomes a dead letter, byte for byte", async ({ connect }) => {
  const client = connect();
  const queue = new Queue(client, "q", { onError: silent });
  const values = [[0x7b], [0x22, 0xff, 0x22], []].map((bytes) => Uint8Array.from(bytes));
  for (const value of values) {
    await client.kv.put("q/items/0", value);
    await queue.push("good");
    const job = (await queue.tryTake())!;
    assert.equal(job.value, "good");
    await job.ack();
  }
  assert.deepEqual(
    (await client.kv.getAll("q/"))
      .map(({ value }) => [...value])
      .sort((a, b) => a.length - b.length),
    [[], [0x7b], [0x22, 0xff, 0x22]],
  );
  await client.kv.put(Buffer.concat([Buffer.from("q/items/"), Buffer.of(0xff)]), "1");
  await (await queue.tryTake())!.ack();
  assert.equal(await queue.size(), 0);
});

scenario("queue: an item that is too large to move blocks nothing", async ({ connect }) => {
  const client = connect();
  const errors: string[] = [];
  const queue = new Queue(client, "q", { onError: ({ message }) => errors.push(message) });
  await client.kv.put("q/items/0", "x".repeat(1.5 * 1024 * 1024 - 64));
  await queue.push("good");
  assert.equal((await queue.take()).value, "good");
  assert.match(errors.join(), /cannot be moved/);
  assert.equal(await queue.size(), 2);
});

scenario("queue: a loop waits for an ack that its body did not await", async (scene) => {
  const client = scene.connect();
  const queue = new Queue<string>(client, "q", { maxAttempts: 2 });
  for (const value of ["a", "b"]) await queue.push(value);
  const acks: Promise<void>[] = [];
  for await (const job of queue) {
    acks.push(job.ack(ops.put(`done/${job.value}`, job.attempts)));
    if (job.value === "b") break;
  }
  await Promise.all(acks);
  assert.deepEqual(await client.kv.getAllText(""), { "done/a": "1", "done/b": "1" });
});

for (let seed = SEED; seed < SEED + ROUNDS; seed += 1) {
  scenario(
    `queue: no job is lost, or starved by a failing one (SEED=${seed} ROUNDS=1)`,
    async ({ world, connect }) => {
      const { prng } = world;
      const operator = connect();
      const isBad = (value: number): boolean => value % 4 === 0;
      const values = Array.from({ length: 16 }, (_, value) => value);
      const options = { ttl: 3, onError: silent, ...(seed % 2 === 0 && { maxAttempts: 8 }) };
      for (const value of values) await new Queue(operator, "q").push(value);
      const clients = [connect(), connect()];
      const consumers = clients.map(async (client) => {
        delayWrites(world, client, () => (prng.below(8) === 0 ? prng.below(5000) : null));
        for await (const job of new Queue<number>(client, "q", options)) {
          await world.sleep(prng.below(1500));
          if (!isBad(job.value)) await job.ack(ops.put(`done/${job.value}`, "")).catch(silent);
        }
      });
      for (let fault = 0; fault < 6; fault += 1) {
        await world.sleep(prng.below(3000));
        world.reset(2 + prng.below(2));
        if (fault === 3) await world.restartMember(12_000);
        else world.isolate(2 + prng.below(2));
        await world.sleep(prng.below(5000));
        world.net.heal();
      }
      await world.sleep(60_000);
      for (const client of clients) client.close();
      await Promise.all(consumers);
      const done = await operator.kv.getAll("done/");
      assert.equal(done.length, 12);
      assert.ok(done.every(({ version }) => version === 1));
      const kept = (await operator.kv.getAll("q/")).filter((kv) => /items|dead/.test(kv.keyText()));
      assert.deepEqual(new Set(kept.map((kv) => kv.number())), new Set(values.filter(isBad)));
      assert.equal(kept.length, 4);
    },
    seed,
  );
}

const RESIGNING: Record<string, (leadership: Leadership) => Promise<unknown>> = {
  returns: (leadership) => leadership.resign(),
  "is cancelled": (leadership) =>
    leadership.resign().then(() => leadership.signal.throwIfAborted()),
  "tries to proclaim": (leadership) => leadership.resign().then(() => leadership.proclaim("w")),
};

for (const [name, work] of Object.entries(RESIGNING)) {
  scenario(`run: returns when its work resigns and ${name}`, async ({ connect }) => {
    const election = new Election(connect(), "x");
    let runs = 0;
    await election.run("v", (leadership) => (++runs > 1 ? undefined : work(leadership)));
    assert.equal(runs, 1);
    assert.equal(await election.leader(), null);
  });
}

scenario("run: rejects on the work's own errors and timeouts", async ({ connect }) => {
  const client = connect();
  await new Mutex(client, "busy").lock();
  const failures: [(leadership: Leadership) => Promise<unknown>, RegExp][] = [
    [() => new Mutex(client, "busy").lock({ timeoutMs: 100 }), /timed out/],
    [() => Promise.reject(new NotOwnerError("another lock")), /another lock/],
    [(leadership) => leadership.resign().then(() => assert.fail("a bug")), /a bug/],
  ];
  for (const [fail, expected] of failures) {
    let runs = 0;
    const work = (leadership: Leadership) => (++runs > 1 ? undefined : fail(leadership));
    await assert.rejects(new Election(client, "x").run("v", work), expected);
    assert.equal(await client.kv.count("x/"), 0);
  }
});

scenario("run: works again after an outage or a loss", async ({ world, connect }) => {
  const client = connect();
  const setbacks: ((leadership: Leadership) => Promise<unknown>)[] = [
    () => {
      world.isolate(1);
      void world.sleep(4000).then(() => world.net.heal());
      return client.kv.get("k", { timeoutMs: 1000 });
    },
    () => Promise.reject(new EtcdError(GrpcCode.unavailable, "etcdserver: no leader")),
    async (leadership) => {
      await using _resigns = leadership;
      await client.kv.delete(leadership.key);
      await world.sleep(1000);
    },
  ];
  const errors: Error[] = [];
  const work = (leadership: Leadership) => setbacks.shift()?.(leadership);
  await new Election(client, "x").run("v", work, { onError: (error) => errors.push(error) });
  assert.deepEqual(setbacks, []);
  assert.equal(errors.length, 3);
});
