import assert from "node:assert/strict";
import { test } from "node:test";
import { SimZkClient } from "../../../test/sim/zookeeper/client.ts";
import { PREFIX, ZkWorld } from "../../../test/sim/zookeeper/world.ts";
import { collectGarbage } from "../../base/testing/collect-garbage.ts";
import { FULL_TIER } from "../../base/testing/tier.ts";
import { BACKGROUND_CALL_MS } from "../common/follow/link.ts";
import { Code, Op } from "./protocol/codes.ts";
import { ZkMachine } from "./state/machine.ts";
import { ZkTree } from "./state/tree.ts";
import { StoreLink } from "./store/link.ts";
import { ZkLog } from "./store/log.ts";
import { repair } from "./store/repair.ts";
import { create, type Field, OPEN } from "./testing/peer.ts";

/** Starts an instance, and connects a client to it. */
async function serve(world: ZkWorld, at = 0, timeoutMs = 30_000) {
  const machine = world.instances[at];
  machine.start();
  const client = new SimZkClient(world, `c${at}`, timeoutMs, [machine.name]);
  await world.until(() => client.isConnected);
  const code = async (request: Field[]) => (await client.call(request))?.code;
  const has = async (path: string) => (await code([Op.exists, path, false])) === Code.ok;
  return { server: machine.running!, client, code, has };
}

async function keysOf(world: ZkWorld, start: string): Promise<number> {
  return (await world.admin.kv.range(PREFIX + start, { prefix: true })).count;
}

test("a successor ends a dead janitor's sessions, and leaves complete keys when it stops", () => {
  const world = new ZkWorld(1, 1);
  return world.run(async () => {
    const a = await serve(world, 0, 3000);
    const b = await serve(world, 1);
    await a.code([Op.createContainer, "/c", "", OPEN, 4]);
    await a.code(create("/c/lock", 1));
    assert.deepEqual(
      [a, b].map(({ server }) => server.instance!.isJanitor),
      [true, false],
    );
    world.instances[0].crash("kill");
    await world.sleep(7000);
    assert.equal(await b.has("/c/lock"), true);
    assert.equal(b.server.reloads, 0);
    await world.until(async () => !(await b.has("/c")), 4000);
    await world.until(async () => (await keysOf(world, "log/")) === 0, 3000);
    await b.code(create("/last"));
    await b.server.stop();
    const starts = ["tree/last", "sessions/", "log/", "instances/"];
    assert.deepEqual(await Promise.all(starts.map((each) => keysOf(world, each))), [1, 1, 0, 0]);
    assert.match(b.server.problem()!, /shutting down/);
  });
});

test("under NOSPACE reads go on, writes fail, and the health says so until it is over", () => {
  const world = new ZkWorld(1, 1, { quotaBackendBytes: 500_000 });
  return world.run(async () => {
    const { server, code, has } = await serve(world);
    await assert.rejects(world.admin.kv.put("big", "x".repeat(600_000)), /space/);
    await world.until(() => /cannot write.*alarm disarm/.test(`${server.problem()}`), 3000);
    assert.equal(await code(create("/a")), Code.quotaExceeded);
    assert.equal(await code([Op.sync, "/"]), Code.ok);
    await world.sleep(6000);
    assert.equal(await has("/"), true);
    assert.equal(server.unreadiness(), null);
    await world.admin.maintenance.alarmDisarm(
      (await world.admin.maintenance.alarmList()).alarms[0],
    );
    await world.until(() => server.problem() === null, 3000);
    assert.equal(await code(create("/a")), Code.ok);
  });
});

test("under NOSPACE a new instance reads no node, names the remedy, and serves after it", (t) => {
  const world = new ZkWorld(1, 1, { quotaBackendBytes: 500_000 });
  return world.run(async () => {
    const { kv, maintenance } = world.admin;
    await serve(world);
    await assert.rejects(kv.put("big", "x".repeat(600_000)), /space/);
    const added = t.mock.method(ZkTree.prototype, "add");
    const serving = serve(world, 1);
    await world.sleep(3000);
    assert.match(world.instances[1].running!.unreadiness()!, /--quota-backend-bytes.*disarm/);
    assert.equal(added.mock.callCount(), 0);
    await maintenance.alarmDisarm((await maintenance.alarmList()).alarms[0]);
    assert.equal(await (await serving).code(create("/a")), Code.ok);
  });
});

