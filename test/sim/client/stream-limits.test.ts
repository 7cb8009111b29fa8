/** More watches than the server has streams on one connection, as behind HAProxy. */
import assert from "node:assert/strict";
import { Mutex, Session } from "../../../src/client/index.ts";
import { collect, scenario } from "./scenario.ts";

const ENDPOINT = "server:2379";

for (const [limit, count, options] of [
  [100, 140, {}],
  [1, 5, {}],
  [2, 5, {}],
  [8, 30, { endpoints: [ENDPOINT, ENDPOINT] }],
  [8, 30, { readReplicas: [ENDPOINT] }],
  [8, 30, { endpoints: undefined, clusters: [[ENDPOINT]] }],
] as const) {
  const name = `${count} watches at a limit of ${limit} streams, with ${JSON.stringify(options)}`;
  scenario(name, async ({ world, connect }) => {
    world.flags = { maxConcurrentStreams: limit };
    await world.restartMember();
    const client = connect(options);
    const loops = Array.from({ length: count }, () => collect(client.watch("k")));
    const lock = await new Mutex(await Session.open(client, { ttl: 3 }), "m").lock();
    for (const round of [1, 2]) {
      await client.kv.put("k", round, { timeoutMs: 2000 });
      await world.sleep(4000);
      assert.equal(await client.kv.getNumber("k", { timeoutMs: 100 }), round);
      assert.equal(loops.filter(({ seen }) => seen.length === round).length, count);
      assert.equal(lock.signal.aborted, false, "the lease is renewed");
      world.reset(1);
      await world.sleep(10);
    }
    await client.kv.delete(lock.key);
    await world.sleep(1000);
    assert.equal(lock.signal.aborted, true);
  });
}
