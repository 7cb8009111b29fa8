import assert from "node:assert/strict";
import { fc } from "../../src/base/testing/fast-check.ts";
import { isWaiter, waitQueues } from "../../console/src/lib/wait-queues.ts";
import { type Client, Election, Mutex, ReadWriteLock, Semaphore } from "../../src/client/index.ts";
import { scenario } from "../sim/client/scenario.ts";

type Acquire = (client: Client, name: string) => Promise<{ readonly key: string }>;

/** What the console may call a recipe, and the ways to acquire it. */
const RECIPES: readonly (readonly [kind: string, ...ways: Acquire[]])[] = [
  ["Lock", (client, name) => new Mutex(client, name).lock()],
  ["Election", (client, name) => new Election(client, name).campaign("node")],
  ["Unknown", (client, name) => new Election(client, name).campaign("2")],
  ["Semaphore", (client, name) => new Semaphore(client, name, 2).acquire()],
  [
    "Read-write lock",
    (client, name) => new ReadWriteLock(client, name).readLock(),
    (client, name) => new ReadWriteLock(client, name).writeLock(),
  ],
];

const CASE = fc.record({
  recipe: fc.constantFrom(...RECIPES),
  turns: fc.array(fc.nat(), { minLength: 1, maxLength: 4 }),
  hasOlderKey: fc.constantFrom(false, false, false, true),
});

scenario(
  "the console names the holders that the recipes have chosen",
  async ({ world, connect }) => {
    const client = connect();
    const cases = await fc.sample(CASE, { numRuns: 40, seed: 1 });
    for (const [at, { recipe, turns, hasOlderKey }] of cases.entries()) {
      const [kind, ...ways] = recipe;
      const name = `queue${at}`;
      if (hasOlderKey) await client.kv.put(`${name}/other`, "2");
      const holders: string[] = [];
      for (const turn of turns) {
        // Those that still wait fail when the client closes.
        ways[turn % ways.length]!(client, name).then(
          ({ key }) => holders.push(key),
          () => {},
        );
        await world.sleep(200);
      }
      const { kvs } = await client.kv.range(`${name}/`, { prefix: true });
      const keys = kvs.map((kv) => ({
        key: kv.keyText(),
        value: kv.text(),
        createRevision: kv.createRevision,
        lease: String(kv.lease),
      }));
      const shown = waitQueues(keys.filter(isWaiter), () => keys.length).map((queue) => [
        queue.kind,
        queue.holders && queue.waiters.slice(0, queue.holders).map(({ key }) => key),
      ]);
      assert.deepEqual(shown, [[kind, hasOlderKey || kind === "Unknown" ? null : holders]], name);
    }
  },
);

scenario("the console names the holders of nested locks", async ({ world, connect }) => {
  const client = connect();
  const held: string[] = [];
  for (const name of ["a", "a/nightly", "b/nightly", "b", "db/write", "log/read"]) {
    // One that still waits fails when the client closes.
    new Mutex(client, name).lock().then(
      ({ key }) => held.push(key),
      () => {},
    );
    await world.sleep(200);
  }
  const keys = (await client.kv.range("", { prefix: true })).kvs.map((kv) => ({
    key: kv.keyText(),
    value: kv.text(),
    createRevision: kv.createRevision,
    lease: String(kv.lease),
  }));
  const countBelow = (folder: string) => keys.filter(({ key }) => key.startsWith(folder)).length;
  const shown = waitQueues(keys, countBelow).flatMap(({ folder, waiters, holders }) => {
    assert.notEqual(holders, null, folder);
    return waiters.slice(0, holders!).map(({ key }) => key);
  });
  assert.deepEqual(shown.sort(), held.sort());
});
