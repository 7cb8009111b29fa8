// Rules that hold for every public method. A method that is missing from the tables fails a test.
import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { FULL_TIER } from "../base/testing/tier.ts";
import * as api from "./index.ts";
import { KeyValue } from "./key-value.ts";
import type { Behaviour } from "./testing/fake-cluster.ts";
import { answer, rig, silent } from "./testing/rig.ts";

const ID = 2n ** 63n - 25n;
const KEY = "the-key";
const URLS = ["http://a:1"];
const EMPTY = new Uint8Array(0);
/** Stands for the client among the arguments. */
const CLIENT = Symbol("client");
const write = async (txn: api.Transaction) => txn.put(KEY, "v");

/** An object, names of its methods, and their arguments before the options. */
type Row = [owner: string, methods: string, ...args: unknown[]];
/** Their first request changes nothing. */
const READS: Row[] = [
  ["kv", "get getText getJson getNumber exists range rangeStream scan", KEY],
  ["kv", "getAll getAllText getAllJson keys count", KEY],
  ["kv", "runTxn", { success: [api.ops.get("k")] }],
  ["client", "watch", KEY],
  ["client", "callStream", "/a.B/C", EMPTY],
  ["lease", "timeToLive keepAliveOnce resume", ID],
  ["lease", "list"],
  ["cluster", "memberList"],
  ["maintenance", "status hash hashKv snapshot alarmList"],
  ["auth", "status userList roleList"],
  ["auth", "userGet roleGet", "a"],
  ["auth", "authenticate", "a", "b"],
  ["settings", "get memberFeatures"],
  ["changes", "snapshot"],
  ["changes", "stream", { clusterId: ID, index: 1, term: 1, checksum: 1 }],
  ["federation", "status"],
  ["federation", "divergence", 1],
  ["shards", "status rules keyHash"],
  ["shards", "drainStatus", ID],
  ["election", "leader observe"],
  ["queue", "size"],
  ["queue", "push pushOp", 1],
  ["registry", "services"],
  ["registry", "list watch discover", KEY],
  ["api", "children watchChildren", CLIENT, KEY],
  ["api", "createSequential", CLIENT, KEY, "v"],
  ["Config", "open", CLIENT, KEY],
];
const WRITES: Row[] = [
  ["kv", "put putJson", KEY, "v"],
  ["kv", "delete", KEY],
  ["kv", "runTxn", { failure: [api.ops.txn({ success: [api.ops.delete("k")] })] }],
  ["kv", "compact", 1],
  ["client", "call", "/a.B/C", EMPTY],
  ["lease", "grant", 5],
  ["lease", "revoke", { id: ID }],
  ["cluster", "memberAdd", URLS],
  ["cluster", "memberUpdate", ID, URLS],
  ["cluster", "memberRemove memberPromote memberDemote", ID],
  ["maintenance", "defragment"],
  ["maintenance", "moveLeader", ID],
  ["maintenance", "downgrade", "enable", "3.6"],
  ["maintenance", "alarmDisarm", { memberID: ID, alarm: 1 }],
  ["auth", "enable disable"],
  ["auth", "userDelete roleAdd roleDelete", "a"],
  ["auth", "userAdd userChangePassword userGrantRole userRevokeRole", "a", "b"],
  ["auth", "roleGrantPermission roleRevokePermission", "a", { type: "read", key: "k" }],
  ["settings", "featureEnable featureDisable", "a"],
  ["settings", "roleDenyDelete roleAllowDelete", "a", { key: "k" }],
  ["federation", "removeWitness promote"],
  ["federation", "setSynchronous remove switchover", "a"],
  ["federation", "setWitness rejoin", URLS],
  ["shards", "setRule", "a", 1],
  ["api", "transact", CLIENT, write],
];
/** Their first request is a write that is safe to repeat. */
const REPEATABLE: Row[] = [
  ["lease", "keep", 5],
  ["shards", "drain undrain", ID],
  ["Session", "open", CLIENT],
  ["mutex", "lock tryLock"],
  ["mutex", "run", silent],
  ["semaphore", "acquire tryAcquire"],
  ["semaphore", "run", silent],
  ["readWriteLock", "readLock writeLock tryReadLock tryWriteLock"],
  ["barrier", "wait"],
  ["queue", "take tryTake"],
  ["election", "campaign", "v"],
  ["registry", "register", "a"],
];
const REQUIRED_OPTIONS: Record<string, object> = {
  "Config.open": { defaults: {} },
  "registry.register": { address: "a:1" },
};
/** `election.run` never fails for an outage; test/sim/client/lost-leases.test.ts has its rules. */
const WITHOUT_OPTIONS =
  /constructor|kv.txn|election.(resume|run)|queue.jobs|client.(closed?|namespace|login|on|off|request.*|(re)?connection.*)$/;

