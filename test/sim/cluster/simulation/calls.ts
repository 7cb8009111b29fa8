import type { Prng } from "../../../../src/base/prng.ts";
import type { Replica } from "../../../../src/replica/replica.ts";
import { Code } from "../../../../src/rpc/rpc.ts";
import { ATTEMPTS_MAX, GO_METADATA, isRepeated, pauseMs } from "../../go-client.ts";
import type { Outcome } from "../../sim-member.ts";
import type { ClusterWorld, Machine } from "../world.ts";

/** How often a call checks that its member is still running, in ms. */
const LOOK_MS = 100;
/** Time in ms after which a client gives up a call. */
const PATIENCE_MS = 4000;
/** The deadlines of calls. Most are short, because a client that waits makes no other requests. */
const DEADLINES_MS = [1000, PATIENCE_MS, PATIENCE_MS, PATIENCE_MS, 15_000, 60_000] as const;

/** Where availability is judged, a client waits for longer than a member's own time-out. */
const JUDGED_PATIENCE_MS = 8000;
/** These codes answer a request, such as one for a compacted revision or an expired lease. */
const ANSWERS: readonly number[] = [Code.outOfRange, Code.notFound];
/** The right answer to a grant that the client repeats although its outcome was unknown. */
const LEASE_EXISTS = "etcdserver: lease already exists";
/** After these errors a write may still take effect. A redirect promises that it never will. */
const UNKNOWN_OUTCOMES: readonly string[] = [
  "etcdserver: request timed out",
  "etcdserver: request timed out, possibly due to previous leader failure",
  "etcdserver: request timed out, possibly due to connection lost",
  "etcdserver: server stopped",
];

/** Judges the availability of the members that have no fault. */
export interface AvailabilityJudge {
  isHealthy(machine: Machine, sinceMs: number): boolean;
  /** Gets each call that such a member has failed. */
  onFailure(problem: string): void;
}

/** Where and when an attempt began. */
interface Visit {
  readonly machine: Machine | null;
  readonly replica: Replica | undefined;
  readonly atMs: number;
}

/** A unary call that has ended, with all its attempts. */
export interface CallEnd {
  readonly method: string;
  readonly attempts: readonly Visit[];
  /** Null if the call was answered. */
  readonly error: string | null;
}

/** A call with several messages, as the client sees it. */
export interface Stream {
  send(message: Uint8Array): void;
  end(): void;
}

interface Attempt {
  /** The outcomes of the call's earlier attempts; null is no answer. */
  readonly earlier: readonly (Outcome | null)[];
  readonly method: string;
  readonly request: Uint8Array;
  /** The deadline for all attempts together, in monotonic ms. */
  readonly untilMs: number;
}

interface StreamOptions {
  readonly onMessage: (message: Uint8Array) => void;
  readonly onEnd: () => void;
  readonly patienceMs?: number;
  /**
   * Number of the member to call. Equal numbers choose the same member as long as it runs; without
   * one, any member is called.
   */
  readonly to?: number | undefined;
}

/**
 * Calls as etcd's Go client makes and repeats them, to any member. A call is in doubt when the
 * member dies or takes too long.
 */
export class Calls {
  readonly #world: ClusterWorld;
  readonly #prng: Prng;
  inDoubt = 0;
  refused = 0;
  /** Attempts after the first one of a call. */
  repeated = 0;
  /** Range calls that a learner has answered. */
  learnerReads = 0;
  /** Null if any call may fail. It never changes, because it also decides how a call is made. */
  readonly judge: AvailabilityJudge | null;
  /** If set, it gets the end of each later unary call, and all those have the longest deadline. */
  onEnd: ((end: CallEnd) => void) | null = null;

  constructor(world: ClusterWorld, prng: Prng, judge: AvailabilityJudge | null = null) {
    this.judge = judge;
    this.#world = world;
    this.#prng = prng;
  }

  /**
   * A random machine whose process exists, even if it stands still; null when there is none. With
   * `number`, that machine if possible.
   */
  #anyone(number?: number): Machine | null {
    const { machines } = this.#world;
    const wanted = number === undefined ? undefined : machines[number % machines.length];
    if (wanted !== undefined && wanted.member !== null) return wanted;
    const running = machines.filter(({ member }) => member !== null);
    return running.length === 0 ? null : running[this.#prng.below(running.length)]!;
  }

