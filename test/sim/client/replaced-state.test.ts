import assert from "node:assert/strict";
import { test } from "node:test";
import { MetricsRegistry } from "../../../src/base/metrics/registry.ts";
import { Prng } from "../../../src/base/prng.ts";
import { Client } from "../../../src/client/index.ts";
import { type Member, type MemberStatus, startMember } from "../../../src/index.ts";
import { memberConfig, type MemberConfig, type MemberUrl } from "../../../src/member/config.ts";
import { nodeCrypto } from "../../../src/platform/node/crypto.ts";
import type { Logger } from "../../../src/platform/logger.ts";
import { VirtualClock } from "../../../src/sim/world/clock.ts";
import { VirtualDisk } from "../../../src/sim/world/disk.ts";
import { VirtualSwitch } from "../../../src/sim/world/network.ts";
import { ProcessClock } from "../../../src/sim/world/process-clock.ts";
import { SeededRandom } from "../../../src/sim/world/random.ts";
import { VirtualResolver } from "../../../src/sim/world/resolver.ts";
import { turn, virtualPlatform } from "./world.ts";

const SEED = Number(process.env["SEED"] ?? 20_261_220);
const LIMIT_MS = 60_000;
const NAMES = ["m0", "m1", "m2"];
const KEYS = 30;

/** Three whole members, doors included, in virtual time. */
class ThreeMembers {
  readonly clock = new VirtualClock();
  readonly net = new VirtualSwitch({ clock: this.clock, seed: SEED });
  readonly prng = new Prng(SEED);
  /** Lines of each member's log. */
  readonly lines = new Map<string, string[]>();
  /** Where members listen for each other, from their next start on. */
  peerPorts = [2380];
  readonly #disks = new Map<string, VirtualDisk>();

  #diskOf(name: string): VirtualDisk {
    const latencyMs = { min: 1, max: 1 };
    const disk =
      this.#disks.get(name) ??
      new VirtualDisk({ clock: this.clock, seed: this.prng.uint32(), latencyMs });
    this.#disks.set(name, disk);
    return disk;
  }

  start(name: string, flags: Partial<MemberConfig> = {}): Promise<Member> {
    const clock = new ProcessClock(this.clock);
    const lines: string[] = [];
    this.lines.set(name, lines);
    const logger: Logger = {
      enabled: () => true,
      log: (_level, message) => void lines.push(message),
      with: () => logger,
    };
    const platform = {
      clock,
      disk: this.#diskOf(name),
      network: this.net.host(name),
      resolver: new VirtualResolver(clock),
      random: new SeededRandom(this.prng.uint32()),
      crypto: nodeCrypto,
      logger,
      metrics: new MetricsRegistry(),
    };
    const config = memberConfig({
      dataDir: "data",
      name,
      initialCluster: NAMES.map((each) => ({ name: each, peerUrls: [url(each, 2380).text] })),
      initialAdvertisePeerUrls: [url(name, 2380)],
      listenPeerUrls: this.peerPorts.map((port) => url(name, port)),
      listenClientUrls: [url(name, 2379)],
      advertiseClientUrls: [url(name, 2379)],
      snapshotCatchupEntries: 2,
      ...flags,
    });
    return startMember(config, { platform });
  }

  /** A client of one member. */
  connect(name: string): Client {
    const platform = virtualPlatform(this, `client-of-${name}`);
    return new Client({ endpoints: [`${name}:2379`], platform });
  }

  /** Lets the world go on until the promise settles; what it settles with. */
  async until<T>(promise: Promise<T>): Promise<T> {
    let isSettled = false;
    const settle = (): void => void (isSettled = true);
    promise.then(settle, settle);
    await this.untilTrue(() => isSettled);
    return promise;
  }

  async untilTrue(condition: () => boolean): Promise<void> {
    const endMs = this.clock.monotonicMs() + LIMIT_MS;
    for (;;) {
      await turn();
      if (condition()) return;
      assert.ok(this.clock.step(endMs), `seed ${SEED}: nothing happens any more`);
    }
  }

  /** Lets the world go on for `ms`. */
  pass(ms: number): Promise<void> {
    return this.until(new Promise((resolve) => void this.clock.startTimer(ms, resolve)));
  }

  /** How often a member began to serve. */
  served(name: string): number {
    const ready = "ready to serve client requests";
    return this.lines.get(name)!.filter((line) => line === ready).length;
  }
}

