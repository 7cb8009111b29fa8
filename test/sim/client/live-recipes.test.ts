/** The recipes that follow keys: registry, configuration and children. */
import assert from "node:assert/strict";
import {
  children,
  Config,
  createEphemeral,
  createSequential,
  type Instance,
  ops,
  Registry,
  Session,
  watchChildren,
} from "../../../src/client/index.ts";
import { collect, scenario } from "./scenario.ts";

const ids = (instances: readonly Instance[]): string => instances.map(({ id }) => id).join();

scenario(
  "registry: an instance leaves with its lease, and returns by itself",
  async ({ world, connect }) => {
    const one = connect();
    const two = connect();
    const reader = connect();
    const registry = new Registry(reader);
    const web = await registry.discover("web");
    assert.throws(() => web.pick(), /"web" has no healthy instance/);
    const loops = [collect(registry.watch("web")), collect(web)];
    await world.sleep(100);
    const a = await new Registry(one).register("web", { address: "a:1", metadata: { zone: "x" } });
    await world.sleep(100);
    const b = await new Registry(two).register("web", { address: "b:1", id: "b" });
    await new Registry(two).register("web2", { address: "c:1" });
    await reader.kv.put("services/web/junk", "not JSON");
    await world.sleep(30_000);
    assert.deepEqual(await reader.kv.getAllText("services/web/"), {
      "services/web/a:1": '{"Op":0,"Addr":"a:1","Metadata":{"zone":"x"}}',
      "services/web/b": '{"Op":0,"Addr":"b:1","Metadata":null}',
      "services/web/junk": "not JSON",
    });
    assert.deepEqual(await registry.services(), ["web", "web2"]);
    assert.deepEqual([web.pick().id, web.pick().id].sort(), ["a:1", "b"]);
    world.isolate(1);
    await world.sleep(12_000);
    assert.equal(a.status, "reconnecting");
    assert.equal(ids(await registry.list("web")), "b");
    world.net.heal();
    await world.sleep(40_000);
    assert.equal(a.status, "registered");
    await b.close();
    await world.sleep(100);
    reader.close();
    for (const { seen, ended } of loops) {
      await ended;
      assert.deepEqual(seen.map(ids), ["", "a:1", "a:1,b", "b", "a:1,b", "a:1"]);
    }
  },
);

scenario("registry: only an instance whose check passes is listed", async ({ world, connect }) => {
  const registry = new Registry(connect());
  const errors: string[] = [];
  let check = (): unknown => false;
  const registration = await registry.register("web", {
    address: "a:1",
    check: () => check(),
    checkIntervalMs: 1000,
    onError: (error) => errors.push(error.message),
  });
  const after = async (ms: number): Promise<string> => {
    await world.sleep(ms);
    return `${registration.status} ${ids(await registry.list("web"))}`;
  };
  assert.equal(await after(0), "unhealthy ");
  const failureKey = "services/.failing/web/a:1";
  const failures = [
    () => ({ ok: false }),
    () => Promise.reject(new Error("down")),
    () => new Promise(() => {}),
  ];
  for (const failure of failures) {
    check = () => {};
    assert.equal(await after(3000), "registered a:1");
    assert.equal(await registry.client.kv.exists(failureKey), false);
    const passing = check;
    check = () => {
      check = passing;
      return failure();
    };
    const { seen } = collect(registry.watch("web"));
    await world.sleep(5000);
    assert.deepEqual(seen.map(ids), ["a:1"], "one failure is tolerated");
    check = failure;
    assert.equal(await after(5000), "unhealthy ");
    const failed = JSON.stringify({ address: "a:1", error: errors.at(-1) });
    assert.deepEqual(await registry.client.kv.getAllText("services/"), { [failureKey]: failed });
    assert.deepEqual(await registry.services(), []);
  }
  await registration.close();
  assert.equal(await registry.client.kv.exists(failureKey), false);
  assert.ok(errors.includes("down"));
  assert.match(errors.at(-1)!, /1000 ms waiting for the health check of services\/web\/a:1/);
});

scenario(
  "registry: processes that compete for an id do not remove each other",
  async ({ world, connect }) => {
    const client = connect();
    const registry = new Registry(client);
    const register = (address: string) =>
      new Registry(connect()).register("web", { id: "x", address });
    const listed = async (): Promise<string> =>
      (await registry.list("web")).map(({ address }) => address).join();
    const old = await register("old:1");
    await register("new:1");
    await world.sleep(10_000);
    await old.close();
    assert.equal(await listed(), "new:1");
    await (await register("brief:1")).close();
    await world.sleep(10_000);
    assert.equal(await listed(), "new:1");
    await client.lease.revoke((await client.kv.get("services/web/x"))!.lease);
    await world.sleep(10_000);
    assert.equal(await listed(), "new:1");
  },
);

