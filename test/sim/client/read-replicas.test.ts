// A client with `readReplicas`, in a cluster of three voters and two learners.
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  Client,
  type ClientOptions,
  type ClientPlatform,
  Election,
  Mutex,
  ops,
  transact,
} from "../../../src/client/index.ts";
import type { MemberConfig } from "../../../src/replica/config.ts";
import { collect } from "./scenario.ts";
import { NAMES, ThreeMembers, url } from "./three-members.ts";
import { virtualPlatform } from "../../../src/sim/world/client-platform.ts";

const LEARNERS = ["r0", "r1"];
/** The address of a load balancer, which gives each new connection to the next learner. */
const SERVICE = "replicas";
const SNAPSHOT_COUNT = 20;
const FLAGS = {
  snapshotCount: SNAPSHOT_COUNT,
  maxLearners: 2,
  strictReconfigCheck: false,
  bcryptCost: 4,
};
const STEP_MS = 500;
/** Longer than a redial and the return of a watch together. */
const RECOVERY_MS = 25_000;

/** The cluster, and the clients of one test. */
class Deployment {
  readonly world = new ThreeMembers();
  readonly #names = new Map<bigint, string>();
  #connections = 0;

  static async start(): Promise<Deployment> {
    const deployment = new Deployment();
    const { world } = deployment;
    await world.until(Promise.all(NAMES.map((name) => deployment.#start(name, {}))));
    return deployment;
  }

  /** Adds the next learner, and waits until it serves. */
  async addLearner(admin: Client, learnerReads = true): Promise<bigint> {
    const all = [...NAMES, ...LEARNERS].slice(0, this.#names.size + 1);
    const name = all.at(-1)!;
    await admin.cluster.memberAdd([url(name, 2380).text], { isLearner: true });
    const initialCluster = all.map((each) => ({ name: each, peerUrls: [url(each, 2380).text] }));
    return this.#start(name, { initialCluster, initialClusterState: "existing", learnerReads });
  }

  connect(options: ClientOptions): Client {
    const direct = virtualPlatform(this.world, "client");
    const platform: ClientPlatform = {
      ...direct,
      connect: (target, tls, handler) => {
        if (target.kind !== "tcp" || target.host !== SERVICE)
          return direct.connect(target, tls, handler);
        const host = LEARNERS[this.#connections++ % LEARNERS.length]!;
        return direct.connect({ ...target, host }, tls, handler);
      },
    };
    return new Client({ endpoints: NAMES, platform, ...options });
  }

  /** The name of the member that has sent a response. */
  senderOf({ header }: { readonly header: { readonly memberId: bigint } }): string {
    return this.#names.get(header.memberId)!;
  }

  /** The sum of a metric over `members`. `series` is a regular expression. */
  sum(members: readonly string[], series: string): number {
    const text = members.map((name) => this.world.metrics.get(name)!.expose()).join("\n");
    const found = [...text.matchAll(new RegExp(`^${series} (\\d+)$`, "gmu"))];
    return found.reduce((sum, [, value]) => sum + Number(value), 0);
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => void this.world.clock.startTimer(ms, resolve));
  }

  async #start(name: string, flags: Partial<MemberConfig>): Promise<bigint> {
    const { memberId } = (await this.world.start(name, { ...FLAGS, ...flags })).status();
    this.#names.set(memberId, name);
    return memberId;
  }
}

function deployed(name: string, body: (it: Deployment, admin: Client) => Promise<void>): void {
  test(name, async () => {
    const it = await Deployment.start();
    using admin = it.connect({});
    await it.world.until(body(it, admin), 600_000);
  });
}

const othersOf = (names: readonly string[]): string[] =>
  [...NAMES, ...LEARNERS].filter((name) => !names.includes(name));

/** Each keeps some learners from serving, and returns the repair. */
const FAULTS: Record<string, (world: ThreeMembers, names: readonly string[]) => () => void> = {
  frozen({ clocks, net }, names) {
    for (const name of names) {
      clocks.get(name)!.stall();
      net.stall(name);
    }
    return () => {
      for (const name of names) {
        clocks.get(name)!.resume();
        net.resume(name);
      }
    };
  },
  "cut off from the voters"({ net }, names) {
    net.partition(names, othersOf(names));
    return () => net.heal();
  },
  "out of the client's reach"({ net }, names) {
    net.partition(names, ["client"]);
    for (const name of names) net.reset(name, "client");
    return () => net.heal();
  },
  "far behind"({ net }, names) {
    const delay = (ms: number): void => {
      for (const name of names) for (const voter of NAMES) net.slow(voter, name, ms);
    };
    delay(900);
    return () => delay(0);
  },
};

/** Writes and reads back for `ms`. Returns who has answered the last read. */
async function work(it: Deployment, client: Client, written: string[], ms: number) {
  let reader = "";
  for (const endMs = it.world.clock.monotonicMs() + ms; it.world.clock.monotonicMs() < endMs;) {
    const value = String(written.length);
    assert.ok(NAMES.includes(it.senderOf(await client.kv.put("k", value))));
    written.push(value);
    const result = await client.kv.range("k", { timeoutMs: 1200 });
    assert.equal(result.kvs[0]!.text(), value, "a read sees the write before it");
    reader = it.senderOf(result);
    await it.sleep(STEP_MS);
  }
  return reader;
}

for (const [kind, fault] of Object.entries(FAULTS)) {
  deployed(`reads and watches leave replicas that are ${kind}, and return`, async (it, admin) => {
    for (const _ of LEARNERS) await it.addLearner(admin);
    using client = it.connect({ readReplicas: LEARNERS });
    const watches = [collect(client.watch("k")), collect(client.watch("k", { startRevision: 1 }))];
    const written: string[] = [];
    const expectAt = async (members: readonly string[], afterMs: number): Promise<void> => {
      assert.ok(members.includes(await work(it, client, written, afterMs)), "the last read");
      for (const { seen } of watches) {
        const values = seen.flatMap(({ events }) => events.map(({ kv }) => kv.text()));
        assert.deepEqual(values, written);
        assert.ok(members.includes(it.senderOf(seen.at(-1)!)), "the last event");
      }
    };
    await expectAt(LEARNERS, 1000);
    const repair = fault(it.world, LEARNERS);
    await expectAt(NAMES, 8000);
    repair();
    await expectAt(LEARNERS, RECOVERY_MS);
  });
}

for (const [kind, limitMs] of [
  ["cut off from the voters", 3000],
  ["far behind", 9000],
] as const) {
  deployed(`a client that only watches leaves a replica that is ${kind}`, async (it, admin) => {
    await it.addLearner(admin);
    using client = it.connect({ readReplicas: "r0" });
    const watch = client.watch("k");
    await it.sleep(1000);
    FAULTS[kind]!(it.world, ["r0"]);
    await it.sleep(limitMs);
    await admin.kv.put("k", "v");
    assert.ok(NAMES.includes(it.senderOf((await watch.next()).value!)));
  });
}

deployed("behind one address, a client finds a replica that serves", async (it, admin) => {
  await it.addLearner(admin, false);
  await it.addLearner(admin);
  using client = it.connect({ readReplicas: SERVICE });
  assert.ok(NAMES.includes(await work(it, client, [], 1000)));
  assert.equal(await work(it, client, [], 11_000), "r1");
});

deployed("a watch at a distant replica has no event from before its call", async (it, admin) => {
  await it.addLearner(admin);
  for (const voter of NAMES) it.world.net.slow(voter, "r0", 100);
  using client = it.connect({ readReplicas: "r0" });
  await client.kv.put("k", "old");
  const watch = client.watch("k");
  await client.kv.put("k", "new");
  const batch = (await watch.next()).value!;
  assert.equal(it.senderOf(batch), "r0");
  assert.equal(batch.events[0]!.kv.text(), "new");
});

deployed("recipes read at the replicas, and no call is refused", async (it, admin) => {
  await it.addLearner(admin);
  const promoted = await it.addLearner(admin);
  const onRetry = () => assert.fail("a call was repeated");
  using client = it.connect({ readReplicas: LEARNERS, onRetry });
  const increment = () =>
    transact(client, async (txn) => txn.put("n", ((await txn.getNumber("n")) ?? 0) + 1));
  const lockedIncrement = () =>
    new Mutex(client, "lock", { ttl: 3 }).run(async () => {
      const before = (await client.kv.getNumber("m")) ?? 0;
      await it.sleep(2000);
      await client.kv.put("m", before + 1);
    });
  await Promise.all([increment(), increment(), lockedIncrement(), lockedIncrement()]);
  await admin.cluster.memberPromote(promoted);
  await using leadership = await new Election(client, "leader").campaign("me");
  await leadership.proclaim("still me");
  await client.kv.runTxn({ success: [ops.txn({ success: [ops.get("n")] })] });
  const scan = collect(client.kv.scan("m", { rangeEnd: "o", pageKeys: 1 }));
  await scan.ended;
  assert.deepEqual(
    scan.seen.map((kv) => kv.number()),
    [2, 2],
  );

  const calls = (members: readonly string[], methods: string): number =>
    it.sum(members, `grpc_server_started_total\\{.*grpc_method="(?:${methods})".*\\}`);
  assert.equal(calls(NAMES, "Range|Watch"), 0);
  assert.equal(calls(LEARNERS, "Put|Lease\\w+"), 0);
  for (const name of LEARNERS) assert.ok(calls([name], "Range") > 0, name);
});

deployed("a simple token works at a replica, or the call goes on", async (it, admin) => {
  const auth = { username: "root", password: "secret" };
  await it.addLearner(admin);
  await admin.auth.userAdd(auth.username, auth.password);
  await admin.auth.userGrantRole("root", "root");
  await admin.auth.enable();
  for (const voter of NAMES) it.world.net.slow(voter, "r0", 100);
  using root = it.connect({ readReplicas: "r0", auth });
  assert.equal(it.senderOf(await root.kv.range("k")), "r0", "right after the login");

  // The second learner gets a Raft snapshot, which has no tokens.
  const { token } = await root.auth.authenticate(auth.username, auth.password);
  using early = it.connect({ readReplicas: "r1", auth });
  for (let count = 0; count < 2 * SNAPSHOT_COUNT; count++) await early.kv.put("k", "v");
  await it.addLearner(root);
  assert.equal(it.world.installs("r1"), 1);
  using fixed = it.connect({ readReplicas: "r1", token });
  const watch = fixed.watch("k", { startRevision: 1 });
  assert.ok(NAMES.includes(it.senderOf((await watch.next()).value!)));
  assert.ok(NAMES.includes(await work(it, fixed, [], 1000)));
  assert.equal(await work(it, early, [], 5000), "r1");
});