  /** The promise to the clients of a healthy member must hold for those that are not redirected. */
  get #metadata(): ReadonlyMap<string, string> | undefined {
    return this.judge === null ? GO_METADATA : undefined;
  }

  /** Returns the function that judges the outcome of a call which begins now; null is no answer. */
  #judging(machine: Machine | null, method: string): (outcome: Outcome | null) => void {
    const sinceMs = this.#world.clock.monotonicMs();
    const replica = machine?.member?.replica;
    return (outcome) => {
      if (outcome !== null && (outcome.ok || ANSWERS.includes(outcome.code))) return;
      if (machine === null || this.judge?.isHealthy(machine, sinceMs) !== true) return;
      if (replica!.isInstallingSnapshot) return;
      const call = `${method} of ${sinceMs.toFixed(0)} ms`;
      this.judge.onFailure(
        `healthy ${machine.name} failed ${call}: ${outcome?.text ?? "no answer"}`,
      );
    };
  }

  /** Makes a call. `done` gets the outcome of its last attempt, or null when that is unknown. */
  ask(
    method: string,
    request: Uint8Array,
    done: (outcome: Outcome | null) => void,
    deadlineMs: number = DEADLINES_MS[this.#prng.below(DEADLINES_MS.length)]!,
  ): void {
    const { clock, machines } = this.#world;
    const { onEnd } = this;
    const untilMs = clock.monotonicMs() + (onEnd === null ? deadlineMs : Math.max(...DEADLINES_MS));
    const attempts: Visit[] = [];
    const earlier: (Outcome | null)[] = [];
    const end = (outcome: Outcome | null): void => {
      onEnd?.({ method, attempts, error: errorOf(method, outcome, earlier) });
      done(outcome);
    };
    const attempt = (number: number, machine: Machine | null): void => {
      attempts.push({ machine, replica: machine?.member?.replica, atMs: clock.monotonicMs() });
      this.#attempt({ method, request, untilMs, earlier }, machine, (outcome) => {
        const isOver = number === ATTEMPTS_MAX || clock.monotonicMs() >= untilMs;
        if (isOver || machine === null || !isRepeated(method, outcome)) return end(outcome);
        this.repeated += 1;
        earlier.push(outcome);
        clock.startTimer(pauseMs(number, machines.length), () => {
          attempt(number + 1, this.#anyone(machines.indexOf(machine) + 1));
        });
      });
    };
    attempt(1, this.#anyone());
  }

  #attempt(
    { method, request, untilMs, earlier }: Attempt,
    machine: Machine | null,
    done: (outcome: Outcome | null) => void,
  ): void {
    const { clock } = this.#world;
    const member = machine?.member ?? null;
    let isOver = false;
    let callId = 0;
    const judge = this.#judging(machine, method);
    const end = (outcome: Outcome | null): void => {
      if (isOver) return;
      isOver = true;
      if (errorOf(method, outcome, earlier) !== null) judge(outcome);
      if (outcome === null) this.inDoubt += 1;
      else if (!outcome.ok) this.refused += 1;
      else if (method === "Range" && member!.replica.service.cluster.isLearner)
        this.learnerReads += 1;
      done(outcome);
    };
    // A member that stands still finds the request in its socket later, even if the client has
    // gone.
    member?.process.complete(() => {
      callId = member.call(method, request, end, undefined, this.#metadata);
    });
    const giveUpMs = this.judge === null ? untilMs : clock.monotonicMs() + JUDGED_PATIENCE_MS;
    const look = (): void => {
      if (isOver) return;
      const isLate = clock.monotonicMs() >= giveUpMs;
      if (machine?.member === member && member !== null && !isLate) {
        clock.startTimer(LOOK_MS, look);
        return;
      }
      end(null);
      if (isLate) member?.process.complete(() => member.cancel(callId));
    };
    clock.startTimer(LOOK_MS, look);
  }

  /**
   * Starts a call with several messages; `request` is the first. `onEnd` is called once: when
   * either side ends the call, when the member dies, or after `patienceMs`.
   */
  stream(
    method: string,
    request: Uint8Array,
    { onMessage, onEnd, patienceMs = PATIENCE_MS, to }: StreamOptions,
  ): Stream {
    const { clock } = this.#world;
    const machine = this.#anyone(to);
    const member = machine?.member ?? null;
    let callId = 0;
    let isOver = false;
    const end = (): void => {
      if (isOver) return;
      isOver = true;
      member?.process.complete(() => member.cancel(callId));
      onEnd();
    };
    const judge = this.#judging(machine, method);
    const endedByMember = (outcome: Outcome): void => {
      if (!isOver) judge(outcome);
      end();
    };
    const take = (message: Uint8Array): void => {
      if (!isOver) onMessage(message);
    };
    const send = (message: Uint8Array): void => {
      member?.process.complete(() => {
        if (!isOver) member.send(callId, message);
      });
    };
    const untilMs = clock.monotonicMs() + patienceMs;
    const look = (): void => {
      if (isOver) return;
      if (machine?.member !== member || member === null || clock.monotonicMs() >= untilMs) end();
      else clock.startTimer(LOOK_MS, look);
    };
    // In a later step, so that the caller has the returned object before the first message arrives.
    clock.startTimer(0, () => {
      member?.process.complete(() => {
        if (!isOver) callId = member.open(method, take, endedByMember, this.#metadata);
      });
      send(request);
      look();
    });
    return { end, send };
  }
}

/**
 * The error of an attempt, or null if it has answered the request. `earlier` has the outcomes of
 * the call's earlier attempts.
 */
export function errorOf(
  method: string,
  outcome: Outcome | null,
  earlier: readonly (Outcome | null)[],
): string | null {
  if (outcome === null) return "no answer";
  if (outcome.ok || ANSWERS.includes(outcome.code)) return null;
  const mayBeGranted = method === "Lease/LeaseGrant" && earlier.some(isUnknown);
  const isLeaseFound = outcome.code === Code.failedPrecondition && outcome.text === LEASE_EXISTS;
  return mayBeGranted && isLeaseFound ? null : outcome.text;
}

function isUnknown(outcome: Outcome | null): boolean {
  return outcome === null || (!outcome.ok && UNKNOWN_OUTCOMES.includes(outcome.text));
}
