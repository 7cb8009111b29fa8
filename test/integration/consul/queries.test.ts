// Indexes, blocking queries and consistency.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../src/base/prng.ts";
import { testMember } from "../../../src/embed/testing.ts";
import { until } from "../../until.ts";
import { RandomClient, randomWrite, READS } from "./random-requests.ts";
import { type Rig, startAgent } from "./rig.ts";

/** Until the returned function is called, the agent gets no batch of any watch that it opens. */
function stallWatches({ client }: Rig): () => void {
  const original = client.watch.bind(client);
  const { promise, resolve } = Promise.withResolvers<void>();
  client.watch = async function* (key, options) {
    await promise;
    yield* original(key, options);
  };
  return resolve;
}

test("a client that only makes blocking queries sees every change", async (t) => {
  const { endpoints } = await testMember(t);
  const a = await startAgent(t, endpoints);
  const b = await startAgent(t, endpoints, { node: "b" });
  const random = new Prng(1);
  const writer = new RandomClient(a.http);
  const reads = READS.filter((line) => !/raw|keys|tag|db|n2|kv\/(ab|é|a\/b\/c)/.test(line));
  const block = (line: string, index: number) =>
    b.http.send(`${line}${line.includes("?") ? "&" : "?"}index=${index}`).catch(() => null);
  const views = await Promise.all(
    reads.map(async (line) => {
      const last = await b.http.send(line);
      return { line, last, next: block(line, last.index) };
    }),
  );
  for (let step = 0; step < 120; step++) {
    const request = randomWrite(random, step >= 80);
    await writer.send(request);
    const check = async (view: (typeof views)[number]): Promise<void> => {
      const now = await a.http.send(view.line);
      if (now.text !== view.last.text) assert.ok(now.index > view.last.index, view.line);
      // A query that was sent after a change which it cannot see returns the same answer at once.
      while (now.text !== view.last.text && now.index > view.last.index) {
        view.last = (await view.next)!;
        view.next = block(view.line, view.last.index);
      }
      assert.equal(
        (await b.http.send(view.line)).index,
        now.index,
        `${view.line} after ${JSON.stringify(request)}`,
      );
      assert.equal(view.last.text, now.text, `${view.line} after ${JSON.stringify(request)}`);
    };
    await Promise.all(views.map(check));
  }
});

test("a deletion that an agent has not seen still raises the index, at every agent", async (t) => {
  const { endpoints, client } = await testMember(t);
  const a = await startAgent(t, endpoints);
  for (const key of ["d/1", "d/2"]) await a.http.ok(`PUT kv/${key}`);
  const { index } = await a.http.send("GET kv/d?keys");
  await client.kv.delete("consul/kv/d/2");
  const b = await startAgent(t, endpoints, { node: "b" });
  const answer = await b.http.send(`GET kv/d?keys&index=${index}&wait=1ms`);
  assert.ok(answer.index > index);
  await a.http.ok("PUT kv/other");
  assert.equal((await a.http.send("GET kv/d?keys")).index, answer.index);
});

test("a lagging agent answers only stale reads, and survives a compaction", async (t) => {
  const { endpoints, client } = await testMember(t);
  const a = await startAgent(t, endpoints);
  await a.http.ok("PUT kv/k", "old");
  const resume = stallWatches(a);
  await client.kv.delete("consul/state/epoch");
  await until(() => client.kv.exists("consul/state/epoch"));
  await client.kv.delete("consul/kv/k");
  await client.kv.compact((await client.kv.put("other", "")).header.revision);
  const { index, text } = await a.http.send("GET kv/k?raw&stale");
  assert.equal(text, "old");
  const blocked = a.http.send(`GET kv/k?stale&index=${index}`);
  for (const answer of await Promise.all(
    ["", "consistent", "max_stale=1ns"].map((mode) => a.http.send(`GET kv/k?${mode}`)),
  )) {
    assert.match(`${answer.status} ${answer.text}`, /^500 No cluster leader/);
  }
  assert.equal((await a.http.send("GET kv/k?stale")).headers["x-consul-knownleader"], "false");
  assert.equal(await a.http.ok("GET status/leader"), "");
  resume();
  assert.equal((await blocked).status, 404);
});

test("malformed records count as absent, and can be replaced", async (t) => {
  const { endpoints, client } = await testMember(t);
  const a = await startAgent(t, endpoints);
  const dirs = [
    "keys",
    "delays",
    "sessions",
    "renewals",
    "nodes",
    "agents",
    "services/a",
    "checks/a",
  ];
  const keys = [
    ...dirs.map((dir) => `consul/state/${dir}/x`),
    "services/x/x",
    "services/.failing/x/x",
  ];
  for (const value of [
    "{",
    "null",
    "[]",
    '{"Node":"a","ID":"y","CheckID":1,"Flags":"-","Addr":7}',
  ]) {
    for (const key of keys) await client.kv.put(key, value);
    await a.advance(0);
    assert.deepEqual(await a.http.ok("GET catalog/services"), { consul: [] });
    assert.deepEqual(await a.http.ok("GET session/list"), []);
  }
  await a.http.ok("PUT agent/service/register", { Name: "x" });
  assert.equal(await a.http.ok(`PUT kv/x?acquire=${await a.http.session()}`), true);
});

test("keys cannot take the memory that the catalog needs", async (t) => {
  const { http } = await startAgent(t, (await testMember(t)).endpoints, { memoryBytes: 1 });
  const statuses = new Set<number>();
  for (let at = 0; at < 16; at++)
    statuses.add((await http.send(`PUT kv/${at}`, "x".repeat(500_000))).status);
  assert.deepEqual([...statuses], [200, 507]);
  await http.ok("PUT agent/service/register", { Name: "web" });
  await http.ok("DELETE kv/?recurse");
  await http.ok("PUT kv/k");
});

test("a burst of large registrations cannot fill the memory", async (t) => {
  const { endpoints } = await testMember(t);
  const { http } = await startAgent(t, endpoints, { memoryBytes: 1 });
  // Each check repeats the tags, so an instance takes 2 MB.
  const body = {
    Tags: ["x".repeat(30_000)],
    Checks: Array.from({ length: 32 }, () => ({ TTL: "1h" })),
  };
  await Promise.all(
    Array.from({ length: 16 }, (_, at) =>
      http.send("PUT agent/service/register", { ...body, Name: `s${at}` }),
    ),
  );
  assert.notDeepEqual(await http.ok("GET agent/services"), {});
});

test("a mistaken request is refused, and changes nothing", async (t) => {
  const { http } = await startAgent(t, (await testMember(t)).endpoints);
  await http.ok("PUT kv/app/k");
  for (const [line, body] of [
    ["DELETE kv//?recurse"],
    ["DELETE kv/app//?recurse"],
    ["DELETE kv?recurse"],
    ["PUT kv/http://host"],
    ["PUT catalog/deregister", { Node: "a", Service: "web" }],
    ["PUT agent/service/register", { Name: "web", Check: { URL: "http://host" } }],
    ["PUT agent/service/register", { Name: "web", TaggedAddresses: { lan: { Port: 1e30 } } }],
    ["PUT session/create", { LockDelay: 1e30 }],
  ] as const) {
    assert.equal((await http.send(line, body)).status, 400, line);
  }
  assert.deepEqual(await http.ok("GET kv//?keys"), ["app/k"]);
});