test("the old tree is garbage before the next one is loaded", FULL_TIER, () => {
  const world = new ZkWorld(1, 1);
  const causes = [
    async () => {
      const { kvs } = await world.admin.kv.range(`${PREFIX}checkpoint`);
      await world.admin.kv.put(kvs[0].key, kvs[0].text().replace(/"batches":\d+/, '"batches":-1'));
      await world.until(() => world.instances[0].running!.instance === null);
      await world.admin.kv.put(kvs[0].key, kvs[0].value);
    },
    async () => {
      const snapshot = await world.snapshot();
      world.members[0].crash("kill");
      world.restore(snapshot, 1000);
    },
  ];
  return world.run(async () => {
    // There is no client, because the simulated network keeps closed connections.
    world.instances[0].start();
    const server = world.instances[0].running!;
    const weakTree = () => new WeakRef(server.instance!.log.machine.tree);
    for (const cause of causes) {
      await world.until(() => server.problem() === null);
      const tree = weakTree();
      const loading = Promise.withResolvers<void>();
      world.onTxn = async (send) => {
        if (server.instance !== null) return send();
        // The simulated clock keeps a cancelled timer until it is due.
        await world.sleep(BACKGROUND_CALL_MS);
        loading.resolve();
        return send();
      };
      await Promise.all([cause(), loading.promise]);
      world.onTxn = (send) => send();
      collectGarbage();
      assert.ok(tree.deref() === undefined);
    }
  });
});

test("the health names a full tree, a hung write and a cluster that does not answer", () => {
  const world = new ZkWorld(1, 1);
  return world.run(async () => {
    const { server, code } = await serve(world);
    world.treeBytesMax = 4000;
    await serve(world, 1);
    assert.equal(server.problem(), null);
    await code(create("/a", 0, "x".repeat(1800)));
    assert.equal(await code(create("/b")), Code.quotaExceeded);
    assert.match(server.problem()!, /--max-tree-bytes/);
    assert.match(server.port.platform.metrics.expose(), /healthy 0\n[^]*_nodes 5\n/);
    world.onTxn = (send, { compare }) => (compare ? new Promise(() => {}) : send());
    void code([Op.delete, "/a", -1]);
    await world.until(() => /has been waiting/.test(server.problem()!), 3100);
    world.members[0].stall();
    await world.until(() => server.unreadiness() !== null, 1100);
  });
});

test("a session survives the loss of its instance's lease, but not a restore", () => {
  const world = new ZkWorld(1, 1);
  return world.run(async () => {
    const { server, client, code, has } = await serve(world);
    const { session } = client;
    await world.admin.lease.revoke(
      (await world.admin.kv.range(`${PREFIX}i`, { prefix: true })).kvs[0].lease,
    );
    await world.until(async () => (await keysOf(world, "instances/")) === 1, 2000);
    assert.equal(await has("/"), true);
    assert.equal(client.session, session);
    assert.equal(server.reloads, 0);
    const snapshot = await world.snapshot();
    await code(create("/lock", 1));
    client.hosts = ["z2"];
    world.members[0].crash("kill");
    client.disconnect();
    world.restore(snapshot, null);
    // The new history uses the client's zxid again, before the client returns.
    await world.until(() => server.reloads === 1);
    client.hosts = ["z0"];
    await world.until(() => client.isConnected);
    assert.equal(client.session === session, false);
    assert.equal(await has("/lock"), false);
  });
});

for (const [fault, durationMs] of [
  ["pause", 8000],
  ["pause", 40_000],
  ["restart", 3000],
] as const) {
  test(
    `a ${fault} of ${durationMs} ms costs no tree, no session, and no patient client`,
    FULL_TIER,
    () => {
      const world = new ZkWorld(1, 1);
      return world.run(async () => {
        const patient = await serve(world, 0, 30_000);
        const hasty = await serve(world, 1, 3000);
        const { session } = hasty.client;
        const [member] = world.members;
        await patient.code(create("/patient", 1));
        await hasty.code(create("/hasty", 1));
        if (fault === "pause") member.stall();
        else member.crash("kill");
        const write = patient.code(create("/during"));
        await world.sleep(durationMs);
        assert.equal(hasty.client.isConnected, false);
        assert.match(patient.server.problem()!, /^cannot follow the cluster: (?!context canceled)/);
        if (fault === "pause") member.resume();
        else member.start();
        const staysConnected = durationMs < 10_000;
        assert.equal(await write, staysConnected ? Code.ok : undefined);
        await world.sleep(35_000);
        assert.equal(patient.client.tally.counts.get("resumed") ?? 0, staysConnected ? 0 : 1);
        assert.equal(await hasty.has("/patient"), true);
        assert.equal(await patient.has("/hasty"), true);
        assert.equal(hasty.client.session, session);
        assert.equal(patient.server.reloads, 0);
        assert.equal(hasty.server.reloads, 0);
      });
    },
  );
}

