/** Queues and transactions as a service uses them: together, under contention and at shutdown. */
import assert from "node:assert/strict";
import { sized } from "../../../src/base/testing/tier.ts";
import {
  type Client,
  Election,
  EtcdError,
  type Job,
  type Leadership,
  NotOwnerError,
  ops,
  Queue,
  transact,
  type Transaction,
} from "../../../src/client/index.ts";
import { delayWrites, type Scene, scenario } from "./scenario.ts";

const SEED = Number(process.env["SEED"] ?? 1);
const ROUNDS = Number(process.env["ROUNDS"] ?? sized({ quick: 1, full: 4 }));
const silent = (): void => {};
const upTo = (count: number): number[] => Array.from({ length: count }, (_, at) => at);

async function increment(txn: Transaction, key = "n"): Promise<void> {
  txn.put(key, ((await txn.getNumber(key)) ?? 0) + 1);
}

scenario("transact: a deposed leader neither writes nor pushes", async ({ connect }) => {
  const client = connect();
  const queue = new Queue(client, "q");
  const leadership = await new Election(client, "e").campaign("v");
  let runs = 0;
  const body = async (txn: Transaction): Promise<void> => {
    await increment(txn);
    txn.add(await queue.pushOp("job"));
    if (++runs === 1) await client.kv.put("n", 10);
    if (runs === 3) await client.kv.delete(leadership.key);
  };
  const options = { if: [leadership.isLeader()] };
  await transact(client, body, options);
  await assert.rejects(transact(client, body, options), NotOwnerError);
  const plain = client.kv.txn().if(leadership.isLeader());
  assert.equal((await plain.then(await queue.pushOp("job")).commit()).succeeded, false);
  assert.equal(await client.kv.getNumber("n"), 11);
  assert.equal(await queue.size(), 1);
});

scenario("a leader is fenced when a restore brings its predecessor back", async (scene) => {
  const { world, connect } = scene;
  const client = connect().namespace("app/");
  const election = new Election(client, "e");
  const first = await election.campaign("first");
  const campaigning = election.campaign("second");
  await world.sleep(100);
  const backup = world.backUp();
  await first.resign();
  const second = await campaigning;
  const options = { if: [second.isLeader()] };
  await transact(client, increment, options);
  await world.restartMember(0, backup);
  await world.sleep(2000);
  assert.equal(await client.kv.exists(second.key), true);
  await assert.rejects(transact(client, increment, options), NotOwnerError);
});

scenario("an acknowledgement commits with its transaction, once", async ({ connect }) => {
  const client = connect().namespace("app/");
  const queue = new Queue<number>(client, "q", { maxAttempts: 1 });
  const pushes = await Promise.all(upTo(8).map((value) => queue.pushOp(value, { id: `${value}` })));
  await client.kv.runTxn({ success: pushes });
  for (const value of upTo(8)) {
    await using job = await queue.take();
    assert.equal(job.value, value);
    const finish = async (txn: Transaction): Promise<void> => {
      await increment(txn);
      txn.add(job.ackOp());
    };
    const plain = { success: [job.ackOp(), ops.put("n", value + 1)] };
    if (value % 2 === 0) await transact(client, finish);
    else await client.kv.runTxn(plain);
    await assert.rejects(transact(client, finish), NotOwnerError);
    assert.equal((await client.kv.runTxn(plain)).succeeded, false);
  }
  assert.deepEqual(await client.kv.getAllText(""), { n: "8" });
});

scenario("operations that would miss their target are refused", async ({ connect }) => {
  const client = connect();
  const queue = new Queue(client.namespace("app/"), "q");
  const add = (op: unknown) => transact(client, async (txn) => txn.add(op as never));
  const push = await queue.pushOp(1);
  await assert.rejects(add(push), /another namespace/);
  await assert.rejects(client.kv.runTxn({ failure: [ops.txn({ success: [push] })] }), /namespace/);
  await assert.rejects(add(Promise.resolve(push)), /await missing/);
  await assert.rejects(add(ops.put("k", "v")), /pushOp or ackOp/);
  await assert.rejects(transact(client, increment, { if: true as never }), /array of conditions/);
  await assert.rejects(queue.push(1, { id: "" }), /id must be/);
  for (const delayMs of [-1, Number.NaN]) await assert.rejects(queue.push(1, { delayMs }), /delay/);
  assert.equal(await client.kv.count(""), 0);
});

