import type { Clock } from "../../platform/clock.ts";
import type { Dispatcher } from "../../rpc/dispatcher.ts";
import { type Alarms, AlarmType } from "../../state/membership/alarms.ts";
import type { Membership } from "../../state/membership/membership.ts";
import type { HeadField } from "../../wire/http1/head.ts";
import type { ClusterConsensus } from "../consensus.ts";
import type { PendingReads } from "../reads.ts";
import type { ClusterControl } from "./cluster-control.ts";
import type { PeerPoll } from "./peer-poll.ts";
import { paddedRoundTrips } from "./round-trip.ts";
import {
  refusalProblem,
  type TransfereeProblem,
  unreachedProblem,
  writeProblems,
} from "./transferee-problem.ts";

/** The peer route that `TransfereeCheck.answer` serves. etcd answers 404. */
export const TRANSFEREE_PATH = "/skein/transferee";
/**
 * How long a member declines the leadership after `move-leader` has taken it away. That is enough
 * for the usual next step of a script, which is to defragment or to stop the member.
 */
export const HELD_BACK_MS = 60_000;
/** The response header with the member's longest recent delay, in whole ms. */
const DELAY_FIELD = "x-skein-delay-ms";

/** The parts of a member that `TransfereeCheck` examines. */
export interface TransfereeCheckOptions {
  readonly clock: Clock;
  readonly memberId: bigint;
  readonly membership: Pick<Membership, "list">;
  readonly alarms: Pick<Alarms, "has">;
  readonly dispatcher: Pick<Dispatcher, "refusals">;
  readonly reads: Pick<PendingReads<"cluster">, "add">;
  readonly control: Pick<ClusterControl, "activeSinceMs" | "recentDelayMs" | "isBackingOff">;
  readonly pollPeers: (poll: PeerPoll) => void;
  readonly consensus: Pick<ClusterConsensus, "status">;
  readonly electionTimeoutMs: number;
}

/** Lists the reasons why this member should not be given the leadership. */
export class TransfereeCheck {
  readonly #options: TransfereeCheckOptions;
  #heldBackUntilMs = Number.NEGATIVE_INFINITY;

  constructor(options: TransfereeCheckOptions) {
    this.#options = options;
  }

  /**
   * Makes this member decline the leadership for `HELD_BACK_MS`. Call it on the leader when a
   * transfer is requested, as by `move-leader`.
   */
  holdBack(): void {
    this.#heldBackUntilMs = this.#options.clock.monotonicMs() + HELD_BACK_MS;
  }

  /** True for `HELD_BACK_MS` after `holdBack`. */
  get isHeldBack(): boolean {
    return this.#options.clock.monotonicMs() < this.#heldBackUntilMs;
  }

  /**
   * Calls `done` with `problems()`, and with one more unless this member applies a read index
   * within an election timeout.
   */
  run(done: (problems: readonly TransfereeProblem[]) => void): void {
    const { clock, reads, electionTimeoutMs } = this.#options;
    const endMs = clock.monotonicMs() + electionTimeoutMs;
    const behind = (): void => done([...this.problems(), "behind"]);
    reads.add(() => (clock.monotonicMs() > endMs ? behind() : done(this.problems())), behind);
  }

  /** Answers a request for a `transfereeTarget`. Read its body with `readProblems`. */
  answer(target: string, done: (body: string, fields: readonly HeadField[]) => void): void {
    const { consensus, control } = this.#options;
    const reply = (known: readonly TransfereeProblem[]): void => {
      this.#probe(target, (unreached) => {
        const problems = [...known, ...unreached];
        if (control.isBackingOff()) problems.push("backing-off");
        const delayMs = control.recentDelayMs();
        const body = writeProblems(problems);
        done(body, delayMs === null ? [] : [[DELAY_FIELD, String(Math.round(delayMs))]]);
      });
    };
    const index = /[?&]applied=(\d+)/u.exec(target)?.[1];
    if (index === undefined) this.run(reply);
    else if (consensus.status().appliedIndex < Number(index)) reply([...this.problems(), "behind"]);
    else reply(this.problems());
  }

  /**
   * Makes a round trip to each other member that `target` names, and reports a problem for each
   * failure. An open stream proves little: it outlives a dead member by some seconds.
   */
  #probe(target: string, done: (problems: readonly TransfereeProblem[]) => void): void {
    const { memberId, membership, electionTimeoutMs, pollPeers } = this.#options;
    const named = [...target.matchAll(/[?&]reach=([\da-f]{1,16})/gu)];
    const ids = named.map(([, hex]) => BigInt(`0x${hex}`)).filter((id) => id !== memberId);
    const members = membership.list().filter(({ id }) => ids.includes(id));
    const poll = paddedRoundTrips(members, electionTimeoutMs, (reached) => {
      done(ids.filter((id) => !reached.has(id)).map(unreachedProblem));
    });
    pollPeers(poll);
  }

  /** The reasons that this member knows without asking the leader. */
  problems(): readonly TransfereeProblem[] {
    const { memberId, alarms, dispatcher } = this.#options;
    const problems = dispatcher.refusals().map(({ name }) => refusalProblem(name));
    if (alarms.has(memberId, AlarmType.corrupt)) problems.push("corrupt");
    if (this.isHeldBack) problems.push("held-back");
    return [...problems, ...this.unreached()];
  }

  /** One reason for each member that this member does not reach. */
  unreached(): readonly TransfereeProblem[] {
    const { memberId, membership, control } = this.#options;
    return membership
      .list()
      .filter(({ id }) => id !== memberId && control.activeSinceMs(id) === null)
      .map(({ id }) => unreachedProblem(id));
  }
}

/**
 * The request target for a check. The member must have applied `appliedIndex`. With null, it must
 * complete a linearizable read instead. It must also complete a round trip to each of `reach`.
 */
export function transfereeTarget(appliedIndex: number | null, reach: readonly bigint[]): string {
  const query = reach.map((id) => `reach=${id.toString(16)}`);
  if (appliedIndex !== null) query.push(`applied=${appliedIndex}`);
  return `${TRANSFEREE_PATH}?${query.join("&")}`;
}

/** The member's longest recent delay from the headers of its answer; null if they have none. */
export function readDelayMs(fields: ReadonlyMap<string, string>): number | null {
  const text = fields.get(DELAY_FIELD) ?? "";
  return /^\d+$/u.test(text) ? Number(text) : null;
}
