/**
 * Runs clusters of several processes under constant load. While clients read and write, leaders are
 * killed, all members are restarted in turn, and all are replaced by new ones.
 */
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import type { Client } from "../../../src/client/index.ts";
import { type Process, ProcessCluster } from "../../compat/cluster/processes.ts";
import { agree, ask, CALL_MS, leaderOf } from "../../compat/cluster/raft-snapshots.ts";
import { waitFor } from "../../until.ts";
import { Load } from "./load.ts";

interface Size {
  readonly kills: number;
  /** How often all members are restarted, one after another. */
  readonly restarts: number;
  /** How often all members are replaced by new ones; 0 replaces a single member. */
  readonly replacements: number;
  /** True when long waits count as failures. Not on a machine that others use as well. */
  readonly isTimed: boolean;
}

const SIZES: Readonly<Record<LongOptions["size"], Size>> = {
  ci: { kills: 2, restarts: 1, replacements: 0, isTimed: false },
  full: { kills: 50, restarts: 20, replacements: 2, isTimed: true },
};
const MEMBERS = [3, 5];
const ELECTION_MS = 1000;
/**
 * Limits for the time that clients wait, in ms: after the death of a leader, and when an orderly
 * stop makes an election unnecessary.
 */
const DEATH_MS = { p90: 2 * ELECTION_MS, max: 4 * ELECTION_MS + 1000 } as const;
const HAND_OVER_MS = ELECTION_MS;
/**
 * Time limit for one look at a member, in ms. Each look uses a new client, because a client that
 * was refused waits longer before each new attempt.
 */
const LOOK_MS = 500;

/** What clients noticed of one disturbance. */
interface Notice {
  /** The longest time in ms that any client was without an answer. */
  readonly waitMs: number;
  /** Number of writes that failed and may have happened. */
  readonly inDoubt: number;
}

/**
 * Runs clusters of 3 and of 5 members; in CI only one of them, chosen by the seed.
 *
 * - `--members N`: only a cluster of this size
 * - `--kills N`, `--restarts N`, `--replacements N`: number of disturbances of that kind
 */
export async function run({ seed, size, args }: LongOptions): Promise<LongResult> {
  const numberOf = (flag: string, fallback: number): number => {
    const at = args.indexOf(flag);
    return at < 0 ? fallback : Number(args[at + 1]);
  };
  const plan: Size = {
    kills: numberOf("--kills", SIZES[size].kills),
    restarts: numberOf("--restarts", SIZES[size].restarts),
    replacements: numberOf("--replacements", SIZES[size].replacements),
    isTimed: SIZES[size].isTimed,
  };
  const members = numberOf("--members", size === "ci" ? MEMBERS[seed % MEMBERS.length]! : 0);
  const all = members === 0 ? MEMBERS : [members];
  let failed = 0;
  for (const count of all) if (!(await hasPassed(count, plan, seed))) failed += 1;
  return { passed: all.length - failed, failed };
}

async function hasPassed(count: number, plan: Size, seed: number): Promise<boolean> {
  const newcomers = Math.max(1, count * plan.replacements);
  const cluster = await ProcessCluster.start(Array(count).fill("skein"), { newcomers });
  try {
    await new Campaign(cluster, count, seed).run(plan);
    return true;
  } catch (error) {
    console.log(`${count} members: ${error instanceof Error ? error.message : String(error)}`);
    for (const member of cluster.members) console.log(member.name, member.log.slice(-2000));
    return false;
  } finally {
    await cluster.stop();
  }
}

class Campaign {
  readonly #cluster: ProcessCluster;
  readonly #newcomers: Process[];
  readonly #load: Load;
  #members: readonly Process[];

  constructor(cluster: ProcessCluster, count: number, seed: number) {
    this.#cluster = cluster;
    this.#members = cluster.members.slice(0, count);
    this.#newcomers = cluster.members.slice(count);
    const endpoints = cluster.members.map(({ endpoint }) => endpoint);
    this.#load = new Load(endpoints, seed);
  }

