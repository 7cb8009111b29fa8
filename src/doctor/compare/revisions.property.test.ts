import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../base/prng.ts";
import { compareRevisions, type Reading, type StatusSource } from "./revisions.ts";

const SEEDS = 400;

/** A member whose fields change one at a time, as those of etcd do. */
interface Member {
  readonly id: string;
  /** Skein reads all fields at one moment. */
  readonly isSkein: boolean;
  /** The chance to move in a step. */
  readonly speed: number;
  /** The revisions that it lacks. */
  readonly skipped: number;
  committed: number;
  /** The index that the store has reached, and the index that Status reports. */
  stored: number;
  applied: number;
}

/** Three members under random writes, with lag, Raft snapshots and restarts. */
class Cluster implements StatusSource {
  readonly #prng: Prng;
  /** The revision at each index. Not every entry is a write. */
  readonly #log = [100];
  readonly #members: Member[];
  readonly #writeChance: number;
  readonly #faultChance: number;

  constructor(seed: number, options: { writeChance: number; hasFaults: boolean; skipped: number }) {
    this.#prng = new Prng(seed);
    this.#writeChance = options.writeChance;
    this.#faultChance = options.hasFaults ? 0.05 : 0;
    this.#members = ["a", "b", "c"].map((id) => ({
      id,
      isSkein: this.#prng.chance(0.3),
      speed: options.hasFaults ? this.#prng.pick([0.02, 0.3, 1]) : 1,
      skipped: id === "c" ? options.skipped : 0,
      committed: 0,
      stored: 0,
      applied: 0,
    }));
    this.#run(50);
  }

  async read(): Promise<Map<string, Reading>> {
    const readings = new Map<string, Reading>();
    for (const member of this.#members) {
      if (this.#prng.chance(this.#faultChance)) continue;
      const revision = this.#log[member.stored]! - member.skipped;
      this.#run(member.isSkein ? 0 : this.#prng.pick([0, 0, 3]));
      const commitIndex = member.committed;
      this.#run(member.isSkein ? 0 : this.#prng.pick([0, 0, 3]));
      readings.set(member.id, { revision, commitIndex, appliedIndex: member.applied, errors: [] });
    }
    if (this.#prng.chance(4 * this.#faultChance)) this.#restart(this.#prng.pick(this.#members));
    return readings;
  }

  nowMs(): number {
    return 0;
  }

  async pause(): Promise<void> {
    this.#run(this.#prng.pick([0, 20]));
  }

  #run(steps: number): void {
    for (let step = 0; step < steps; step++) {
      if (this.#prng.chance(this.#writeChance)) {
        this.#log.push(this.#log.at(-1)! + Number(this.#prng.chance(0.8)));
      }
      for (const member of this.#members) {
        for (let moves = 0; moves < 4 && this.#prng.chance(member.speed); moves++)
          this.#move(member);
      }
    }
  }

  #move(member: Member): void {
    if (member.stored === member.applied + 1) member.applied += 1;
    else if (member.stored === member.committed) member.committed = this.#log.length - 1;
    // A snapshot leaves the applied index as it is, until the next entry.
    else if (this.#prng.chance(this.#faultChance)) member.stored = member.committed;
    else member.applied = member.stored++;
  }

  /** Skein answers while it applies the entries again that its file lacks. etcd waits with that. */
  #restart(member: Member): void {
    if (!member.isSkein) return;
    member.stored = Math.max(0, member.stored - 5);
    member.applied = member.stored;
    member.committed = member.stored;
  }
}

test("members with the same data never have a gap", async () => {
  for (let seed = 0; seed < SEEDS; seed++) {
    const writeChance = [0.05, 0.3, 1][seed % 3]!;
    const cluster = new Cluster(seed, { writeChance, hasFaults: true, skipped: 0 });
    let pauses = 0;
    cluster.pause = async () => void (pauses += 1);
    await compareRevisions(cluster);
    assert.equal(pauses, 0, `seed ${seed} had a gap to confirm`);
  }
});

test("one skipped entry is found in an idle cluster, and twenty under any load", async () => {
  for (let seed = 0; seed < SEEDS / 4; seed++) {
    const writeChance = [0, 0.05, 1][seed % 3]!;
    const skipped = writeChance === 0 ? 1 : 20;
    const cluster = new Cluster(seed, { writeChance, hasFaults: false, skipped });
    const { gaps } = await compareRevisions(cluster);
    const pairs = gaps.map(({ ahead, behind }) => ahead + behind);
    assert.deepEqual(pairs.sort(), ["ac", "bc"], `seed ${seed}`);
    for (const { revisions } of gaps) assert.ok(revisions <= skipped, `seed ${seed}`);
  }
});

test("a member that has skipped entries is never taken for a match", async () => {
  for (let seed = 0; seed < SEEDS; seed++) {
    const cluster = new Cluster(seed, { writeChance: 0.1, hasFaults: true, skipped: 1 });
    assert.ok(!(await compareRevisions(cluster)).matched.includes("c"), `seed ${seed}`);
  }
});

/** Two idle members. `b` has `before` until the pause, and `after` from then on. */
function pair(before: Partial<Reading>, after = before) {
  const good = { revision: 9, commitIndex: 5, appliedIndex: 5, errors: [] };
  let patch = before;
  const source = {
    reads: 0,
    async read() {
      source.reads += 1;
      return new Map([
        ["a", good],
        ["b", { ...good, ...patch }],
      ]);
    },
    nowMs: () => 0,
    pause: async () => void (patch = after),
  };
  return source;
}

test("an idle cluster is asked twice", async () => {
  const source = pair({});
  assert.deepEqual(await compareRevisions(source), { gaps: [], matched: ["a", "b"] });
  assert.equal(source.reads, 2);
});

test("a slow member does not get all rounds", async () => {
  const source = pair({ revision: 3, commitIndex: 2, appliedIndex: 2 });
  source.nowMs = () => 400 * source.reads;
  await compareRevisions(source);
  assert.equal(source.reads, 2);
});

test("a gap that is seen only once is neither a gap nor a match", async () => {
  assert.deepEqual(await compareRevisions(pair({ revision: 1 }, {})), { gaps: [], matched: [] });
});

test("a member that refuses requests is left out, and one with an alarm is not", async () => {
  const refusing = await compareRevisions(pair({ revision: 1, errors: ["SEEDING: wait"] }));
  assert.deepEqual(refusing, { gaps: [], matched: [] });
  const alarmed = await compareRevisions(pair({ revision: 1, errors: ["alarm:CORRUPT"] }));
  assert.deepEqual(alarmed.gaps, [{ ahead: "a", behind: "b", revisions: 8 }]);
});
