/**
 * The order in which pods join. A new member cannot start if another one is added meanwhile, and
 * the leader should send its database to one new member at a time.
 *
 * A pod claims the turn on its status port, and then looks at the claims of the others, as in
 * Burns' algorithm for mutual exclusion. Its claim ends when its server starts. From then on, the
 * member list shows that it is still joining.
 *
 * Invariant: of two pods that reach each other, at most one is between `take` and its server.
 * Invariant: a read replica delays a voter by at most `PATIENCE_MS` and one attempt to join.
 */
import type { Member } from "./member.mts";

/** A new server compares its flags with the member list within this time, even on a slow node. */
export const PATIENCE_MS = 30_000;

/** What a pod can find out about the others. */
export interface Peers {
  /** All pods, in the order of their precedence: the voters, and then the read replicas. */
  readonly order: readonly string[];
  /** Those of `pods` that claim the turn. A pod that does not answer claims nothing. */
  claimingAmong(pods: string[]): Promise<string[]>;
  /** Those of `pods` in which a server runs. */
  runningAmong(pods: string[]): Promise<string[]>;
  /** A linearizable list. */
  members(): Promise<Member[]>;
  isSharded(): Promise<boolean>;
}

/** The pod keeps its claim, and with it its place before the later pods. */
class NextInLineError extends Error {}

/** One pod's part in the order of joins. */
export class Turn {
  readonly #pod: string;
  readonly #isVoter: boolean;
  readonly #nowMs: () => number;
  /** For each member that has not started, the time until which this pod waits for it. */
  readonly #deadlinesMs = new Map<string, number>();
  #isClaimed = false;

  constructor(pod: string, isVoter: boolean, nowMs = () => performance.now()) {
    this.#pod = pod;
    this.#isVoter = isVoter;
    this.#nowMs = nowMs;
  }

  /** What the pod's status port tells the other pods. */
  get isClaimed(): boolean {
    return this.#isClaimed;
  }

  /** Runs one attempt to join. A pod that cannot join gives up its claim, to hold up no other. */
  async attempt<T>(join: () => Promise<T>): Promise<T> {
    try {
      return await join();
    } catch (error) {
      if (!(error instanceof NextInLineError)) this.#isClaimed = false;
      throw error;
    }
  }

  /** Starts the wait for new members, so that all waiting pods lose patience at the same time. */
  notice(members: readonly Member[]): void {
    for (const { id, hasStarted } of members) {
      if (hasStarted || this.#deadlinesMs.has(id)) continue;
      this.#deadlinesMs.set(id, this.#nowMs() + PATIENCE_MS);
    }
  }

  /** Returns if this pod may add its member now. Call it inside `attempt`. @throws Error */
  async take(peers: Peers): Promise<void> {
    const earlier = peers.order.slice(0, peers.order.indexOf(this.#pod));
    const [first] = await peers.claimingAmong(earlier);
    if (first !== undefined) throw new Error(`${first} joins first`);
    this.#isClaimed = true;
    const claiming = await peers.claimingAmong([...peers.order]);
    if (!claiming.includes(this.#pod)) {
      throw new Error("this pod cannot reach itself by its host name, so the others cannot either");
    }
    const rival = claiming.find((pod) => pod !== this.#pod);
    // Of two rivals, the later one gives up its claim at its next attempt.
    if (rival !== undefined) throw new NextInLineError(`${rival} joins first`);
    // A pod whose claim has just ended is in the list, because the list is read after the claims.
    const members = await peers.members();
    this.notice(members);
    for (const member of members) {
      if (await this.#waitsFor(member, peers)) {
        throw new NextInLineError(`${member.pod} joins first`);
      }
    }
  }

  async #waitsFor(member: Member, peers: Peers): Promise<boolean> {
    if (this.#isVoter && member.role === "voter") {
      // The members of a sharded cluster stay learners unless it chooses them as voters.
      return !member.hasStarted || (member.isLearner && !(await peers.isSharded()));
    }
    if (member.hasStarted) return false;
    // A read replica can wait for as long as the other member takes to copy the data.
    const isCopying = !this.#isVoter && (await peers.runningAmong([member.pod])).length > 0;
    return isCopying || this.#nowMs() < this.#deadlinesMs.get(member.id)!;
  }
}