scenario("registry: an instance that returns leaves its successor listed", async (scene) => {
  const { world, connect } = scene;
  const register = (address: string) =>
    new Registry(connect()).register("web", { id: "x", address, onError: () => {} });
  const old = await register("old:1");
  world.isolate(1);
  await world.sleep(30_000);
  const successor = await register("new:1");
  const web = await new Registry(connect()).discover("web");
  world.net.heal();
  await world.sleep(40_000);
  assert.equal(web.pick().address, "new:1");
  assert.equal(old.status, "replaced");
  assert.equal(successor.status, "registered");
  await successor.close();
  await world.sleep(10_000);
  assert.equal(web.pick().address, "old:1");
  assert.equal(old.status, "registered");
});

scenario("config: set validates what is stored, also beside other writers", async (scene) => {
  const { world, connect } = scene;
  const options = {
    defaults: { min: 0, max: 100 },
    validate: ({ min, max }: { min: number; max: number }) => min <= max,
  };
  const configs = await Promise.all([1, 2, 3].map(() => Config.open(connect(), "c/", options)));
  const errors: string[] = [];
  await Config.open(connect(), "c/", {
    ...options,
    onError: ({ message }) => errors.push(message),
  });
  let accepted = 0;
  const change = async (config: (typeof configs)[number]): Promise<void> => {
    for (let round = 0; round < 30; round++) {
      const value = world.prng.below(10) === 0 ? undefined : world.prng.below(100);
      await config.set(world.prng.below(2) === 0 ? { min: value } : { max: value }).then(
        () => (accepted += 1),
        (error: Error) => assert.match(error.message, /validate refused/),
      );
    }
  };
  await Promise.all(configs.map(change));
  await world.sleep(100);
  assert.deepEqual(errors, []);
  assert.ok(accepted > 30);
});

scenario("a sequential key replaces no key, even if its counter lags", async ({ connect }) => {
  const client = connect();
  const first = await createSequential(client, "jobs/j-", "first");
  assert.equal(await createSequential(client.namespace("jobs/"), "j-"), "j-0000000002");
  assert.equal(await client.kv.getText(first), "first");
});

scenario("config: validate may refuse with false, but not with a promise", async ({ connect }) => {
  const client = connect();
  const defaults = { size: 1 };
  const config = await Config.open(client, "c/", { defaults, validate: ({ size }) => size > 0 });
  await assert.rejects(config.set({ size: 0 }), /validate refused/);
  assert.equal(await client.kv.exists("c/size"), false);
  const validate = (): Promise<void> => Promise.reject(new Error("too late"));
  // @ts-expect-error The type refuses it too.
  await assert.rejects(Config.open(client, "c/", { defaults, validate }), /must be synchronous/);
});

scenario(
  "config: updates are typed and atomic, and an invalid one is ignored",
  async ({ world, connect }) => {
    const errors: string[] = [];
    const options = {
      defaults: { level: "info", min: 0, max: 0, tags: ["a"] },
      validate: ({ min, max }: { min: number; max: number }) => assert.ok(min <= max, "min > max"),
      onError: (error: Error) => errors.push(error.message),
    };
    const clients = [connect(), connect(), connect()];
    const configs = await Promise.all(clients.map((each) => Config.open(each, "c/", options)));
    const [config] = configs;
    const { seen } = collect(config);
    await Promise.all(
      configs.map(async (each, at) => {
        for (let n = 1; n < 6; n++) await each.set({ min: 10 * n + at, max: 10 * n + at });
      }),
    );
    await world.sleep(100);
    assert.ok(seen.length > 2 && seen.every(({ min, max }) => min === max));
    for (const each of configs) assert.deepEqual(each.value, config.value);
    const good = config.value;
    await assert.rejects(config.set({ min: 99 }), /min > max/);
    await assert.rejects(
      config.set({ max: "9" as never }),
      /"c\/max" must be a number, but is "9"/,
    );
    await clients[1].kv.runTxn({ success: [ops.put("c/level", "debug"), ops.put("c/tags", "{}")] });
    await world.sleep(100);
    assert.equal(config.value, good);
    assert.deepEqual(
      errors,
      Array(3).fill('the value of "c/tags" must be an array, but is an object'),
    );
    await assert.rejects(Config.open(clients[1], "c/", options), /must be an array/);
    await config.set({ tags: undefined });
    await world.sleep(100);
    assert.deepEqual(config.value, { ...good, level: "debug" });
    assert.equal(config.error, null);
    await configs[1].set({ level: "trace" }, { lease: await clients[1].lease.keep(5) });
    await world.sleep(10_000);
    assert.equal(config.value.level, "trace");
    world.isolate(2);
    await world.sleep(10_000);
    assert.equal(config.value.level, "info");
  },
);