const METHODS = [READS, WRITES, REPEATABLE].flatMap((table) =>
  table.flatMap(([owner, names, ...args]) =>
    names.split(" ").map((name) => ({ table, owner, name, args, title: `${owner}.${name}` })),
  ),
);

function instancesOf(client: api.Client): Record<string, object> {
  const services = Object.entries(client).filter(([name]) => !/platform|prefix/.test(name));
  return {
    ...Object.fromEntries(services),
    client,
    mutex: new api.Mutex(client, KEY),
    election: new api.Election(client, KEY),
    semaphore: new api.Semaphore(client, KEY, 2),
    readWriteLock: new api.ReadWriteLock(client, KEY),
    barrier: new api.Barrier(client, KEY, 2),
    queue: new api.Queue(client, KEY),
    registry: new api.Registry(client),
  };
}

/**
 * Calls a method, and cancels it after 30 ms. Without a `behaviour`, the server is down. `extra`
 * has further options, or is an array whose element replaces the options.
 */
async function run(method: (typeof METHODS)[0], behaviour: Behaviour | null, extra: object = {}) {
  const { cluster, client } = await rig();
  const server = cluster.servers[0]!;
  server.up = behaviour !== null;
  if (behaviour === null) for (const each of server.connections) each.drop("reset");
  else server.behaviour = behaviour;
  await cluster.run();
  const owner = Reflect.get({ ...api, api, ...instancesOf(client) }, method.owner);
  const end = new AbortController();
  const options = { signal: end.signal, ...REQUIRED_OPTIONS[method.title], ...extra };
  async function theCaller(): Promise<void> {
    const args = method.args.map((each) => (each === CLIENT ? client : each));
    const result = owner[method.name](...args, Array.isArray(extra) ? extra[0] : options);
    await (result[Symbol.asyncIterator]?.().next() ?? result);
  }
  const failure = theCaller().catch((error: unknown) => error);
  await cluster.advance(30);
  end.abort();
  await cluster.run();
  client.close();
  return {
    error: (await failure) as api.EtcdError,
    tokens: cluster.seen.map((each) => each.headers.get("token")),
    sent: cluster.seen.map((each) => each.message),
  };
}

const refuse: Behaviour = ({ connection, streamId }) =>
  connection.fail(streamId, 7, "etcdserver: permission denied");

test("the tables have every method", async () => {
  for (const [owner, instance] of Object.entries(instancesOf((await rig()).client))) {
    for (const name of Object.getOwnPropertyNames(Object.getPrototypeOf(instance))) {
      const title = `${owner}.${name}`;
      assert.ok(WITHOUT_OPTIONS.test(title) || METHODS.some((each) => each.title === title), title);
    }
  }
});

test("an unknown option is refused before anything is sent", async () => {
  for (const method of METHODS) {
    const { error, sent } = await run(method, refuse, { tll: 5 });
    assert.match(String(error), /^TypeError: unknown option "tll"; .*signal/, method.title);
    assert.deepEqual(sent, [], method.title);
  }
  const { client } = await rig();
  const wrong = { tll: 5 } as never;
  for (const make of [
    () => api.ops.get(KEY, wrong),
    () => api.ops.put(KEY, "v", wrong),
    () => api.ops.delete(KEY, wrong),
    () => api.ops.txn(wrong),
    () => new api.Client({ tls: wrong }),
    () => new api.Client({ keepalive: wrong }),
    () => new api.Mutex(client, KEY, wrong),
    () => new api.Semaphore(client, KEY, 1, wrong),
    () => new api.ReadWriteLock(client, KEY, wrong),
    () => new api.Barrier(client, KEY, 1, wrong),
    () => new api.Queue(client, KEY, wrong),
    () => new api.Queue(client, KEY).jobs(wrong),
    () => new api.Registry(client, wrong),
    () => client.auth.roleGrantPermission("a", wrong),
    () => client.settings.roleDenyDelete("a", wrong),
    () => client.kv.put(KEY, "v", { ttl: 5, tll: 5 } as never),
  ]) {
    await assert.rejects(async () => make(), /unknown option "tll"/, String(make));
  }
  await assert.rejects(client.federation.promote({ force: "no" as never }), /must be a boolean/);
});

