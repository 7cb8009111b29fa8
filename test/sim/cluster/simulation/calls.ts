import type { Prng } from "../../../../src/base/prng.ts";
import type { Outcome } from "../../sim-member.ts";
import type { ClusterWorld, Machine } from "../world.ts";

/** How often a call checks that its member is still running, in ms. */
const LOOK_MS = 100;
/** Time in ms after which a client gives up a call. */
const PATIENCE_MS = 4000;

/** A call with several messages, as the client sees it. */
export interface Stream {
  send(message: Uint8Array): void;
  end(): void;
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
 * Calls as clients make them, to any member. A call is in doubt when the member dies or takes too
 * long.
 */
export class Calls {
  readonly #world: ClusterWorld;
  readonly #prng: Prng;
  inDoubt = 0;
  refused = 0;
  /** Range calls that a learner has answered. */
  learnerReads = 0;

  constructor(world: ClusterWorld, prng: Prng) {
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

  /** Makes a call. `done` gets its outcome, or null when it is unknown. */
  ask(method: string, request: Uint8Array, done: (outcome: Outcome | null) => void): void {
    const { clock } = this.#world;
    const machine = this.#anyone();
    const member = machine?.member ?? null;
    let isOver = false;
    let callId = 0;
    const end = (outcome: Outcome | null): void => {
      if (isOver) return;
      isOver = true;
      if (outcome === null) this.inDoubt += 1;
      else if (!outcome.ok) this.refused += 1;
      else if (method === "Range" && member!.replica.service.cluster.isLearner)
        this.learnerReads += 1;
      done(outcome);
    };
    // A member that stands still finds the request in its socket later, even if the client has
    // gone.
    member?.process.complete(() => {
      callId = member.call(method, request, end);
    });
    const giveUpMs = clock.monotonicMs() + PATIENCE_MS;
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
        if (!isOver) callId = member.open(method, take, end);
      });
      send(request);
      look();
    });
    return { end, send };
  }
}
