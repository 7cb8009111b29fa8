// The gRPC proxy moves watches, and their clients notice nothing
// (docs/design/programs.md#the-grpc-proxy).
import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../src/base/prng.ts";
import { sized } from "../../../src/base/testing/tier.ts";
import { Client } from "../../../src/client/index.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import { virtualPlatform } from "../../../src/sim/world/client-platform.ts";
import { NAMES } from "../client/three-members.ts";
import { isRepeated } from "../go-client.ts";
import { PROXY, type ProxyCall, ProxyWorld, putRequest } from "./world.ts";

const SEEDS = sized({ quick: 1, full: Number(process.env["SEEDS"] ?? 6) });
/** A watch that has moved delivers within this time. */
const MOVE_MS = 4500;
const NEEDS_LEADER = { hasleader: "true" };
const SHORT_TOKENS = { authToken: { kind: "simple", ttlMs: 3000 } } as const;

for (const fault of ["freeze", "cut"] as const) {
  test(`an idle watch of a user survives a compaction and a ${fault}, and sees neither`, () =>
    ProxyWorld.run(async (world) => {
      await world.enableAuth();
      const watch = await world.watch(["k"], await world.logIn("root"));
      const sick = world.watched;
      using client = world.direct(sick);
      for (const _ of NAMES) await client.kv.put("other", "");
      await client.kv.compact((await client.kv.put("other", "")).header.revision);
      await world.sleep(1500);
      world[fault](sick);
      await world.sleep(MOVE_MS);
      const { header } = await client.kv.put("k", "");
      await world.sleep(100);
      assert.deepEqual(watch.kinds, ["created", "events"]);
      assert.deepEqual(watch.revisions, [header.revision]);
    }));
}

test("a watch stays at its frozen member if the others have compacted what it needs", () =>
  ProxyWorld.run(async (world) => {
    const watch = await world.watch(["k"]);
    const sick = world.watched;
    using client = world.direct(sick);
    await client.kv.get("k");
    const thaw = world.freeze(sick);
    const { header } = await client.kv.put("k", "");
    await client.kv.compact((await client.kv.put("other", "")).header.revision);
    await world.sleep(8000);
    assert.deepEqual(watch.kinds, ["created"]);
    const later = await world.watch(["k"]);
    const last = await client.kv.put("k", "");
    await world.sleep(100);
    assert.deepEqual(later.revisions, [last.header.revision], "a new watch does not join it");
    thaw();
    await world.sleep(3000);
    assert.deepEqual(watch.revisions, [header.revision, last.header.revision]);
    assert.equal(watch.end, null);
  }));

// Older etcd would accept the watch, although it has removed the deletions of that revision.
test("a watch stays if exactly its next revision is the compacted one", () =>
  ProxyWorld.run(async (world) => {
    const watch = await world.watch(["k"]);
    const sick = world.watched;
    using client = world.direct(sick);
    await client.kv.get("k");
    const thaw = world.freeze(sick);
    const { header } = await client.kv.put("k", "");
    await client.kv.compact(header.revision);
    await world.sleep(MOVE_MS);
    assert.deepEqual(watch.kinds, ["created"]);
    thaw();
    await world.sleep(3000);
    assert.deepEqual(watch.revisions, [header.revision]);
  }));

for (const user of ["app", "root"]) {
  const outcome = user === "app" ? "moves with that token" : "stays";
  test(`a watch of app has an expired token, and ${user} has logged in since: it ${outcome}`, () =>
    ProxyWorld.run(
      async (world) => {
        await world.enableAuth(["root", "app"]);
        const watch = await world.watch(["k"], await world.logIn("app"));
        await world.sleep(6000);
        const sick = world.watched;
        using client = world.direct(sick);
        const login = await world.logIn(user);
        const thaw = world.freeze(sick);
        for (let ms = 0; ms < MOVE_MS; ms += 250) {
          void world.call("etcdserverpb.KV/Put", putRequest("other"), login);
          await world.sleep(250);
        }
        await client.kv.put("k", "");
        await world.sleep(100);
        assert.equal(watch.revisions.length, user === "app" ? 1 : 0);
        thaw();
        await world.sleep(3000);
        assert.deepEqual(watch.kinds, ["created", "events"]);
        assert.equal(watch.end, null);
      },
      { flags: SHORT_TOKENS },
    ));
}

