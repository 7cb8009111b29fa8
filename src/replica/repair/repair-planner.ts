// Decides when a damaged member that still serves stops for its repair.
// See docs/design/damage.md#damaged-pages.

import type { ProcessPlatform } from "../../platform/sched/resources.ts";
import type { ClusterMember } from "../../state/membership/membership.ts";
import { isPageDamage } from "../../storage/bolt/pages/error.ts";
import type { MemberConfig } from "../config.ts";
import { PlannedRepairError, RecheckError } from "../start-error.ts";
import { damagedPart, hasMajorityWithout, reasonOf } from "./damage.ts";
import { healthyMajority, isDonor, type MemberHash, quorumOf } from "./member-hashes.ts";
import { Routine, type Steps } from "./routine.ts";
import { compareText } from "../../service/maintenance/hash-messages.ts";

/** The pause between two attempts, in election timeouts. It lets a returning member catch up. */
const RETRY_ELECTIONS = 2;

/**
 * How long a repair waits for an absent voter, in election timeouts. That is enough for a restart.
 * The wait must end, because the voter may never return.
 */
const ABSENCE_ELECTIONS = 10;

/** So many times in a row, a member lets another one go first. That one may lack the room. */
const YIELDS_MAX = 4;
const GOES_FIRST = "is repaired first";

/** What a damaged member has learned about its cluster. */
export interface RepairFacts {
  readonly ownId: bigint;
  readonly members: readonly ClusterMember[];
  /** The answers of the other members that have a leader. Do not use the hashes in them. */
  readonly present: readonly MemberHash[];
  /** The hashes at one revision, after `completeHashes`. This member's hash may be among them. */
  readonly hashes: readonly MemberHash[];
  /**
   * Whether a member may count towards the majority if it has copied its database from another
   * member, and no comparison has confirmed that copy yet.
   */
  readonly countsCopies: boolean;
  /** True if the repair waits for an absent voter even if the others are a majority. */
  readonly waitsForAll: boolean;
  /** True if this member no longer lets a damaged member with a lower id go first. */
  readonly hasYielded?: boolean;
}

type Presence = Pick<RepairFacts, "ownId" | "members" | "present">;

function absentVoters({ ownId, members, present }: Presence): ClusterMember[] {
  const ids = new Set([ownId, ...present.map(({ member }) => member.id)]);
  return members.filter(({ id, isLearner }) => !isLearner && !ids.has(id));
}

/** Why the cluster cannot do without this member now, or null if it can. */
function whyNeeded(facts: Presence & Pick<RepairFacts, "waitsForAll">): string | null {
  const { ownId, members, present, waitsForAll } = facts;
  if (!hasMajorityWithout(members, ownId)) return "the other members are too few for a majority";
  // An absent voter may be in a repair or a restart, after which this repair is less of a risk.
  const [absent] = absentVoters(facts);
  const isMajority = present.filter(({ member }) => !member.isLearner).length >= quorumOf(members);
  if (absent !== undefined && (waitsForAll || !isMajority)) {
    return `member ${absent.name} is down or has no leader`;
  }
  return present.some(isDonor) ? null : "no other member can send an intact database";
}

/**
 * True if a repair would change nothing that member `id` can still read. Other members that form a
 * majority must have its hash, and one of them must be able to send its database. Members with a
 * copied database count here; without `countsCopies` the result is false.
 */
function losesNothing(
  id: bigint,
  { members, hashes, countsCopies }: Pick<RepairFacts, "members" | "hashes" | "countsCopies">,
): boolean {
  const own = hashes.find(({ member }) => member.id === id);
  if (own === undefined || !countsCopies) return false;
  const agreeing = hashes.filter((each) => each !== own && compareText(each) === compareText(own));
  return healthyMajority(members, agreeing, { countsCopies })?.some(isDonor) === true;
}

function canRepair(id: bigint, facts: RepairFacts): boolean {
  const others = facts.hashes.filter(({ member }) => member.id !== id);
  return losesNothing(id, facts) || healthyMajority(facts.members, others)?.some(isDonor) === true;
}

/**
 * Why this member must not stop for its repair now, or null if it may. Of the damaged members that
 * can be repaired, the one with the lowest id goes first.
 */
export function repairObstacle(facts: RepairFacts): string | null {
  const needed = whyNeeded(facts);
  if (needed !== null) return needed;
  if (!canRepair(facts.ownId, facts)) return "no healthy majority has one hash";
  if (facts.hasYielded === true) return null;
  const first = facts.present.find(
    ({ member: { id }, reporter }) =>
      reporter?.isDamaged === true && id < facts.ownId && canRepair(id, facts),
  );
  return first === undefined ? null : `member ${first.member.name} ${GOES_FIRST}`;
}