scenario("transact: a commit in doubt is not repeated", async ({ world, connect }) => {
  const client = connect();
  const queue = new Queue(client, "q");
  delayWrites(world, client, () => 100);
  const pushing = transact(client, async (txn) => txn.add(await queue.pushOp(1)));
  await assert.rejects(pushing, { mayHaveApplied: true });
  await world.sleep(1000);
  assert.equal(await queue.size(), 1);
});

for (const clientCount of [1, 20]) {
  scenario(`transact: 100 increments by ${clientCount} clients stay cheap`, async ({ connect }) => {
    const clients = upTo(clientCount).map(() => connect());
    let runs = 0;
    const body = (txn: Transaction): Promise<void> => {
      runs += 1;
      return increment(txn);
    };
    await Promise.all(
      upTo(100).map((at) => transact(clients[at % clientCount].namespace("a"), body)),
    );
    assert.equal(await clients[0].kv.getNumber("an"), 100);
    assert.ok(runs <= (clientCount === 1 ? 200 : 500), `${runs} runs`);
  });
}

scenario("transact: nested and slow bodies finish", async ({ world, connect }) => {
  const client = connect();
  let runs = 0;
  await transact(client, async (txn) => {
    await increment(txn);
    if (++runs <= 3) await transact(client, increment);
  });
  const slow = (txn: Transaction) => increment(txn).then(() => world.sleep(2500));
  await Promise.all(upTo(4).map(() => transact(client, slow)));
  assert.equal(await client.kv.getNumber("n"), 8);
});

scenario("queue: a signal ends the loop after the running job", async ({ connect }) => {
  const queue = new Queue<string>(connect(), "q", { maxAttempts: 1 });
  for (const value of ["finished", "interrupted"]) await queue.push(value);
  for (const value of ["finished", "interrupted"]) {
    const stop = new AbortController();
    for await (const job of queue.jobs({ signal: stop.signal })) {
      assert.equal(job.value, value);
      stop.abort();
      if (value === "finished") await job.ack();
    }
  }
  assert.equal((await queue.take()).attempts, 1);
});

scenario("queue: stopping at any moment costs no attempt", async ({ world, connect }) => {
  const client = connect();
  const queue = new Queue(client, "q", { maxAttempts: 1 });
  const idle = queue[Symbol.asyncIterator]();
  const next = idle.next();
  await world.sleep(100);
  await idle.return();
  assert.equal((await next).done, true);
  const id = await queue.push(1);
  for (const step of upTo(30)) {
    for (const usesSignal of [true, false]) {
      const stop = new AbortController();
      const jobs = queue.jobs({ signal: stop.signal });
      const taken: Job<unknown>[] = [];
      void jobs.next().then(({ value }) => value && taken.push(value));
      await world.sleep(step / 2);
      // Without the signal, a job that has been yielded must be handed back.
      if (usesSignal) stop.abort();
      else if (taken.length > 0) await taken[0]!.handBack();
      await jobs.return();
      assert.deepEqual(await client.kv.keys("q/"), [`q/items/${id}`]);
    }
  }
});

scenario("queue: handBack costs no attempt, but an exception does", async (scene) => {
  const client = scene.connect();
  const queue = new Queue<string>(client, "q", { maxAttempts: 3, onError: silent });
  const id = await queue.push("poison");
  for (const attempts of [1, 2, 3]) {
    for await (const job of queue) {
      await job.handBack();
      break;
    }
    await (await queue.tryTake())!.handBack();
    await assert.rejects(
      async () => {
        for await (const job of queue) throw new Error(`${job.id} ${job.attempts}`);
      },
      new Error(`${id} ${attempts}`),
    );
  }
  assert.deepEqual(await client.kv.keys("q/"), [`q/dead/${id}`]);
});