test("a number or a signal in the place of the options is refused", async () => {
  for (const method of METHODS) {
    for (const options of [5000, new AbortController().signal]) {
      const { error, sent } = await run(method, refuse, [options]);
      assert.equal(error?.name, "TypeError", method.title);
      assert.deepEqual(sent, [], method.title);
    }
  }
});

test("a call sends its token or refuses it, and never acts as another user", async () => {
  for (const method of METHODS) {
    const { error, tokens } = await run(method, refuse, { token: "t" });
    assert.deepEqual(tokens, error instanceof TypeError ? [] : ["t"], method.title);
  }
});

test("an option that would have no effect is refused", async () => {
  const { client } = await rig();
  const inTransaction = (name: string, ...args: unknown[]) =>
    api.transact(client, async (txn) => Reflect.get(txn, name).call(txn, KEY, ...args));
  const calls = [
    ...["get", "getText", "getJson", "getNumber", "revision", "delete"].map((name) =>
      inTransaction(name, { prefix: true }),
    ),
    inTransaction("put", "v", { prevKv: true }),
    client.kv.getAll(KEY, { prefix: false } as never),
    client.kv.keys(KEY, { keysOnly: false }),
    new api.Election(client, KEY).leader({ limit: 2 } as never),
    new api.Election(client, KEY).run("v", silent, { timeoutMs: 2 } as never),
    new api.Queue(client, KEY).size({ limit: 2 } as never),
    api.Session.open(client, { lease: ID, ttl: 5 }),
  ];
  client.close();
  await Promise.all(calls.map((call, at) => assert.rejects(call, /^(Type|Range)Error/, `${at}`)));
});

test(
  "an error names call, key and caller, and says if it may have applied",
  FULL_TIER,
  async () => {
    const timeOut: Behaviour = ({ connection, streamId }) =>
      connection.fail(streamId, 14, "etcdserver: request timed out");
    for (const method of METHODS) {
      for (const behaviour of [null, refuse, silent, timeOut]) {
        const { error, sent } = await run(method, behaviour);
        const title = `${method.title}, ${behaviour?.name}: ${inspect(error)}`;
        assert.ok(error instanceof api.EtcdError && error.call !== undefined, title);
        assert.match(error.stack!, /theCaller/, title);
        if (method.args.includes(KEY)) assert.ok(error.key?.includes(KEY), title);
        const isInDoubt = behaviour === silent || behaviour === timeOut;
        assert.equal(error.mayHaveApplied, isInDoubt && method.table !== READS, title);
        if (method.table === WRITES) assert.ok(sent.length <= 1, title);
      }
    }
  },
);

test("an id from JSON makes the same request as the bigint", async () => {
  for (const method of METHODS.filter(({ args }) => inspect(args).includes(String(ID)))) {
    const text = JSON.stringify(method.args, (_, each) => (each === ID ? String(ID) : each));
    const { sent } = await run({ ...method, args: JSON.parse(text) }, answer);
    assert.deepEqual(sent, [(await run(method, answer)).sent[0]], method.title);
  }
  assert.deepEqual(api.ops.put(KEY, "", { lease: `${ID}` }), api.ops.put(KEY, "", { lease: ID }));
  for (const lease of ["", "694d7a", "0123", `${ID}0`, 5 as never]) {
    assert.throws(() => api.ops.put(KEY, "", { lease }), /lease/);
  }
});

test("bytes convert to their text, and do not print as a string", () => {
  const bytes = () => new TextEncoder().encode("hé");
  const kv = new KeyValue({
    key: bytes(),
    value: bytes(),
    createRevision: 1,
    modRevision: 1,
    version: 1,
    lease: 0n,
  });
  assert.equal(String(kv.key), "hé");
  assert.equal(String(kv.value), "hé");
  assert.equal(String(kv), "hé");
  assert.deepEqual(kv.value, bytes());
  assert.match(inspect(kv), /value: Uint8Array 'hé'/);
});