test(
  "a restored history is not resumed, even if it has grown past the lost one",
  FULL_TIER,
  async () => {
    for (const newWrites of [0, 1, 20]) {
      const world = new ZkWorld(1, 1);
      await world.run(async () => {
        const { server, client, code, has } = await serve(world);
        const { session } = client;
        const snapshot = await world.snapshot();
        await code(create("/lost", 1));
        await code(create("/lost-too"));
        world.net.block("z0", "m0");
        world.members[0].crash("kill");
        world.restore(snapshot, null);
        const other = await serve(world, 1);
        for (let at = 0; at < newWrites; at++) await other.code(create(`/new-${at}`));
        world.net.unblock("z0", "m0");
        await world.until(() => server.reloads === 1 && client.isConnected);
        assert.notEqual(client.session, session);
        assert.equal(await has("/lost"), false);
      });
    }
  },
);

test("a missing key of an unfinished checkpoint is reported with the repair", () => {
  const world = new ZkWorld(1, 1);
  return world.run(async () => {
    const { server } = await serve(world);
    world.onTxn = async (send) => {
      const result = await send();
      await world.admin.kv.delete(`${PREFIX}delta/`, { prefix: true });
      return result;
    };
    await world.until(() => /delta.*--accept-damage/.test(`${server.problem()}`));
  });
});

test("a bug is reported as a bug, and never as an outage or as damage", (t) => {
  const world = new ZkWorld(1, 1);
  const errors: unknown[] = [];
  world.onLog = (_, { error }) => {
    if (error) errors.push(error);
  };
  const fail = (): never => {
    throw new TypeError("planted");
  };
  return world.run(async () => {
    const { server, code, has } = await serve(world);
    await world.until(async () => (await keysOf(world, "sessions/")) === 1);
    // The first fails the running instance, and the second each load after it.
    const bugs = [
      t.mock.method(ZkLog.prototype, "cover", fail),
      t.mock.method(ZkMachine.prototype, "setSession", fail),
    ];
    await world.until(() => errors.length === 3);
    for (const error of errors) assert.match(String(error), /^TypeError: planted\n +at /);
    assert.match(server.problem()!, /^a bug in Skein \(TypeError: planted\); please report/);
    for (const { mock } of bugs) mock.restore();
    await world.until(() => has("/"));
    assert.equal(await code(create("/a")), Code.ok);
  });
});

test("a prefix with the keys of another program fails the start", async () => {
  const world = new ZkWorld(1, 1);
  await world.run(async () => {
    await world.admin.kv.put(`${PREFIX}x`, "");
  });
  await assert.rejects(
    world.run(async () => {
      await serve(world);
    }),
    /another --prefix/,
  );
});

test("a deleted key comes back by itself, and a deleted prefix by a repair", () => {
  const world = new ZkWorld(1, 1);
  const link = new StoreLink(world.admin.namespace(PREFIX), world.clock);
  return world.run(async () => {
    const { server, client, code, has } = await serve(world);
    const { session } = client;
    await world.sleep(3000);
    await link.store.kv.delete("tree/zookeeper/quota");
    await world.until(async () => (await keysOf(world, "tree/")) === 4, 4000);
    await code(create("/only-in-the-log"));
    const { header } = await link.store.kv.delete("", { prefix: true });
    await world.until(() => /repair --to-revision/.test(`${server.problem()}`));
    await repair(link, { revision: header.revision - 1, onDamage: undefined });
    await world.until(() => has("/only-in-the-log"));
    await world.until(async () => (await keysOf(world, "tree/")) === 5);
    assert.notEqual(client.session, session);
  });
});

test("a cluster with lower limits than etcd's defaults fails the start", async () => {
  for (const flags of [
    { maxRequestBytes: 500_000 },
    { maxRequestBytes: 1e6 },
    { maxTxnOps: 127 },
  ]) {
    const world = new ZkWorld(1, 1, flags);
    await assert.rejects(
      world.run(async () => {
        await serve(world);
      }),
      /at least the defaults/,
    );
  }
});