scenario("an operation that a transaction would lose is refused", async ({ connect }) => {
  const client = connect();
  const queue = new Queue(client, "q");
  await queue.push("first", { id: "x" });
  await using job = await queue.take();
  const again = await queue.pushOp("again", { id: "x" });
  const both = async () => client.kv.runTxn({ success: [again, job.ackOp()] });
  await assert.rejects(both, /two operations for the job q\/ids\/x/);
  await assert.rejects(async () => client.kv.runTxn({ failure: [job.ackOp()] }), /else branch/);
  const { value: ended } = await transact(client, async (txn) => txn);
  assert.throws(() => ended.add(again), /has already returned/);
  assert.throws(() => ended.put("k", "v"), /has already returned/);
  assert.throws(() => ended.delete("k"), /has already returned/);
  assert.equal(await queue.size(), 1);
});

scenario("a job's own acknowledgement does not abort its signal", async ({ world, connect }) => {
  const client = connect();
  const queue = new Queue(client, "q");
  await queue.push("job");
  const job = await queue.take();
  await world.sleep(1000);
  await transact(client, async (txn) => txn.add(job.ackOp()), { signal: job.signal });
  await world.sleep(1000);
  assert.equal(job.signal.aborted, false);
  await assert.rejects(job.ack(ops.put("again", "")), NotOwnerError);
  await job.release();
  assert.deepEqual(await client.kv.keys("q/"), []);
});

scenario("queue: a delayed job waits, and holds up no other", async ({ world, connect }) => {
  const client = connect();
  const queue = new Queue(client, "q");
  const startMs = world.clock.monotonicMs();
  for (const _ of upTo(3)) await queue.push("later", { delayMs: 4500, id: "x" });
  assert.equal((await client.lease.list()).leases.length, 1);
  await queue.push("now");
  assert.equal((await queue.take()).value, "now");
  const job = await queue.take();
  assert.ok(world.clock.monotonicMs() - startMs >= 4500);
  assert.equal(job.attempts, 1);
});

scenario("queue: an id is taken for as long as its job exists", async ({ connect }) => {
  const client = connect();
  const queue = new Queue<number>(client, "q", { maxAttempts: 1, onError: silent });
  const id = "订单/1";
  for (const end of ["deletion", "ack", "release"] as const) {
    assert.deepEqual(await Promise.all([1, 1].map((n) => queue.push(n, { id }))), [id, id]);
    await using job = await queue.take();
    assert.equal(job.id, id);
    await queue.push(2, { id });
    assert.equal(await queue.size(), 1);
    await (end === "deletion" ? client.kv.delete("q/items/", { prefix: true }) : job[end]());
  }
  assert.equal(await client.kv.count("q/ids/"), 0);
});

/** The consumers' calls for each of 96 jobs, which are pushed `gapMs` apart or all beforehand. */
async function callsPerJob({ world, connect }: Scene, consumers: number, gapMs: number) {
  const name = `q${consumers}`;
  const queue = new Queue<number>(connect(), name);
  const push = async (): Promise<void> => {
    for (const value of upTo(96)) await queue.push(value).then(() => world.sleep(gapMs));
  };
  if (gapMs === 0) await push();
  let watches = 0;
  let done = 0;
  const methods = ["Range", "Txn", "LeaseGrant", "LeaseRevoke"];
  const served = (): number => methods.reduce((sum, method) => sum + world.served(method), watches);
  const before = served();
  const stop = new AbortController();
  const loops = upTo(consumers).map(async () => {
    const client = connect();
    const watch = client.watch.bind(client);
    client.watch = (...args) => {
      watches += 1;
      return watch(...args);
    };
    for await (const job of new Queue(client, name).jobs({ signal: stop.signal })) {
      await world.sleep(20);
      await job.ack();
      if (++done === 96) stop.abort();
    }
  });
  await Promise.all([...loops, ...(gapMs === 0 ? [] : [push()])]);
  const callsPerPush = gapMs === 0 ? 0 : 3;
  return (served() - before) / 96 - callsPerPush;
}