test("a merged watch moves with any of its users whose token is valid", () =>
  ProxyWorld.run(async (world) => {
    await world.enableAuth(["root", "app"]);
    const root = await world.logIn("root");
    const watch = await world.watch(["k"], root);
    await world.watch(["k"], await world.logIn("app"));
    await world.sleep(1500);
    const sick = world.watched;
    using client = world.direct(sick);
    await client.auth.userDelete("app");
    world.freeze(sick);
    await world.sleep(MOVE_MS);
    await client.kv.put("k", "");
    await world.sleep(100);
    assert.deepEqual(watch.kinds, ["created", "events"]);
  }));

for (const fault of ["freeze", "reset"]) {
  test(`after a ${fault}, a progress request is answered although nothing was written since`, () =>
    ProxyWorld.run(async (world) => {
      const watch = await world.watch(["k"]);
      const sick = world.watched;
      using client = world.direct(sick);
      const { header } = await client.kv.put("other", "");
      await world.sleep(1500);
      if (fault === "freeze") world.freeze(sick);
      else world.net.reset(PROXY, sick);
      await world.sleep(MOVE_MS);
      world.requestProgress(watch);
      await world.sleep(100);
      assert.deepEqual(watch.kinds, ["created", "progress"]);
      assert.equal(watch.responses[1]!.header!.revision, header.revision);
    }));
}

test("a busy watch that has stayed through a long silence gets progress again", () =>
  ProxyWorld.run(async (world) => {
    const watch = await world.watch(["k"]);
    using client = world.direct(world.watched);
    world.net.partition([PROXY], NAMES);
    for (let ms = 0; ms < 16_000; ms += 50) {
      if (ms === 8000) world.net.heal();
      if (ms === 15_000) world.requestProgress(watch);
      await client.kv.put("k", "");
      await world.sleep(50);
    }
    assert.ok(watch.kinds.includes("progress"));
  }));

test("frequent progress requests do not keep a watch at a member that is cut off", () =>
  ProxyWorld.run(async (world) => {
    const watch = await world.watch(["k"]);
    const sick = world.watched;
    using client = world.direct(sick);
    world.cut(sick);
    const put = client.kv.put("k", "");
    for (let ms = 0; ms < MOVE_MS; ms += 100) {
      world.requestProgress(watch);
      await world.sleep(100);
    }
    assert.deepEqual(watch.revisions, [(await put).header.revision]);
  }));

for (const endpoints of [NAMES, NAMES.slice(0, 1)]) {
  test(`with ${endpoints.length} endpoints, only a long absence of the leader ends a watch`, () =>
    ProxyWorld.run(
      async (world) => {
        const strict = await world.watch(["k"], NEEDS_LEADER);
        const plain = await world.watch(["k"]);
        const heal = world.cut(...NAMES);
        await world.sleep(2500);
        // A watcher that has to subscribe again keeps the grace of its stream.
        for (const name of NAMES) world.net.reset(PROXY, name);
        await world.sleep(1500);
        heal();
        await world.sleep(5000);
        assert.equal(strict.end, null);
        world.cut(...NAMES);
        await world.sleep(8000);
        assert.equal(strict.end, "etcdserver: no leader");
        assert.equal(plain.end, null);
        assert.deepEqual(plain.kinds, ["created"]);
      },
      { endpoints },
    ));
}

test("a watch that a restore has left ahead of the store ends, and a later one works", () =>
  ProxyWorld.run(async (world) => {
    const watch = await world.watch(["k"]);
    using client = world.direct("");
    for (const key of ["k", "k", "a", "a", "a", "a", "a"]) await client.kv.put(key, "");
    await world.sleep(500);
    const restore = world.backUp();
    for (let revision = 9; revision <= 30; revision++) await client.kv.put("other", "");
    const next = await world.watch(["idle"], {}, 31);
    await world.sleep(1500);
    await restore();
    await world.sleep(MOVE_MS);
    assert.deepEqual(watch.revisions, [2, 3]);
    for (const { responses } of [watch, next]) {
      assert.equal(responses.at(-1)!.compactRevision, 8);
      assert.match(responses.at(-1)!.cancelReason, /fell from 30 to 8, as after a restore/u);
    }
    const later = await world.watch(["k"], {}, 9);
    for (const key of ["k", "k"]) await client.kv.put(key, "");
    await world.sleep(100);
    assert.deepEqual(later.revisions, [9, 10]);
  }));

