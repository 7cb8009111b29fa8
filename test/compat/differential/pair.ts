import { skeinProgram } from "../ctl/servers.ts";
import { isAllowed } from "./allowed.ts";
import { mayBeOld } from "./members/spread.ts";
import { type Setup, startSides } from "./members/start.ts";
import { AUTH_RESET } from "./programs/auth.ts";
import type { Fields, Revisions } from "./schema.ts";
import { type Answer, isAlive, isSame, numberIn, revisionOf, type Side } from "./side.ts";
import { type Call, printStep, type Step } from "./steps.ts";
import { LEASES } from "./programs/values.ts";
import type { Both, StreamDifference } from "./watching/stream-pair.ts";
import { Watching } from "./watching/watching.ts";

const ALL_KEYS: Fields = { key: Uint8Array.of(0), range_end: Uint8Array.of(0) };
/** Steps that clear all users, alarms, leases and keys and compact the store. */
const RESET: readonly Step[] = [
  ...AUTH_RESET,
  ...[0n, 1n, 2n].flatMap((member) =>
    [1n, 2n, 3n].map((alarm): Step => ({ call: "Alarm", fields: { action: 2n, member, alarm } })),
  ),
  ...LEASES.map((id): Step => ({ call: "LeaseRevoke", fields: { id } })),
  { call: "DeleteRange", fields: ALL_KEYS },
  { call: "Compact", fields: { revision: { base: "now", delta: 0 }, physical: true } },
];
/** Steps whose answers show whether two stores hold the same data. */
const STATE: readonly Step[] = [
  { call: "HashKV", fields: {} },
  { call: "Range", fields: ALL_KEYS },
];
/**
 * A compaction at the compacted revision. It is refused, but only when the work of the last
 * compaction is done.
 */
const END_OF_COMPACTION: Step = {
  call: "Compact",
  fields: { revision: { base: "compacted", delta: 0 }, physical: true },
};
/**
 * Number of attempts for answers that depend on the database, which also changes through background
 * work.
 */
const SETTLE_TRIES = 40;
const SETTLE_PAUSE_MS = 50;
const HASHES: ReadonlySet<Call> = new Set(["HashKV", "Hash"]);
const SETTLING: ReadonlySet<Call> = new Set([...HASHES, "Snapshot"]);
/** After these calls Skein cancels the watchers that are no longer permitted, and etcd does not. */
const REVOKING: ReadonlySet<Call> = new Set([
  "AuthEnable",
  "UserDelete",
  "UserRevokeRole",
  "RoleDelete",
  "RoleGrantPermission",
  "RoleRevokePermission",
]);
/** Calls whose answers depend on the time. */
const TIMED: ReadonlySet<Call> = new Set(["LeaseGrant", "LeaseKeepAlive", "LeaseTimeToLive"]);
const TTL = "ttl: ";
/** No line begins with this text. */
const NO_LINE = "\n";
/** A step that the two servers answered differently. */
export interface Difference {
  /** Index of the step in the program. */
  readonly at: number;
  readonly step: Step;
  readonly etcd: readonly string[];
  readonly skein: readonly string[];
}

/**
 * The result of a program. `etcdDied` is also true when etcd lost a write; the program then ends
 * without a verdict.
 */
export interface ProgramResult {
  readonly difference: Difference | null;
  readonly etcdDied: boolean;
  /** Number of steps that both servers answered. */
  readonly steps: number;
}

/**
 * A fresh etcd 3.7 and a fresh Skein, or a cluster of each, that get the same requests, one at a
 * time.
 */
export class Pair {
  readonly #sides: Both<Side>;
  readonly #watching: Watching;
  readonly #isSharded: boolean;
  #now = 1n;
  #compacted = -1n;
  /** Revisions of transactions that may have deleted a key and put it again. */
  readonly #rewriting = new Set<bigint>();
  #etcdMayHaveLost = false;
  /** True when keys may have leases whose ids the servers chose; the hashes then differ. */
  #hasChosenLeases = false;
  /**
   * The longest time that a call about leases took, in ms. The remaining times may differ by that
   * much.
   */
  #apartMs = 0;
  /** When the last successful grant of each lease id was sent. */
  readonly #grantedMs = new Map<unknown, number>();

  private constructor(sides: Both<Side>, isSharded: boolean) {
    this.#isSharded = isSharded;
    this.#sides = sides;
    this.#watching = new Watching(sides);
  }

  /**
   * Starts both servers; with `members` above 1, a cluster of that size of each. @throws Error when
   * etcd is not installed or a server does not start.
   */
  static async start(skein = skeinProgram(), members = 1, setup: Setup = {}): Promise<Pair> {
    const pair = new Pair(await startSides(skein, members, setup), Boolean(setup.shards));
    // The watchers must exist before the first write.
    await pair.#watching.settle(pair.#revisions);
    return pair;
  }

  /** How often neither server told a watcher something that etcd's history contains. */
  get silent(): number {
    return this.#watching.silent;
  }