function url(host: string, port: number): MemberUrl {
  return { scheme: "http", address: { kind: "tcp", host, port }, text: `http://${host}:${port}` };
}

/** Three members that serve, and one that is about to take over the state of the leader. */
async function withLate(world: ThreeMembers) {
  const members = await world.until(Promise.all(NAMES.map((name) => world.start(name))));
  const isLeader = ({ memberId, leader }: MemberStatus): boolean => memberId === leader;
  const late = members.find((member) => !isLeader(member.status()))!;
  const name = NAMES[members.indexOf(late)]!;
  const leader = NAMES[members.findIndex((member) => isLeader(member.status()))]!;
  await leaveBehind(world, name, leader);
  return { members, late, name };
}

/** Cuts member `name` off until it needs the whole state of `leader`. */
async function leaveBehind(world: ThreeMembers, name: string, leader: string): Promise<void> {
  const others = NAMES.filter((each) => each !== name);
  world.net.partition([name], others);
  const writer = world.connect(leader);
  for (let key = 0; key < KEYS; key += 1) {
    await world.until(writer.kv.put(`k${key}`, "x".repeat(5000)));
  }
  writer.close();
  // By now the others' logs begin later than it would need. What is still on its way to it is lost.
  await world.pass(5000);
  for (const other of others) world.net.reset(name, other);
  world.net.heal();
}

test("a member whose state is replaced while it serves is opened anew", async () => {
  const world = new ThreeMembers();
  const { members, late, name } = await withLate(world);
  await world.untilTrue(() => world.served(name) === 2);
  assert.ok(world.lines.get(name)!.includes("took over the state of the leader"));
  const reader = world.connect(name);
  const { kvs } = await world.until(reader.kv.range("k0"));
  assert.equal(kvs.length, 1);
  assert.equal(late.status().revision, KEYS + 1);
  assert.deepEqual(late.clientUrls, [`http://${name}:2379`]);
  reader.close();
  await world.until(Promise.all(members.map((member) => member.close())));
  for (const member of members) assert.equal(await member.closed, null);
});

test("who closes such a member can start it again at once", async () => {
  const world = new ThreeMembers();
  const { members, late, name } = await withLate(world);
  const lines = world.lines.get(name)!;
  await world.untilTrue(() => lines.includes("took over the state of the leader"));
  await world.until(late.close());
  assert.equal(await late.closed, null);
  members.push(await world.until(world.start(name)));
  await world.until(Promise.all(members.map((member) => member.close())));
});

test("a member that listens on two peer URLs is opened anew as well", async () => {
  const world = new ThreeMembers();
  world.peerPorts = [2380, 2381];
  const { members, late, name } = await withLate(world);
  const ends: (Error | null)[] = [];
  void late.closed.then((reason) => ends.push(reason));
  await world.untilTrue(() => ends.length > 0 || world.served(name) === 2);
  assert.deepEqual(ends, []);
  await world.until(Promise.all(members.map((member) => member.close())));
});

test("a member that was forced to be alone stays with those that joined it since", async () => {
  const world = new ThreeMembers();
  const clusterOf = (size: number) =>
    NAMES.slice(0, size).map((name) => ({ name, peerUrls: [url(name, 2380).text] }));
  const before = await world.until(world.start("m0", { initialCluster: clusterOf(1) }));
  await world.until(before.close());
  const forced = await world.until(world.start("m0", { forceNewCluster: true }));
  const members = [forced];
  const operator = world.connect("m0");
  for (const name of NAMES.slice(1)) {
    await world.until(operator.cluster.memberAdd([url(name, 2380).text]));
    const initialCluster = clusterOf(members.length + 1);
    const joining = world.start(name, { initialCluster, initialClusterState: "existing" });
    members.push(await world.until(joining));
    await world.pass(6000);
  }
  const ids = members.map((member) => member.status().memberId);
  await world.until(operator.maintenance.moveLeader(ids[1]!));
  operator.close();
  await leaveBehind(world, "m0", "m1");
  await world.untilTrue(() => world.served("m0") === 2);
  assert.equal(forced.status().leader, ids[1]);
  await world.until(Promise.all(members.map((member) => member.close())));
});