export interface RepairPlannerOptions {
  readonly platform: ProcessPlatform;
  readonly config: MemberConfig;
  readonly ownId: bigint;
  readonly members: () => readonly ClusterMember[];
  /** The damage that this member has now, or null. */
  readonly damage: () => Error | null;
  /** True while the CORRUPT alarm says that members differ. */
  readonly isDisputed: () => boolean;
  /** True if this member uses up its quota while it waits. It then waits only for a majority. */
  readonly isUrgent: () => boolean;
  /** How much data, without free pages, fits on the disk beside the damaged database. */
  readonly roomBytes: () => number;
  /** Whether this member could rejoin as a learner, which the loss of its log requires. */
  readonly hasLearnerPlace: () => boolean;
  /** Collects `RepairFacts.present`. */
  readonly askPresent: (routine: Routine) => Steps<readonly MemberHash[]>;
  /** Collects `RepairFacts.hashes` from this member and `peers`. */
  readonly askHashes: (
    routine: Routine,
    peers: readonly ClusterMember[],
  ) => Steps<readonly MemberHash[]>;
  /** Transfers the leadership to another member, if this member has it. */
  readonly handOver: (done: (result: unknown) => void) => void;
  /** Stops the replica. */
  readonly onFatal: (error: Error) => void;
}

/** Stops a damaged member once the cluster can spare it and its repair can succeed. */
export class RepairPlanner {
  readonly #options: RepairPlannerOptions;
  readonly #routine: Routine;
  #isRunning = false;
  /**
   * The number of attempts that made the cluster compute hashes. Each one doubles the pause after
   * the next such attempt.
   */
  #hashedAttempts = 0;
  /** The attempts in a row that have let another member go first. */
  #yields = 0;
  #loggedObstacle = "";

  constructor(options: RepairPlannerOptions) {
    this.#options = options;
    this.#routine = new Routine(options.platform);
  }

  /** Begins to plan a repair if the member has damage. Call it regularly. */
  check(): void {
    if (this.#isRunning || this.#options.damage() === null) return;
    this.#isRunning = true;
    this.#hashedAttempts = 0;
    this.#yields = 0;
    this.#loggedObstacle = "";
    this.#routine.run(this.#attempts(), (error) => {
      this.#isRunning = false;
      if (error !== null) this.#options.onFatal(error);
    });
  }

  /** Ends the planning for good. Idempotent. */
  stop(): void {
    this.#routine.stop();
  }

  *#attempts(): Steps<void> {
    const { platform, config, ownId, members, damage, isUrgent, askPresent } = this.#options;
    let absentSinceMs: number | null = null;
    for (let found = damage(); found !== null; found = damage()) {
      let pauseMs = RETRY_ELECTIONS * config.electionTimeoutMs;
      const present = yield* askPresent(this.#routine);
      const nowMs = platform.clock.monotonicMs();
      if (absentVoters({ ownId, members: members(), present }).length === 0) absentSinceMs = null;
      else absentSinceMs ??= nowMs;
      const absentMs = nowMs - (absentSinceMs ?? nowMs);
      const waitsForAll = absentMs < ABSENCE_ELECTIONS * config.electionTimeoutMs && !isUrgent();
      let obstacle =
        whyNeeded({ ownId, members: members(), present, waitsForAll }) ??
        this.#lackOfRoom(found, present);
      if (obstacle === null) {
        obstacle = yield* this.#tryToLeave(found, present, waitsForAll);
        pauseMs *= 2 ** this.#hashedAttempts;
        this.#hashedAttempts += 1;
      }
      this.#yields = obstacle.endsWith(GOES_FIRST) ? this.#yields + 1 : 0;
      this.#log(obstacle);
      yield* this.#routine.sleep(Math.min(pauseMs, config.selfRepairIntervalMs));
    }
  }

  /**
   * Compares hashes, and throws the error that stops this member for its repair. If the member must
   * not stop yet, it returns the reason instead.
   */
  *#tryToLeave(damage: Error, present: readonly MemberHash[], waitsForAll: boolean): Steps<string> {
    const { ownId, members, isDisputed, askPresent, askHashes, handOver } = this.#options;
    const peers = present.map(({ member }) => member);
    const hashes = yield* askHashes(this.#routine, peers);
    const countsCopies = isPageDamage(damage) && !isDisputed();
    const facts = { ownId, hashes, countsCopies, waitsForAll };
    const hasYielded = this.#yields >= YIELDS_MAX;
    const obstacleWith = (present: readonly MemberHash[]): string | null =>
      repairObstacle({ ...facts, members: members(), present, hasYielded });
    const early = obstacleWith(present);
    if (early !== null) return early;
    yield* this.#routine.request<unknown>((_platform, done) => handOver(done));
    // Hashing can take minutes, in which another member may have failed or found damage.
    const late = obstacleWith(yield* askPresent(this.#routine));
    if (late !== null) return late;
    // Only the start sequence can tell whether a damaged WAL segment is still needed.
    if (damagedPart(damage) === "log") throw new RecheckError(reasonOf(damage));
    const isCompared = losesNothing(ownId, { members: members(), hashes, countsCopies });
    throw isCompared ? new PlannedRepairError(reasonOf(damage)) : damage;
  }

  #lackOfRoom(damage: Error, present: readonly MemberHash[]): string | null {
    if (damagedPart(damage) === "log" && !this.#options.hasLearnerPlace())
      return "the cluster takes no further learner; remove one, or raise --max-learners";
    const sizes = present.filter(isDonor).map(({ reporter }) => reporter!.databaseBytes);
    return Math.min(...sizes) > this.#options.roomBytes()
      ? "the disk of --data-dir has no room for a second database; free space there"
      : null;
  }

  #log(reason: string): void {
    if (reason === this.#loggedObstacle) return;
    this.#loggedObstacle = reason;
    const text = "this member keeps serving until it can be repaired";
    this.#options.platform.logger.log("warn", text, { reason });
  }
}
