/** Runs one random program on ZooKeeper and on instances of ours, and compares all messages. */
import assert from "node:assert/strict";
import { inspect, isDeepStrictEqual } from "node:util";
import { Prng } from "../../../src/base/prng.ts";
import { CONNECTION_LOSS, WireClient } from "./client.ts";
import { LOGINS, RandomRequests } from "./random-requests.ts";
import { SUPER_LOGIN } from "./servers.ts";
import type { Reply, Request } from "./wire.ts";

const SESSIONS = 4;
const STEPS = 80;
const PIPELINE_MAX = 12;
/** How many steps a session stays without a connection. Its watches miss these changes. */
const AWAY_STEPS = 2;
const WRITES = /^(create|delete|setData|setACL)/;

const show = (value: unknown) => inspect(value, { depth: 5, breakLength: Infinity, compact: true });

/** The sessions of a program on one of the two services. */
class Side implements Disposable {
  readonly clients: WireClient[] = [];
  /** What each session has received since the last comparison. */
  readonly received: Reply[][] = Array.from({ length: SESSIONS }, () => []);
  readonly #ports: readonly number[];
  readonly #sessionIds = [0n];
  readonly #times = new Map<bigint, bigint>();
  readonly #startMs = Date.now();
  #connections = 0;

  constructor(ports: readonly number[]) {
    this.#ports = ports;
  }

  /** Opens a session, or moves it, on the next instance in turn. */
  async connect(index: number, isNew: boolean): Promise<void> {
    const old = isNew ? undefined : this.clients[index].session;
    const port = this.#ports[this.#connections++ % this.#ports.length];
    const client = await WireClient.connect(port, old);
    if (isNew) this.#sessionIds.push(client.session.id);
    else assert.deepEqual(client.session, old);
    client.onReply = (reply) => this.received[index].push(reply);
    this.clients[index] = client;
  }

