import type { WatchHub } from "../../state/mvcc/watch/hub.ts";
import type { Clock } from "../../platform/clock.ts";

/** Time in one turn of the event loop for live watchers; then sockets have their turn. */
const LIVE_TURN_MS = 1;
/** The same for watchers that catch up, so that neither kind waits for the other. */
const OTHERS_TURN_MS = 0.5;

/** Callbacks of the driver. */
export interface WatchDriverHooks {
  /** Live watchers may have got events. */
  readonly onStep: () => void;
  /** The turn ends: gathered responses have to be sent now. */
  readonly onTurn: () => void;
}

/** Does the work of matching and sending events, in slices, whenever there is some. */
export class WatchDriver {
  readonly #clock: Clock;
  readonly #hub: WatchHub;
  readonly #hooks: WatchDriverHooks;
  readonly #stepLive = (nowMs: number): boolean => {
    const isBusy = this.#hub.stepLive(nowMs);
    this.#hooks.onStep();
    return isBusy;
  };
  readonly #stepOthers = (nowMs: number): boolean => this.#hub.stepOthers(nowMs);
  #scheduled = false;
  #stopped = false;

  constructor(clock: Clock, hub: WatchHub, hooks: WatchDriverHooks) {
    this.#clock = clock;
    this.#hub = hub;
    this.#hooks = hooks;
  }

  /** There is work. */
  wake(): void {
    if (this.#scheduled || this.#stopped) return;
    this.#scheduled = true;
    this.#clock.defer(this.#turn);
  }

  stop(): void {
    this.#stopped = true;
  }

  readonly #turn = (): void => {
    this.#scheduled = false;
    if (this.#stopped) return;
    const isLiveBusy = this.#run(this.#stepLive, LIVE_TURN_MS);
    const areOthersBusy = this.#run(this.#stepOthers, OTHERS_TURN_MS);
    this.#hooks.onStep();
    this.#hooks.onTurn();
    if (isLiveBusy || areOthersBusy) this.wake();
  };

  /** True when there is more to do. */
  #run(step: (nowMs: number) => boolean, turnMs: number): boolean {
    let nowMs = this.#clock.monotonicMs();
    const deadlineMs = nowMs + turnMs;
    while (step(nowMs)) {
      nowMs = this.#clock.monotonicMs();
      if (nowMs >= deadlineMs) return true;
    }
    return false;
  }
}