test("a watch that resumes at a member that only lags goes on", () =>
  ProxyWorld.run(async (world) => {
    const watch = await world.watch(["k"]);
    const first = world.watched;
    const lagging = NAMES.find((name) => name !== first && name !== world.leader)!;
    using client = world.direct(lagging);
    const heal = world.cut(lagging);
    for (const key of ["k", "k"]) await client.kv.put(key, "");
    await world.sleep(100);
    const others = NAMES.filter((name) => name !== lagging);
    world.net.partition([PROXY], others);
    for (const name of others) world.net.reset(PROXY, name);
    await world.sleep(9000);
    assert.equal(world.metric(lagging, "etcd_debugging_mvcc_watcher_total"), 1);
    heal();
    await client.kv.put("k", "");
    await world.sleep(8000);
    assert.deepEqual(watch.revisions, [2, 3, 4]);
    assert.ok(!watch.kinds.includes("canceled"));
    assert.equal(watch.end, null);
  }));

/** Checks that each watcher of `call` has had `expected`, and that no progress was ahead of it. */
function judge(call: ProxyCall, expected: readonly (readonly number[])[], requests: number): void {
  assert.equal(call.end, null);
  assert.equal(call.kinds.filter((kind) => kind === "created").length, expected.length);
  assert.ok(!call.kinds.includes("canceled"));
  for (const [at, revisions] of expected.entries()) {
    const received: number[] = [];
    let notifications = 0;
    for (const { watchId, created, events, header } of call.responses) {
      if (created || (watchId !== BigInt(at) && watchId !== -1n)) continue;
      received.push(...events.map(({ kv }) => kv!.modRevision));
      if (events.length > 0) continue;
      notifications += 1;
      const claimed = revisions.filter((revision) => revision <= header!.revision);
      assert.deepEqual(received, claimed, "a notification names exactly what was received");
    }
    assert.deepEqual(received, revisions);
    assert.ok(notifications <= requests, "each notification was requested");
  }
}

/** Causes random faults, one at a time. A watch on a direct connection would survive each. */
async function causeFaults(world: ProxyWorld, prng: Prng): Promise<void> {
  for (let round = 0; round < 4; round++) {
    const name = prng.float() < 0.5 ? world.watched : NAMES[prng.uint32() % NAMES.length]!;
    const isFrozen = prng.float() < 0.6;
    const repair = isFrozen ? world.freeze(name) : world.cut(name);
    await world.sleep(1000 + prng.float() * (isFrozen ? 7000 : 2000));
    repair();
    await world.sleep(2000 + prng.float() * 2000);
  }
}

for (let seed = 1; seed <= SEEDS; seed++) {
  test(`seed ${seed}: random faults and compactions change no watch, and double no write`, () =>
    ProxyWorld.run(async (world) => {
      const prng = new Prng(seed);
      const asking = await world.watch(["a", "b", "idle"], NEEDS_LEADER);
      const plain = await world.watch(["a", "b", "idle"]);
      const slow = await world.watch(["a", "b", "c"]);
      using client = world.direct("");
      let requests = 0;
      const faults = { areOver: false };
      void causeFaults(world, prng).then(() => (faults.areOver = true));
      const put = async (key: string): Promise<void> => {
        const outcome = await world.call("etcdserverpb.KV/Put", putRequest(key));
        if (isRepeated("KV/Put", outcome)) await put(key);
      };
      const compact = async () => client.kv.compact((await client.kv.range("a")).header.revision);
      for (let step = 0; !faults.areOver; step++) {
        void put(`${["a", "b", "other"][prng.uint32() % 3]}${step}`);
        if (prng.float() < 0.3) {
          world.requestProgress(asking);
          requests += 1;
        }
        // A compaction may fail during a fault, or repeat the last one.
        if (prng.float() < 0.04) compact().catch(() => {});
        const readersChoice = prng.float();
        if (readersChoice < 0.05) slow.isReading = false;
        else if (readersChoice < 0.1) world.catchUp(slow);
        await world.sleep(prng.float() * 400);
      }
      world.catchUp(slow);
      await world.sleep(8000);
      const { kvs: stored } = await client.kv.range("a", { rangeEnd: "z" });
      for (const kv of stored) assert.equal(kv.version, 1, `${kv.keyText()} was written once`);
      const expected = ["a", "b", "idle"].map((prefix) =>
        stored
          .filter((kv) => kv.keyText().startsWith(prefix))
          .map(({ modRevision }) => modRevision)
          .sort((a, b) => a - b),
      );
      assert.ok(world.setAside.length > 0, "a member was set aside");
      judge(asking, expected, requests);
      judge(plain, expected, 0);
      judge(slow, expected, 0);
    }));
}