  /**
   * Runs all disturbances and checks the data. @throws Error when a write was lost, an answer was
   * wrong, or clients waited too long.
   */
  async run({ kills, restarts, isTimed }: Size): Promise<void> {
    const startMs = performance.now();
    try {
      await this.#load.probe.during(() => this.#whole());
      const killed = await this.#notices(kills, () => this.#killLeader());
      const count = this.#members.length;
      const restarted = await this.#notices(restarts * count, (at) =>
        this.#restart(this.#members[at % count]!),
      );
      const replaced = await this.#notices(this.#newcomers.length, (at) =>
        this.#replace(this.#members[at % count]!),
      );
      await this.#load.stop();
      await agree(this.#members, await this.#load.verify());
      const { acknowledged, verified, reads } = this.#load.ledger;
      const seconds = (performance.now() - startMs) / 1000;
      console.log(`${count} members, ${seconds.toFixed(0)} s`);
      console.log(`  ${acknowledged} acknowledged writes, ${verified} verified`);
      console.log(`  ${reads} reads, linearizable with the writes`);
      console.log(`  killed leaders: ${show(killed)}`);
      console.log(`  restarted members: ${show(restarted)}`);
      console.log(`  replaced members: ${show(replaced)}`);
      if (isTimed) judge(killed, restarted);
    } finally {
      this.#load.close();
    }
  }

  async #notices(times: number, what: (at: number) => Promise<void>): Promise<Notice[]> {
    const { probe, ledger } = this.#load;
    const notices: Notice[] = [];
    for (let at = 0; at < times; at += 1) {
      const before = ledger.inDoubt;
      const waitMs = await probe.during(() => what(at));
      notices.push({ waitMs, inDoubt: ledger.inDoubt - before });
    }
    return notices;
  }

  async #killLeader(): Promise<void> {
    const leader = await waitFor("leader", () => leaderOf(this.#members));
    await this.#cluster.end(leader, "SIGKILL");
    await waitFor("another leader", () => leaderOf(this.#members));
    this.#cluster.launch(leader);
    await this.#whole();
  }

  async #restart(member: Process): Promise<void> {
    await this.#cluster.end(member, "SIGTERM");
    this.#cluster.launch(member);
    await this.#whole();
  }

  /** Replaces a member: adds a learner, promotes it, and removes the old member. */
  async #replace(member: Process): Promise<void> {
    const newcomer = this.#newcomers.shift()!;
    const { member: added } = await change("new member", member, ({ cluster }) =>
      cluster.memberAdd([newcomer.peerUrl], { isLearner: true }),
    );
    this.#cluster.join(newcomer, this.#members);
    await change("promotion", member, ({ cluster }) => cluster.memberPromote(added.id));
    const { header } = await ask(member, CALL_MS, ({ maintenance }) => maintenance.status());
    // Asks another member, which has been connected for long enough to be allowed to do this.
    const other = this.#members.find((each) => each !== member)!;
    await change("removal", other, ({ cluster }) => cluster.memberRemove(header.memberId));
    this.#members = this.#members.map((each) => (each === member ? newcomer : each));
    await this.#cluster.exited(member);
    await this.#whole();
  }

  /** Waits until every member answers a linearizable read. */
  async #whole(): Promise<void> {
    const read = ({ kv }: Client): Promise<unknown> => kv.range("x");
    const served = this.#members.map((member) =>
      waitFor(`answer of ${member.name}`, () => ask(member, LOOK_MS, read)),
    );
    await Promise.all(served);
  }
}

/**
 * Repeats a change of the membership until it succeeds. Members refuse it while it would endanger
 * the majority, or while a learner lags behind.
 */
function change<T>(what: string, member: Process, how: (client: Client) => Promise<T>): Promise<T> {
  return waitFor(what, () => ask(member, CALL_MS, how)) as Promise<T>;
}

function judge(killed: readonly Notice[], restarted: readonly Notice[]): void {
  const p90 = waitOf(killed, 0.9);
  const max = waitOf(killed, 1);
  if (p90 > DEATH_MS.p90 || max > DEATH_MS.max) throw new Error("an election took too long");
  if (waitOf(restarted, 1) > HAND_OVER_MS) throw new Error("a restart made clients wait");
  if (restarted.some(({ inDoubt }) => inDoubt > 0)) throw new Error("a restart made writes fail");
}

/** The waiting time in ms that the given part of the notices did not exceed. */
function waitOf(notices: readonly Notice[], part: number): number {
  const waits = notices.map(({ waitMs }) => waitMs).toSorted((a, b) => a - b);
  return waits[Math.ceil(waits.length * part) - 1] ?? 0;
}

function show(notices: readonly Notice[]): string {
  const [median, p90, max] = [0.5, 0.9, 1].map((part) => {
    return `${(waitOf(notices, part) / 1000).toFixed(2)} s`;
  });
  const inDoubt = notices.reduce((sum, notice) => sum + notice.inDoubt, 0);
  return (
    `${notices.length}; longest wait of a client: median ${median}, p90 ${p90}, max ${max}; ` +
    `${inDoubt} writes in doubt`
  );
}