  /** A reply without times, session ids and zxids. The zxids of writes are added to `zxids`. */
  shapeOf({ zxid, stat, results, ...rest }: Reply, zxids: bigint[]): object {
    const isWrite = rest.op === "event" || (WRITES.test(rest.op) && rest.error === 0);
    if (isWrite && zxid !== undefined) zxids.push(zxid);
    if (results) return { ...rest, results: results.map((each) => this.shapeOf(each, zxids)) };
    if (stat === undefined) return rest;
    const { czxid, mzxid, pzxid, ctime, mtime, ephemeralOwner, ...counts } = stat;
    zxids.push(czxid, mzxid, pzxid);
    if (zxid !== undefined)
      assert.ok(zxid >= mzxid && zxid >= pzxid, "a Stat is ahead of its reply");
    this.#checkTime(czxid, ctime);
    this.#checkTime(mzxid, mtime);
    return { ...rest, ...counts, owner: this.#sessionIds.indexOf(ephemeralOwner) };
  }

  [Symbol.dispose](): void {
    for (const client of this.clients) client[Symbol.dispose]();
  }

  #checkTime(zxid: bigint, timeMs: bigint): void {
    assert.ok(zxid === 0n ? timeMs === 0n : timeMs >= this.#startMs && timeMs <= Date.now());
    assert.equal(timeMs, this.#times.get(zxid) ?? timeMs, "one write has two times");
    this.#times.set(zxid, timeMs);
  }
}

/** One program. In each step one session acts, so that the order of all writes is known. */
export class Comparison {
  /** How many replies and events were equal. */
  compared = 0;
  readonly #random: Prng;
  readonly #root: string;
  readonly #requests: RandomRequests;
  readonly #sides: readonly Side[];
  /** Our zxid for each of ZooKeeper's. */
  readonly #zxids = new Map([-1n, 0n].map((zxid) => [zxid, zxid]));
  readonly #connected = new Set<number>();
  readonly #history: [session: number, action: Request | string][] = [];

  constructor(seed: number, oraclePort: number, ports: readonly number[]) {
    this.#random = new Prng(seed);
    this.#root = `/p${seed}`;
    this.#requests = new RandomRequests(this.#random, this.#root, seed % 2 === 0 ? 0 : 0.08);
    this.#sides = [new Side([oraclePort]), new Side(ports)];
  }

  /** @throws Error at the first difference. Its `cause` lists all requests until then. */
  async run(): Promise<void> {
    try {
      for (let index = 0; index < SESSIONS; index++) await this.#connect(index, true);
      await this.#send(0, [{ op: "create", path: this.#root }]);
      for (let step = 0; step < STEPS; step++) await this.#step();
    } catch (error) {
      throw Object.assign(error as Error, { cause: this.#history.map(show) });
    } finally {
      for (const side of this.#sides) await this.#cleanUp(side);
    }
  }

  /** The next program reads the root too, so it must not depend on how this one has ended. */
  async #cleanUp(side: Side): Promise<void> {
    for (const client of side.clients) await client.send({ op: "close" });
    await side.connect(0, true);
    const [client] = side.clients;
    await client.ok({ op: "auth", data: SUPER_LOGIN });
    const paths = [...(await client.dump(this.#root)).keys()].reverse();
    await Promise.all(paths.map((path) => client.send({ op: "delete", path })));
    side[Symbol.dispose]();
  }

  async #step(): Promise<void> {
    const random = this.#random;
    const index = random.below(SESSIONS);
    if (random.chance(0.75)) return this.#pipeline(index);
    if (random.chance(0.4))
      return this.#send(index, [
        { op: "auth", data: random.pick([...LOGINS, SUPER_LOGIN, "ann:x"]) },
      ]);
    this.#connected.delete(index);
    if (random.chance(0.3)) {
      await this.#send(index, [{ op: "close" }]);
      return this.#connect(index, true);
    }
    for (const { clients } of this.#sides) clients[index][Symbol.dispose]();
    for (let step = 0; step < AWAY_STEPS; step++) await this.#pipeline((index + 1) % SESSIONS);
    await this.#connect(index, false);
    await this.#send(index, [this.#requests.setWatches()]);
  }

  #pipeline(index: number): Promise<void> {
    const length = this.#random.between(1, PIPELINE_MAX);
    const requests = Array.from({ length }, () => this.#requests.any());
    // ZooKeeper sometimes checks the writes behind an unanswered setACL against the old ACL.
    const end = requests.findIndex(({ op }) => op === "setACL") + 1 || length;
    return this.#send(index, requests.slice(0, end));
  }

  async #connect(index: number, isNew: boolean): Promise<void> {
    this.#history.push([index, isNew ? "open" : "move"]);
    await Promise.all(this.#sides.map((side) => side.connect(index, isNew)));
    this.#connected.add(index);
  }

  async #send(index: number, requests: readonly Request[]): Promise<void> {
    for (const request of requests) this.#history.push([index, request]);
    const runs = this.#sides.map(async ({ clients }, side) => {
      const zxid = clients[index].session.lastZxid;
      const replies = await Promise.all(requests.map((r) => clients[index].send({ ...r, zxid })));
      const lost = requests.find((_, at) => replies[at].error === CONNECTION_LOSS);
      assert.ok(!lost, `${["ZooKeeper", "Skein"][side]} closed the connection at ${show(lost)}`);
      // After its sync, a session has all events of these requests.
      await Promise.all([...this.#connected].map((each) => clients[each].ok({ op: "sync" })));
    });
    await Promise.all(runs);
    for (let each = 0; each < SESSIONS; each++)
      this.#compare(
        (index + each) % SESSIONS,
        each === 0 ? requests : [],
        requests[0].op === "close",
      );
  }

  /** The end of a session deletes its nodes in no particular order, so those events are sorted. */
  #compare(index: number, requests: readonly Request[], isClose: boolean): void {
    const lists = this.#sides.map(({ received }) => received[index].splice(0));
    const keyOf = ({ op, path, number }: Reply): string => `${op} ${path} ${number}`;
    if (isClose) for (const list of lists) list.sort((a, b) => keyOf(a).localeCompare(keyOf(b)));
    let answered = 0;
    for (let at = 0; lists.some((list) => at < list.length); at++) {
      const zxids: bigint[][] = [[], []];
      const [expected, actual] = lists.map(
        (list, side) => list[at] && this.#sides[side].shapeOf(list[at], zxids[side]),
      );
      const isSame =
        isDeepStrictEqual(expected, actual) &&
        zxids[0].every((zxid, position) => this.#isInOrder(zxid, zxids[1][position]));
      if (!isSame) {
        const request = show(requests[answered] ?? "an event");
        const [theirs, ours] = lists.map((list) => show(list[at]));
        assert.fail(`session ${index}, ${request}\n  ZooKeeper ${theirs}\n  Skein     ${ours}`);
      }
      if (lists[0][at].op !== "event") answered += 1;
      this.compared += 1;
    }
  }

  #isInOrder(theirs: bigint, ours: bigint): boolean {
    if (this.#zxids.has(theirs)) return this.#zxids.get(theirs) === ours;
    for (const [a, b] of this.#zxids) if (b === ours || theirs < a !== ours < b) return false;
    this.#zxids.set(theirs, ours);
    return true;
  }
}
