import type { Platform } from "../platform/platform.ts";
import { Inquiry } from "../replica/bootstrap/inquiry.ts";

/** How often a condition is checked. */
const POLL_MS = 5;

/** What the start of a member waits for. All of it ends when the start is given up. */
export class StartWaits {
  readonly #platform: Platform;
  readonly #givenUp: Promise<never>;
  #reject: (reason: unknown) => void = () => {};
  #isOver = false;

  constructor(platform: Platform) {
    this.#platform = platform;
    this.#givenUp = new Promise((_, reject) => {
      this.#reject = reject;
    });
    // Nobody may be waiting for it: that is no unhandled rejection.
    this.#givenUp.catch(() => {});
  }

  /** Ends all waits, now and later: they reject with `reason`. Only the first call counts. */
  giveUp(reason: unknown): void {
    this.#isOver = true;
    this.#reject(reason);
  }

  /** Rejects if the start was given up: to be called after work that could not be interrupted. */
  check(): Promise<void> {
    return Promise.race([this.#givenUp, Promise.resolve()]);
  }

  /** Resolves when the condition is met. */
  until(condition: () => boolean): Promise<void> {
    const { clock } = this.#platform;
    const met = new Promise<void>((resolve) => {
      const look = (): void => {
        if (condition()) resolve();
        else if (!this.#isOver) clock.startTimer(POLL_MS, look);
      };
      look();
    });
    return Promise.race([this.#givenUp, met]);
  }

  /** Asks other machines questions; what is still open is cancelled at the end. */
  async ask(questions: (platform: Platform) => Promise<void>): Promise<void> {
    const inquiry = new Inquiry(this.#platform);
    try {
      await Promise.race([this.#givenUp, questions(inquiry.platform)]);
    } finally {
      inquiry.end();
    }
  }
}
