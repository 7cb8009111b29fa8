import { VOTERS } from "./found.ts";
import { Interner } from "./interner.ts";
import type { MemberView, Members } from "./members.ts";

/**
 * Ghost state: the leader of each term and the committed entries, which no member knows in full.
 */
interface Ghost {
  /** The leading member by term; -1 for none yet. */
  readonly leaders: readonly number[];
  readonly committed: readonly string[];
  /** For each committed entry, the term of the member that committed it first. */
  readonly committedIn: readonly number[];
}

/** Thrown when a safety property does not hold. */
export class Violation extends Error {}

/**
 * Checks the safety properties of the paper (figure 3) against the history of the world, for each
 * step of each member. Histories (ghosts) are numbers, too.
 */
export class Ghosts {
  readonly #members: Members;
  readonly #ghosts = new Interner<Ghost>();
  /** By state and ghost. */
  readonly #next: number[][] = [];
  /** Keyed by the ghost state and the `look` of each member. */
  readonly #checked: boolean[][][][] = [];

  constructor(members: Members) {
    this.#members = members;
  }

  start(): number {
    return this.#intern({ leaders: [], committed: [], committedIn: [] });
  }

  /** The highest index that any member has committed. */
  commitIndex(ghost: number): number {
    return this.#ghosts.value(ghost).committed.length;
  }

  /** The history after a member has reached `state`. @throws Violation */
  after(ghost: number, state: number): number {
    return ((this.#next[state] ??= [])[ghost] ??= this.#extend(ghost, state));
  }

  /** Checks the three voters in `states` against each other and the history. @throws Violation */
  check(ghost: number, states: readonly number[]): void {
    const byFirst = (this.#checked[ghost] ??= []);
    const bySecond = (byFirst[this.#members.view(states[0]!).look] ??= []);
    const byThird = (bySecond[this.#members.view(states[1]!).look] ??= []);
    const { look } = this.#members.view(states[2]!);
    if (byThird[look]) return;
    this.#checkAnew(ghost, states.slice(0, VOTERS));
    byThird[look] = true;
  }

  #checkAnew(ghost: number, states: readonly number[]): void {
    const { committed, committedIn } = this.#ghosts.value(ghost);
    for (const [at, state] of states.entries()) {
      const view = this.#members.view(state);
      if (view.isLeader) checkCompleteness(committed, committedIn, view);
      for (const other of states.slice(0, at)) this.#checkMatching(state, other);
    }
    this.#checkDurable(ghost, states);
    this.#checkElectable(ghost, states);
  }

  #extend(ghost: number, state: number): number {
    const before = this.#ghosts.value(ghost);
    const view = this.#members.view(state);
    const leaders = withLeader(before.leaders, view);
    const { committed, committedIn } = withCommitted(before, view);
    checkApplied(committed, view);
    return this.#intern({ leaders, committed, committedIn });
  }

  /**
   * Log matching: where two logs have the same index and term, they are equal up to there. @throws
   * Violation
   */
  #checkMatching(a: number, b: number): void {
    const one = this.#members.view(a);
    const other = this.#members.view(b);
    let at = Math.min(one.log.length, other.log.length) - 1;
    while (at >= 0 && one.logTerms[at] !== other.logTerms[at]) at -= 1;
    for (; at >= 0; at -= 1) {
      if (one.log[at] !== other.log[at]) {
        throw new Violation(`log matching: [${one.log}] and [${other.log}]`);
      }
    }
  }

  /**
   * Committed entries must be on the disks of a majority. That holds through the model's change of
   * membership, too: the only quorum of the two members that stay is a majority of the three.
   */
  #checkDurable(ghost: number, states: readonly number[]): void {
    const { committed } = this.#ghosts.value(ghost);
    if (committed.length === 0) return;
    const last = committed.length - 1;
    let holders = 0;
    for (const state of states) {
      if (this.#members.view(state).durable[last] === committed[last]) holders += 1;
    }
    if (holders * 2 <= states.length) {
      throw new Violation(`durability: ${committed[last]} is on ${holders} disks`);
    }
  }

  /**
   * Leader completeness in advance: every member that could win an election now, with the disks of
   * a majority, must have all committed entries (paper, 5.4.3).
   */
  #checkElectable(ghost: number, states: readonly number[]): void {
    const { committed } = this.#ghosts.value(ghost);
    const last = committed.length - 1;
    if (last < 0) return;
    const logs = states.map((state) => this.#members.view(state).durable);
    for (const log of logs) {
      if (log[last] === committed[last]) continue;
      const voters = logs.filter((other) => isUpToDate(log, other)).length;
      if (voters * 2 > logs.length) {
        throw new Violation(`leader completeness: [${log}] could win without ${committed[last]}`);
      }
    }
  }

  #intern(ghost: Ghost): number {
    const { leaders, committed, committedIn } = ghost;
    return this.#ghosts.intern(`${leaders}|${committed}|${committedIn}`, ghost);
  }
}

/** True when a member with the log `other` would vote for a candidate with `log`. */
function isUpToDate(log: readonly string[], other: readonly string[]): boolean {
  const term = lastTerm(log);
  const otherTerm = lastTerm(other);
  return term > otherTerm || (term === otherTerm && log.length >= other.length);
}

function lastTerm(log: readonly string[]): number {
  return log.length === 0 ? 0 : Number.parseInt(log[log.length - 1]!, 10);
}

/** Election safety: there is at most one leader in each term. */
function withLeader(
  leaders: readonly number[],
  { isLeader, member, term }: MemberView,
): readonly number[] {
  if (!isLeader) return leaders;
  const known = leaders[term] ?? -1;
  if (known === member) return leaders;
  if (known !== -1) throw new Violation(`election safety: two leaders in term ${term}`);
  const next = [...leaders];
  for (let at = next.length; at < term; at += 1) next.push(-1);
  next[term] = member;
  return next;
}

/** State machine safety: all members commit the same entries. */
function withCommitted(
  { committed, committedIn }: Ghost,
  view: MemberView,
): Pick<Ghost, "committed" | "committedIn"> {
  for (let at = 0; at < Math.min(view.commit, committed.length); at += 1) {
    if (view.log[at] !== committed[at]) {
      throw new Violation(`state machine safety: ${view.log[at]} and ${committed[at]}`);
    }
  }
  if (view.commit <= committed.length) return { committed, committedIn };
  const added = view.log.slice(committed.length, view.commit);
  return {
    committed: [...committed, ...added],
    committedIn: [...committedIn, ...added.map(() => view.term)],
  };
}

/** A member applies only committed entries, in order. Its own disk need not have them. */
function checkApplied(committed: readonly string[], { applied }: MemberView): void {
  for (const [at, entry] of applied.entries()) {
    if (entry !== committed[at]) throw new Violation(`apply: ${entry} is not committed`);
  }
}

/**
 * Leader completeness: an entry that was committed in one term is in the logs of all later leaders.
 */
function checkCompleteness(
  committed: readonly string[],
  committedIn: readonly number[],
  { term, log }: MemberView,
): void {
  for (const [at, entry] of committed.entries()) {
    if (committedIn[at]! < term && log[at] !== entry) {
      throw new Violation(`leader completeness: the leader of term ${term} lacks ${entry}`);
    }
  }
}