for (const [load, gapMs] of Object.entries({ backlog: 0, trickle: 50 })) {
  scenario(`queue: 32 consumers of a ${load} at most double the calls`, async (scene) => {
    const alone = await callsPerJob(scene, 1, gapMs);
    const together = await callsPerJob(scene, 32, gapMs);
    assert.ok(together <= 2 * alone, `${together} calls, and ${alone} alone`);
  });
}

/** Enqueues one job for each tick, and records under which leadership it did so. */
async function schedule({ world }: Scene, client: Client, leadership: Leadership): Promise<never> {
  const queue = new Queue<number>(client, "q");
  for (;;) {
    const enqueue = async (txn: Transaction): Promise<void> => {
      const tick = ((await txn.getNumber("tick")) ?? 0) + 1;
      // The work ignores its signal and stalls, so only the condition can stop it.
      await world.sleep(world.prng.below(6) === 0 ? 6000 : 300);
      txn.put("tick", tick);
      txn.put(`by/${tick}`, leadership.key);
      txn.add(await queue.pushOp(tick));
    };
    await transact(client, enqueue, { if: [leadership.isLeader()] });
  }
}

async function work({ world }: Scene, client: Client, signal: AbortSignal): Promise<void> {
  const queue = new Queue<number>(client, "q", { ttl: 3, onError: silent });
  for await (const job of queue.jobs({ signal })) {
    await world.sleep(world.prng.below(500));
    await transact(client, async (txn) => {
      await increment(txn, `done/${job.value}`);
      txn.add(job.ackOp());
    }).catch((error: unknown) => {
      if (!(error instanceof EtcdError || error instanceof NotOwnerError)) throw error;
    });
  }
}

for (let seed = SEED; seed < SEED + ROUNDS; seed += 1) {
  scenario(
    `each tick is enqueued by the leader, and done once (SEED=${seed} ROUNDS=1)`,
    async (scene) => {
      const { world, connect } = scene;
      const { prng } = world;
      const { kv } = connect();
      const stopLeaders = new AbortController();
      const stopWorkers = new AbortController();
      const clients = upTo(3).map(() => connect());
      const options = { ttl: 3, signal: stopLeaders.signal, onError: silent };
      const leaders = clients.map((client) => {
        delayWrites(world, client, () => (prng.below(12) === 0 ? prng.below(5000) : null));
        const lead = async (leadership: Leadership): Promise<void> => {
          leadership.signal.addEventListener("abort", () => {
            if (stopLeaders.signal.aborted) void leadership.resign();
          });
          await schedule(scene, client, leadership);
        };
        return new Election(client, "e").run("v", lead, options);
      });
      const workers = clients.map((client) => work(scene, client, stopWorkers.signal));
      let backup = world.backUp();
      for (const fault of upTo(10)) {
        await world.sleep(prng.below(4000));
        world.reset(2 + prng.below(3));
        if (fault === 2) backup = world.backUp();
        if (fault === 4) await world.restartMember(2000, backup);
        else if (fault === 7) await world.restartMember(5000);
        else if (fault % 3 === 0) await kv.delete("e/", { prefix: true });
        else world.isolate(2 + prng.below(3));
        await world.sleep(prng.below(5000));
        world.net.heal();
      }
      stopLeaders.abort();
      await Promise.all(leaders);
      await world.sleep(120_000);
      stopWorkers.abort();
      await Promise.all(workers);
      const ticks = (await kv.getNumber("tick"))!;
      assert.ok(ticks > 5, `${ticks} ticks`);
      const expected = Object.fromEntries(upTo(ticks).map((at) => [`done/${at + 1}`, "1"]));
      assert.deepEqual(await kv.getAllText("done/"), expected);
      assert.deepEqual(await kv.keys("q/"), []);
      for (const write of await kv.getAll("by/")) {
        const [leader] = await kv.getAll("e/", {
          revision: write.modRevision,
          sortTarget: "create",
        });
        assert.equal(leader?.keyText(), write.text());
      }
    },
    seed,
  );
}