  /** Sends the steps one by one, up to the first that is answered differently. */
  async run(steps: readonly Step[]): Promise<ProgramResult> {
    for (const [at, step] of steps.entries()) {
      const unlike = await this.#take(step);
      if (unlike !== null) return this.#end(at, step, unlike);
    }
    const unlike = await this.#watching.end(this.#revisions);
    if (unlike !== null) return this.#end(steps.length - 1, steps.at(-1)!, unlike);
    return { difference: null, etcdDied: false, steps: steps.length };
  }

  /** Empties both stores. Returns false when they differ afterwards. */
  async reset(): Promise<boolean> {
    const { difference } = await this.run(RESET);
    // A key that etcd may have lost is deleted now.
    this.#etcdMayHaveLost = false;
    return difference === null && this.agrees();
  }

  /** True when both stores hold the same keys and report the same hash. */
  async agrees(): Promise<boolean> {
    const { difference, etcdDied } = await this.run(STATE);
    return difference === null && !etcdDied;
  }

  async stop(): Promise<void> {
    await Promise.all(this.#sides.map((side) => side.stop()));
  }

  get #revisions(): Revisions {
    return { now: this.#now, compacted: this.#compacted };
  }

  /**
   * The result for a step that was answered differently. It is no difference when etcd has died, or
   * lacks an event because of a key that it lost.
   */
  async #end(at: number, step: Step, [etcd, skein]: StreamDifference): Promise<ProgramResult> {
    const hasLost = this.#etcdMayHaveLost && lacksEvents(etcd, skein);
    if (hasLost || !(await this.#sides[0].isAlive()))
      return { difference: null, etcdDied: true, steps: at };
    return { difference: { at, step, etcd, skein }, etcdDied: false, steps: at };
  }

  /** Sends a step to both servers. Returns null when they agree, else the answers. */
  async #take(step: Step): Promise<StreamDifference | null> {
    const { call, member = 0 } = step;
    if (mayBeOld(step)) await Promise.all(this.#sides.map((side) => side.catchUp(member)));
    if (call === "Watch") return this.#watching.say(step, this.#revisions);
    if (REVOKING.has(call)) {
      const ask = (): Promise<StreamDifference | null> => this.#ask(step);
      return this.#watching.withoutRevoked(call === "AuthEnable", this.#revisions, ask);
    }
    // First wait until watchers have received all events, since a compaction would cancel those
    // that lag behind.
    if (call === "Compact") {
      const unlike = await this.#watching.settleSurely(this.#revisions);
      if (unlike !== null) return unlike;
      // Which hashes a server remembers depends on whether the last compaction is finished.
      await this.#endCompaction();
    }
    for (let left = SETTLING.has(call) ? SETTLE_TRIES : 1; ; left -= 1) {
      const unlike = await this.#ask(step);
      if (unlike === null || left <= 1) return unlike;
      await this.#endCompaction();
      await new Promise((resolve) => setTimeout(resolve, SETTLE_PAUSE_MS));
    }
  }

  /** Waits until all members have finished the work of their last compaction. */
  async #endCompaction(): Promise<void> {
    const ended = this.#sides.flatMap((side) =>
      Array.from({ length: side.size }, (_, member) =>
        side.ask({ ...END_OF_COMPACTION, member }, this.#revisions),
      ),
    );
    await Promise.all(ended);
  }

  /**
   * Sends a request to both servers. Returns null when the answers are equal or their difference is
   * allowed.
   */
  async #ask(step: Step): Promise<StreamDifference | null> {
    const startMs = performance.now();
    const revisions = this.#revisions;
    const [theirs, ours] = this.#sides;
    const [etcd, skein] = await Promise.all([
      theirs.ask(step, revisions),
      ours.ask(step, revisions),
    ]);
    if (TIMED.has(step.call)) {
      this.#apartMs = Math.max(this.#apartMs, performance.now() - startMs);
    }
    if (step.call === "LeaseGrant" && etcd.code === 0)
      this.#grantedMs.set(numberIn(etcd.request, 2), startMs);
    this.#follow(step, etcd);
    if (isAlive(etcd) && isSame(etcd, skein)) return null;
    const lines: StreamDifference = [theirs.describe(step, etcd), ours.describe(step, skein)];
    return isAlive(etcd) && (await this.#agree(step, lines, revisions)) ? null : lines;
  }

  /** `asked` has the revisions of the request. Its answer may have shown a newer one since. */
  async #agree(step: Step, [etcd, skein]: StreamDifference, asked: Revisions): Promise<boolean> {
    const isHashOpen = await this.#hashesLostSubRevision(step);
    const leftOut = isHashOpen ? "hash: " : this.#openLine(step.call, etcd, skein);
    const text = (lines: readonly string[]): string =>
      lines.filter((line) => !line.startsWith(leftOut)).join("\n");
    if (text(etcd) === text(skein) || this.#isForgottenHash(step, etcd)) return true;
    const isStream = step.call === "RangeStream";
    const isKeysOnly = (isStream || step.call === "Range") && Boolean(step.fields["keys_only"]);
    const withValues = isKeysOnly ? { keys_only: false } : {};
    const grantedMs = this.#grantedMs.get(step.fields["id"]) ?? performance.now();
    return isAllowed({
      step,
      etcd,
      skein,
      etcdMayHaveLost: this.#etcdMayHaveLost,
      leaseAgeS: (performance.now() - grantedMs) / 1000,
      etcdWithValues: isKeysOnly ? await this.#askEtcd(step, withValues, asked) : undefined,
      etcdInKeyOrder: isStream
        ? await this.#askEtcd(step, { ...withValues, sort_target: 0n }, asked)
        : undefined,
    });
  }

  /** etcd's answer to a read with some fields changed. */
  async #askEtcd(read: Step, changes: Fields, revisions: Revisions): Promise<string[]> {
    const step = { ...read, fields: { ...read.fields, ...changes } };
    return this.#sides[0].describe(step, await this.#sides[0].ask(step, revisions));
  }

