import assert from "node:assert/strict";
import { test } from "node:test";
import {
  type Client,
  EtcdError,
  type Isolation,
  ops,
  transact,
  type Transaction,
} from "../../../src/client/index.ts";
import { ClientWorld } from "./world.ts";

const SEED = Number(process.env["SEED"] ?? 20_261_219);
const ACCOUNTS = ["a", "b", "c", "d"];
const START = 100;

const text = (value: Uint8Array | null): string => Buffer.from(value ?? []).toString();

async function balance(txn: Transaction, account: string): Promise<number> {
  return Number(text(await txn.get(account)));
}

async function move(
  client: Client,
  from: string,
  to: string,
  isolation?: Isolation,
): Promise<void> {
  const options = isolation === undefined ? {} : { isolation };
  await transact(
    client,
    async (txn) => {
      const [source, target] = await Promise.all([balance(txn, from), balance(txn, to)]);
      const all = await Promise.all(ACCOUNTS.map((account) => balance(txn, account)));
      const sum = all.reduce((total, each) => total + each, 0);
      if (isolation !== "repeatable-reads") assert.equal(sum, START * ACCOUNTS.length);
      if (source === 0) return;
      txn.put(from, String(source - 1));
      txn.put(to, String(target + 1));
      assert.equal(await balance(txn, from), source - 1, "its own writes are seen");
    },
    options,
  );
}

test(`concurrent transfers lose nothing and see consistent snapshots (seed ${SEED})`, async () => {
  const world = await ClientWorld.start(SEED);
  const clients = [world.connect(), world.connect(), world.connect()];
  const [first] = clients;
  const start = ACCOUNTS.map((account) => ops.put(account, String(START)));
  await world.until(
    first!.kv
      .txn()
      .then(...start)
      .commit(),
  );
  for (const isolation of [undefined, "serializable", "repeatable-reads"] as const) {
    const work = clients.flatMap((client) =>
      [0, 1, 2].map(async () => {
        for (let times = 0; times < 10; times += 1) {
          const at = world.prng.below(ACCOUNTS.length);
          const to = (at + 1 + world.prng.below(ACCOUNTS.length - 1)) % ACCOUNTS.length;
          await move(client, ACCOUNTS[at]!, ACCOUNTS[to]!, isolation);
        }
      }),
    );
    await world.until(Promise.all(work));
    const kvs = await world.until(first!.kv.getAll(""));
    const sum = kvs.reduce((total, { value }) => total + Number(text(value)), 0);
    assert.equal(sum, START * ACCOUNTS.length, isolation ?? "by default");
  }
  for (const client of clients) client.close();
});

/**
 * Two concurrent transactions, each of which reads what the other one writes. Returns the number of
 * keys that exist afterwards; only one transaction may succeed if they are isolated.
 */
async function writeSkew(
  client: Client,
  world: ClientWorld,
  isolation: Isolation,
): Promise<number> {
  await world.until(client.kv.delete("", { prefix: true }));
  const runs = { count: 0 };
  const sit = (own: string, other: string): Promise<unknown> =>
    transact(
      client,
      async (txn) => {
        runs.count += 1;
        if ((await txn.get(other)) === null) txn.put(own, "x");
      },
      { isolation },
    );
  await world.until(Promise.all([sit("one", "two"), sit("two", "one")]));
  return (await world.until(client.kv.getAll(""))).length;
}

test("what each level of isolation keeps away", async () => {
  const world = await ClientWorld.start(SEED);
  const client = world.connect();
  const serial = ["serializable-snapshot", "serializable", "repeatable-reads"] as const;
  for (const isolation of serial) {
    assert.equal(await writeSkew(client, world, isolation), 1, isolation);
  }
  assert.equal(await writeSkew(client, world, "read-committed"), 2);
  // A key that the transaction only writes, and that another client writes after its first read.
  for (const isolation of ["serializable-snapshot", "serializable"] as const) {
    let runs = 0;
    const blind = transact(
      client,
      async (txn) => {
        runs += 1;
        await txn.get("read");
        if (runs === 1) await client.kv.put("written", "by another");
        txn.put("written", "x");
      },
      { isolation },
    );
    await world.until(blind);
    assert.equal(runs, isolation === "serializable" ? 1 : 2, isolation);
  }
  client.close();
});

test("a body that throws, and a signal, leave nothing behind", async () => {
  const world = await ClientWorld.start(SEED);
  const client = world.connect();
  const fault = new Error("no");
  const thrown = transact(client, async (txn) => {
    txn.put("k", "v");
    void txn.get("never awaited");
    await txn.get("k");
    throw fault;
  });
  await assert.rejects(world.until(thrown), fault);
  const stop = new AbortController();
  const stopped = transact(client, () => new Promise(() => {}), { signal: stop.signal });
  world.clock.startTimer(50, () => stop.abort());
  await assert.rejects(
    world.until(stopped),
    (error) => error instanceof EtcdError && error.code === "Canceled",
  );
  assert.equal(await world.until(client.kv.get("k")), null);
  client.close();
});

test("of several reads in flight all may fail: only the transaction does", async () => {
  const world = await ClientWorld.start(SEED);
  const client = world.connect();
  const failing = transact(client, async (txn) => {
    const reads = [txn.get("a"), txn.get("b"), txn.revision("c")];
    for (const read of reads) await read;
  });
  client.close();
  // If a rejection was left unhandled, the test would fail.
  await assert.rejects(
    world.until(failing),
    (error) => error instanceof EtcdError && error.code === "Canceled",
  );
});

test("what was read is gone by compaction: it starts anew", async () => {
  const world = await ClientWorld.start(SEED);
  const client = world.connect();
  let runs = 0;
  const slow = transact(
    client,
    async (txn) => {
      await txn.get("a");
      runs += 1;
      if (runs === 1) {
        const { header } = await client.kv.put("b", "new");
        await client.kv.compact(header.revision);
      }
      return text(await txn.get("b"));
    },
    { keys: ["a"] },
  );
  assert.equal((await world.until(slow)).value, "new");
  client.close();
});

test("a body that meets a compaction elsewhere is not run for ever", async () => {
  const world = await ClientWorld.start(SEED);
  const client = world.connect();
  const { header } = await world.until(client.kv.put("a", "1"));
  await world.until(client.kv.put("a", "2"));
  await world.until(client.kv.compact(header.revision + 1));
  let runs = 0;
  const reading = transact(client, async () => {
    runs += 1;
    if (runs === 10) throw new Error("run again and again");
    return client.kv.get("a", { revision: header.revision });
  });
  await assert.rejects(
    world.until(reading),
    (error) => error instanceof EtcdError && error.code === "Compacted",
  );
  assert.equal(runs, 1);
  client.close();
});