scenario(
  "config: it catches up after an outage during which history was compacted",
  async ({ world, connect }) => {
    const config = await Config.open(connect(), "c/", { defaults: { a: 0, b: 0 } });
    const { kv } = connect();
    await config.set({ a: 1 });
    await world.sleep(60_000);
    assert.equal(world.served("Watch"), 0, "an idle watch is not restarted");
    world.isolate(1);
    world.reset(1);
    await kv.delete("c/a");
    await kv.put("c/b", 2);
    await kv.compact((await kv.put("other", "")).header.revision);
    await world.sleep(20_000);
    assert.deepEqual(config.value, { a: 1, b: 0 });
    world.net.heal();
    await world.sleep(20_000);
    assert.deepEqual(config.value, { a: 0, b: 2 });
    assert.equal(config.error, null);
  },
);

scenario(
  "children: subtrees are skipped, and their neighbours are not",
  async ({ world, connect }) => {
    const client = connect();
    const deep = Array.from({ length: 3500 }, (_, n) => `p/b/${n}`);
    const flat = Array.from({ length: 1100 }, (_, n) => `f${n}`);
    const keys = [
      "p",
      "p/",
      "p/b",
      "p/b-",
      "p/b0",
      "p0",
      ...deep,
      ...flat.map((name) => `p/${name}`),
    ];
    while (keys.length > 0)
      await client.kv.runTxn({ success: keys.splice(0, 128).map((key) => ops.put(key, "")) });
    assert.deepEqual(await children(client, "p"), ["b", "b-", "b0", ...flat.sort()]);
    assert.equal(world.served("Range"), 3);
    assert.deepEqual(await children(client, ""), ["p", "p0"]);
    assert.deepEqual(await children(client.namespace("p/b/"), "7"), []);
    assert.equal((await children(client.namespace("p/"), "")).length, 1103);
  },
);

scenario("children: a watch sees ephemeral keys come and go", async ({ world, connect }) => {
  const sessions = await Promise.all(
    [connect(), connect()].map((each) => Session.open(each, { ttl: 5 })),
  );
  const client = connect();
  const { seen } = collect(watchChildren(client, "p"));
  await world.sleep(100);
  const won = await Promise.all(sessions.map((each, at) => createEphemeral(each, "p/a", at)));
  const winner = won.indexOf(true);
  assert.equal(won[1 - winner], false);
  assert.equal(await client.kv.getNumber("p/a"), winner);
  assert.equal(await createEphemeral(sessions[winner], "p/a"), true);
  for (const key of ["p/d/1", "p/d/2"]) await client.kv.put(key, "");
  await client.kv.delete("p/d/1");
  world.isolate(winner + 1);
  await world.sleep(10_000);
  await client.kv.delete("p/d/2");
  await world.sleep(100);
  assert.deepEqual(seen, [[], ["a"], ["a", "d"], ["d"], []]);
  assert.equal(await createEphemeral(sessions[1 - winner], "p/a"), true);
});

scenario(
  "sequential keys rise in the order of creation, and are never reused",
  async ({ world, connect }) => {
    const clients = [connect(), connect(), connect()];
    const made = await Promise.all(
      clients.flatMap((each) => [1, 2, 3].map(() => createSequential(each, "s/n-"))),
    );
    const expected = made.map((_, at) => `s/n-000000000${at + 1}`);
    const { kv } = clients[1];
    assert.deepEqual(made.sort(), expected);
    assert.deepEqual(await kv.keys("s/", { sortTarget: "create", sortOrder: "ascend" }), expected);
    await kv.delete("s/", { prefix: true });
    const lease = await Session.open(clients[0], { ttl: 5 });
    assert.equal(await createSequential(clients[0], "s/n-", "v", { lease }), "s/n-0000000010");
    world.isolate(1);
    await world.sleep(10_000);
    assert.deepEqual(await kv.keys("s/"), []);
    assert.equal(await createSequential(clients[1], "s/n-"), "s/n-0000000011");
  },
);

scenario("a configuration's prefix needs no final slash", async ({ connect, world }) => {
  const client = connect();
  for (const [prefix, key] of Object.entries({ a: "a/n", "b/": "b/n", "c.": "c.n", "": "n" })) {
    using config = await Config.open(client, prefix, { defaults: { n: 1 } });
    await client.kv.put(key, 2);
    await world.sleep(100);
    assert.equal(config.value.n, 2, prefix);
  }
});

scenario(
  "config: a misspelt key is reported once, also without onError",
  async ({ world, connect }) => {
    const client = connect();
    const errors: string[] = [];
    const warnings: string[] = [];
    client.platform.warn = (message) => warnings.push(message);
    await client.kv.put("c/prot", 1);
    const defaults = { port: 80 };
    await Config.open(client, "c", { defaults, onError: ({ message }) => errors.push(message) });
    const config = await Config.open(client, "c", { defaults });
    for (const key of ["c/Port", "c/port"]) await client.kv.put(key, 2);
    await world.sleep(100);
    const expected = ["prot", "Port"].map(
      (name) => `Config ignores "c/${name}"; its fields are port`,
    );
    assert.deepEqual(errors, expected);
    assert.deepEqual(
      warnings,
      expected.map((message) => `Config "c/": ${message}`),
    );
    assert.deepEqual(config.value, { port: 2 });
  },
);