for (const token of ["refused", "held"]) {
  test(`after a restore, each watcher of a user gets an error, if its token is ${token}`, () =>
    ProxyWorld.run(async (world) => {
      await world.enableAuth();
      using client = world.direct("");
      await world.sleep(500);
      const restore = world.backUp();
      // A member holds a token until its log has reached the index in it.
      let login = await world.logIn("root");
      for (let at = 0; at < 30; at++) await client.kv.put("other", "");
      if (token === "held") login = await world.logIn("root");
      const watch = await world.watch(["k", "l"], login);
      await client.kv.put("k", "");
      await world.sleep(1500);
      await restore();
      await world.sleep(15_000);
      const ended = watch.responses.filter(({ compactRevision }) => compactRevision > 0);
      assert.deepEqual(new Set(ended.map(({ watchId }) => watchId)), new Set([0n, 1n]));
    }));
}

test("a watch that starts above the store's revision is no sign of a restore", () =>
  ProxyWorld.run(async (world) => {
    await world.enableAuth();
    const watch = await world.watch(["k"], await world.logIn("root"), 1000);
    await world.sleep(500);
    await world.backUp()();
    await world.sleep(15_000);
    assert.deepEqual(watch.kinds, ["created"]);
  }));

test("new watchers of a call are created although one member has forgotten its token", () =>
  ProxyWorld.run(
    async (world) => {
      await world.enableAuth();
      const login = await world.logIn("root");
      const watch = await world.watch(["k"], login);
      // The token stays in use at one member, and expires at the others.
      const platform = virtualPlatform(world, "direct");
      using client = new Client({ endpoints: [NAMES[0]!], token: login["token"]!, platform });
      for (let second = 0; second < 6; second++) {
        await client.kv.get("k");
        await world.sleep(1000);
      }
      for (const key of NAMES) {
        const value = { ...pb.createWatchCreateRequest(), key: Buffer.from(key) };
        const requestUnion = { case: "createRequest", value } as const;
        world.send(watch, pb.encodeWatchRequestToBytes({ requestUnion }));
      }
      await world.sleep(500);
      assert.deepEqual(watch.kinds, ["created", "created", "created", "created"]);
    },
    { flags: SHORT_TOKENS },
  ));

test("a call ends for a new login if only a frozen member may know its token", () =>
  ProxyWorld.run(
    async (world) => {
      await world.enableAuth();
      const watch = await world.watch(["k"], await world.logIn("root"));
      await world.sleep(4500);
      world.freeze(NAMES[2]!);
      const value = { ...pb.createWatchCreateRequest(), key: Buffer.from("l") };
      const requestUnion = { case: "createRequest", value } as const;
      world.send(watch, pb.encodeWatchRequestToBytes({ requestUnion }));
      await world.sleep(10_000);
      assert.deepEqual(watch.kinds, ["created"]);
      assert.match(String(watch.end), /could not resume a watch/);
    },
    { flags: SHORT_TOKENS },
  ));

test("a watch whose token has expired survives a long freeze of all members", () =>
  ProxyWorld.run(
    async (world) => {
      await world.enableAuth();
      const watch = await world.watch(["k"], await world.logIn("root"));
      await world.sleep(4500);
      const thaws = NAMES.map((name) => world.freeze(name));
      await world.sleep(42_000);
      for (const thaw of thaws) thaw();
      await world.sleep(3000);
      using client = world.direct("");
      await client.kv.put("k", "");
      await world.sleep(500);
      assert.deepEqual(watch.kinds, ["created", "events"]);
    },
    { flags: SHORT_TOKENS },
  ));
