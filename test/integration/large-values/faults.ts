/** The faults and the maintenance that happen beside the clients, one after another. */
import type { LongSize } from "../../../scripts/test/long.ts";
import type { Prng } from "../../../src/base/prng.ts";
import { type Client, EtcdError, type HashKvResult } from "../../../src/client/index.ts";
import type { Process } from "../../compat/cluster/processes.ts";
import { ask, CALL_MS, leaderOf } from "../../compat/cluster/raft-snapshots.ts";
import { ALL_KEYS, Caller } from "./caller.ts";
import { expectSame } from "./history.ts";
import { list } from "./reads.ts";
import { saveSnapshot } from "./snapshot.ts";
import type { World } from "./world.ts";

/** A member keeps this many entries for a follower, and takes a Raft snapshot as often. */
export const KEPT_ENTRIES = 30;
/** The writes around a fault. A follower that misses them still catches up from the log. */
const REVISIONS = 12;
/** Far more than any leader keeps for a follower. */
const MISSED_REVISIONS_MAX = 1000;
/** Long enough for a defragmentation that waits for stalled readers on a busy machine. */
const DEFRAGMENT_MS = 100_000;

/** Each fault ends with all members running, and with a check of their data. */
export class Faults {
  readonly #world: World;
  readonly #prng: Prng;
  readonly #members: readonly Process[];
  readonly #skeins: readonly Process[];

  constructor(world: World, prng: Prng) {
    this.#world = world;
    this.#prng = prng;
    this.#members = world.cluster.members;
    this.#skeins = this.#members.filter(({ maker }) => maker === "skein");
  }

  /** Causes every fault once, in a random order, with a compaction after each. */
  async round(size: LongSize): Promise<void> {
    const world = this.#world;
    const left = Object.entries({
      defragmentation: () => this.#defragment(),
      "snapshot save": () => this.#saveSnapshot(),
      "Raft snapshot": () => this.#installSnapshot(),
      "leader transfer": () => this.#moveLeader(),
      "kill -9 of all members": () => this.#restart(this.#members, 0),
    });
    // The faults above already pause a follower, change the leader and kill members.
    const further = Object.entries({
      "paused follower": () => this.#pause(this.#follower(), REVISIONS),
      "paused leader": () => this.#pause(this.#forgetLeader(), REVISIONS),
      "kill -9 during a compaction": () => this.#killCompacting(),
    });
    if (size === "full") left.push(...further);
    while (left.length > 0) {
      const [name, fault] = left.splice(this.#prng.below(left.length), 1)[0]!;
      world.leader = await world.until("leader", () => leaderOf(this.#members));
      await world.write(REVISIONS);
      world.wantedRevision += REVISIONS;
      world.lastFault = name;
      await fault();
      world.tally.count(name);
      await this.checkMembers();
      await this.#compactAndCompare();
    }
  }

  /** Compares the members' hashes, and reads all keys from each member's own state. */
  async checkMembers(): Promise<void> {
    const world = this.#world;
    await world.write(1);
    const { revision } = world.history;
    const hashes = await Promise.all(this.#members.map((each) => this.#hash(each, revision)));
    this.#expectEqual("HashKV", hashes);
    for (const member of this.#members) {
      using caller = new Caller(world, member, this.#prng);
      await world.until("list", () => list(caller, ALL_KEYS, { serializable: true }));
    }
  }

  #call<T>(member: Process, what: string, call: (client: Client) => Promise<T | null | false>) {
    return this.#world.until(`${what} at ${member.name}`, () => ask(member, CALL_MS, call));
  }

  #hash(member: Process, revision: number): Promise<HashKvResult> {
    return this.#call(member, `hash of ${revision}`, async ({ kv, maintenance }) => {
      // After a linearizable read, the member has applied the last compaction.
      await kv.count(ALL_KEYS);
      return maintenance.hashKv({ revision });
    });
  }

  #expectEqual(what: string, results: readonly HashKvResult[]): void {
    const hashes = results.map(({ hash, compactRevision }) => ({ hash, compactRevision }));
    const expected = hashes.map(() => hashes.at(-1)!);
    expectSame(`${what} at ${results[0]!.hashRevision}`, hashes, expected);
    this.#world.tally.count(what);
  }

