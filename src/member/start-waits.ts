import type { Platform } from "../platform/platform.ts";
import { RequestScope } from "../replica/bootstrap/request-scope.ts";

/** How often a condition is checked. */
const POLL_MS = 5;

/** The waits of a starting member, which can all be aborted together. */
export class StartWaits {
  readonly #platform: Platform;
  readonly #aborted: Promise<never>;
  #reject: (reason: unknown) => void = () => {};
  #isOver = false;

  constructor(platform: Platform) {
    this.#platform = platform;
    this.#aborted = new Promise((_, reject) => {
      this.#reject = reject;
    });
    // Avoid an unhandled rejection if nothing is waiting.
    this.#aborted.catch(() => {});
  }

  /** Ends all waits, now and later: they reject with `reason`. Only the first call counts. */
  abort(reason: unknown): void {
    this.#isOver = true;
    this.#reject(reason);
  }

  /** Rejects if the start was aborted. Call it after work that cannot be interrupted. */
  check(): Promise<void> {
    return Promise.race([this.#aborted, Promise.resolve()]);
  }

  /** Resolves when the condition is met. */
  until(condition: () => boolean): Promise<void> {
    const { clock } = this.#platform;
    const met = new Promise<void>((resolve) => {
      const poll = (): void => {
        if (condition()) resolve();
        else if (!this.#isOver) clock.startTimer(POLL_MS, poll);
      };
      poll();
    });
    return Promise.race([this.#aborted, met]);
  }

  /** Runs requests to peers or DNS. Those in flight are cancelled on completion or abort. */
  async request<T>(send: (platform: Platform) => Promise<T>): Promise<T> {
    const scope = new RequestScope(this.#platform);
    try {
      return await Promise.race([this.#aborted, send(scope.platform)]);
    } finally {
      scope.end();
    }
  }
}
