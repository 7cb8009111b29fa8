import type { World } from "./world.ts";

/** Minimum interval between progress updates, in ms. */
const SHOW_EVERY_MS = 200;
/** Moves to the start of the line and clears it. */
const CLEAR_LINE = "\r\u001b[K";

/**
 * Shows the progress of long work in one line of the terminal; nothing when standard error is no
 * terminal.
 */
export class Progress {
  readonly #world: World;
  #shownMs: number;
  #isShown = false;

  constructor(world: World) {
    this.#world = world;
    this.#shownMs = world.clock.monotonicMs();
  }

  /**
   * `what`: the kind of work, for example "reading pages". `done` and `total` have the same unit.
   */
  show(what: string, done: number, total: number): void {
    if (!this.#world.isTerminal) return;
    const nowMs = this.#world.clock.monotonicMs();
    if (nowMs - this.#shownMs < SHOW_EVERY_MS) return;
    this.#shownMs = nowMs;
    this.#isShown = true;
    const percent = total === 0 ? 100 : Math.floor((done / total) * 100);
    this.#world.err(`${CLEAR_LINE}${what}: ${percent} %`);
  }

  /** Removes the line. */
  end(): void {
    if (this.#isShown) this.#world.err(CLEAR_LINE);
    this.#isShown = false;
  }
}