  /** Compacts at a recent revision, which is often that of a deletion. */
  async #compact(): Promise<void> {
    const world = this.#world;
    const { history } = world;
    await world.write(2);
    const first = Math.max(world.compacted + 1, history.revision - REVISIONS);
    const recent = history.between(ALL_KEYS, first, history.revision - 1);
    const deletion = this.#prng.chance(0.5) && recent.find(({ value }) => value === null);
    world.compacted = (deletion || this.#prng.pick(recent)).revision;
    world.wantedRevision += REVISIONS;
    await this.#call(this.#prng.pick(this.#members), "compaction", ({ kv }) =>
      kv.compact(world.compacted).catch((error: unknown) => {
        // An earlier call has timed out, but has taken effect.
        if (!(error instanceof EtcdError && error.code === "Compacted")) throw error;
      }),
    );
    world.tally.count("compaction");
  }

  /** The hash that a finished compaction remembers names the compaction before it. */
  async #compactAndCompare(): Promise<void> {
    const world = this.#world;
    const { raftSnapshots } = world;
    await this.#compact();
    if (world.hasShards) return;
    const { compacted } = world;
    const hashes: HashKvResult[] = [];
    for (const member of this.#members) {
      await world.until(`hash of the compaction at ${member.name}`, async () => {
        const result = await this.#hash(member, compacted);
        const isRemembered = result.compactRevision < compacted;
        if (isRemembered) hashes.push(result);
        // A member that gets the compaction in a Raft snapshot has no hash of it.
        return isRemembered || world.raftSnapshots > raftSnapshots;
      });
    }
    if (hashes.length === this.#members.length) this.#expectEqual("compaction hash", hashes);
  }

  #follower(): Process {
    return this.#prng.pick(this.#skeins.filter((member) => member !== this.#world.leader));
  }

  #forgetLeader(): Process {
    const leader = this.#world.leader!;
    this.#world.leader = null;
    return leader;
  }

  async #defragment(): Promise<void> {
    const defragment = ({ maintenance }: Client) =>
      maintenance.defragment({ timeoutMs: DEFRAGMENT_MS });
    await Promise.all(this.#skeins.map((each) => this.#call(each, "defragment", defragment)));
  }

  /** While the reader stalls, a compaction frees pages of the snapshot, and writes want them. */
  async #saveSnapshot(): Promise<void> {
    using caller = new Caller(this.#world, this.#prng.pick(this.#skeins), this.#prng);
    const stall = async (): Promise<void> => {
      await this.#compact();
      await this.#world.write(REVISIONS);
    };
    await this.#world.until("snapshot", () => saveSnapshot(caller, stall));
  }

  async #pause(member: Process, revisions: number): Promise<void> {
    member.child!.kill("SIGSTOP");
    await this.#world.write(revisions);
    member.child!.kill("SIGCONT");
  }

  /**
   * A paused follower installs the snapshot with its calls open. But it may find all entries in its
   * connection instead. It is then killed, for more writes each time.
   */
  async #installSnapshot(): Promise<void> {
    const world = this.#world;
    const { raftSnapshots } = world;
    const follower = this.#follower();
    let revisions = 3 * KEPT_ENTRIES;
    await this.#pause(follower, revisions);
    await this.checkMembers();
    for (; world.raftSnapshots === raftSnapshots; revisions *= 2) {
      if (revisions > MISSED_REVISIONS_MAX) throw new Error("no Raft snapshot was installed");
      world.tally.count("kill -9 of a follower");
      await this.#restart([follower], revisions);
      await this.checkMembers();
    }
  }

  async #moveLeader(): Promise<void> {
    const old = this.#forgetLeader();
    const target = this.#prng.pick(this.#members.filter((member) => member !== old));
    const { header } = await this.#call(target, "status", (each) => each.maintenance.status());
    await this.#world.until("leader transfer", async () => {
      const leader = await leaderOf(this.#members);
      if (leader === null || leader === target) return leader;
      return ask(leader, CALL_MS, ({ maintenance }) => maintenance.moveLeader(header.memberId));
    });
  }

  async #killCompacting(): Promise<void> {
    await this.#compact();
    await this.#restart([this.#prng.pick(this.#skeins)], REVISIONS);
  }

  /** The members read their last writes from the WAL, since the database follows it later. */
  async #restart(members: readonly Process[], missedRevisions: number): Promise<void> {
    const world = this.#world;
    world.leader = null;
    await Promise.all(members.map((member) => world.cluster.end(member, "SIGKILL")));
    await world.write(missedRevisions);
    for (const member of members) world.launch(member);
  }
}