  /** etcd has answered with the hash that a compaction left. A sharded cluster keeps none. */
  #isForgottenHash({ call }: Step, etcd: readonly string[]): boolean {
    if (!this.#isSharded || call !== "HashKV" || !etcd[0]!.startsWith("code 0")) return false;
    // A compact revision of 0 is not printed.
    const line = etcd.find((each) => each.startsWith("compact_revision: "));
    return BigInt(line?.split(" ")[1] ?? 0) !== this.#compacted;
  }

  /**
   * True for a hash over a put whose transaction also had a deletion, and is compacted. Shards no
   * longer know how many keys that deletion removed, which gives the put's sub-revision.
   */
  async #hashesLostSubRevision(step: Step): Promise<boolean> {
    if (!this.#isSharded || step.call !== "HashKV") return false;
    const [etcd] = this.#sides;
    const revision = { base: "compacted", delta: 0 } as const;
    const kept: Step = { ...step, call: "Range", fields: { ...ALL_KEYS, revision } };
    const lines = etcd.describe(kept, await etcd.ask(kept, this.#revisions));
    return lines.some((line) => {
      const written = BigInt(/^ *mod: (\d+)$/u.exec(line)?.[1] ?? 0);
      return written < this.#compacted && this.#rewriting.has(written);
    });
  }

  /** The beginning of a line that may differ in the answers to this call. */
  #openLine(call: Call, etcd: readonly string[], skein: readonly string[]): string {
    if (HASHES.has(call) && this.#hasChosenLeases) return "hash: ";
    // No member of a sharded cluster has the whole database.
    if (call === "Hash" && this.#isSharded) return "hash: ";
    if (call !== "LeaseTimeToLive") return NO_LINE;
    const theirs = secondsLeft(etcd);
    const ours = secondsLeft(skein);
    // Both servers round to seconds, and each may have granted the lease and answered later by up
    // to `#apartMs`.
    const toleranceS = 1 + Math.floor((2 * this.#apartMs) / 1000);
    return Math.abs(theirs - ours) <= toleranceS ? TTL : NO_LINE;
  }

  /** Keeps track of the store's revisions by etcd's answers. */
  #follow(step: Step, answer: Answer): void {
    if (answer.code !== 0) return;
    const { request } = answer;
    if (step.call === "Compact") {
      this.#compacted = numberIn(request, 1);
      this.#etcdMayHaveLost ||= this.#rewriting.has(this.#compacted);
    }
    if (step.call === "AuthEnable") this.#watching.authEnabled();
    if (step.call === "LeaseGrant") this.#hasChosenLeases ||= numberIn(request, 2) === 0n;
    // The answer to Campaign may have a lower revision than the value it has written.
    const revision = revisionOf(step, answer);
    if (revision !== undefined && revision > this.#now) this.#now = revision;
    if (step.call === "Txn" && isRewriting(step)) this.#rewriting.add(this.#now);
  }
}

function isRewriting({ fields }: Step): boolean {
  return hasOperation(fields, "put") && hasOperation(fields, "delete");
}

/** True when a transaction contains such an operation, at any depth. */
function hasOperation(txn: Fields, name: string): boolean {
  return [txn["success"], txn["failure"]].some((list) =>
    ((list ?? []) as readonly Fields[]).some(
      (op) => name in op || ("txn" in op && hasOperation(op["txn"] as Fields, name)),
    ),
  );
}

function secondsLeft(lines: readonly string[]): number {
  return Number(lines.find((line) => line.startsWith(TTL))?.slice(TTL.length) ?? 0);
}

/** Prints both answers. Lines that only one of them has are marked. */
export function printDifference({ at, step, etcd, skein }: Difference): string[] {
  const side = (name: string, mine: readonly string[], other: readonly string[]): string[] => [
    `  ${name}:`,
    ...mine.map((line) => `  ${other.includes(line) ? " " : "!"} ${line.slice(0, 200)}`),
  ];
  return [
    `step ${at}: ${printStep(step)}`,
    ...side("etcd", etcd, skein),
    ...side("skein", skein, etcd),
  ];
}

/** True when watchers of etcd got the same as those of Skein except for some events. */
function lacksEvents(etcd: readonly string[], skein: readonly string[]): boolean {
  if (!skein.some((line) => line.startsWith("watcher "))) return false;
  let at = 0;
  for (const line of skein) if (line === etcd[at]) at += 1;
  return at === etcd.length;
}
