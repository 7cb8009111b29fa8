import { createRangeRequest, encodeRangeRequestToBytes } from "../../proto/gen/etcdserverpb.ts";
import { EtcdError } from "../errors.ts";
import type { ClientPlatform } from "../platform.ts";
import { METHODS } from "./method.ts";
import type { Rpc } from "./rpc.ts";

/** A result counts for this long, and a check may take as long. It spans some `Watchdog` ticks. */
const RESULT_LIFE_MS = 1000;

/**
 * Finds out whether a watch could resume at another member. An idle watch may need a revision that
 * is compacted, and a user may have lost its permission. Moving would end such a watch, although
 * its slow member keeps it.
 */
export class MoveCheck {
  readonly #rpc: Rpc;
  readonly #platform: ClientPlatform;
  readonly #key: Uint8Array;
  #isRunning = false;
  #result = { canResume: false, untilMs: -Infinity };

  /** `key` is the first key of the watch. */
  constructor(rpc: Rpc, platform: ClientPlatform, key: Uint8Array) {
    this.#rpc = rpc;
    this.#platform = platform;
    this.#key = key;
  }

  /** True if a recent check has succeeded. Without a recent result, it begins a check. */
  canResumeAt(revision: number): boolean {
    if (this.#platform.monotonicMs() < this.#result.untilMs) return this.#result.canResume;
    if (!this.#isRunning) void this.#check(revision);
    return false;
  }

  /** A read needs the same history and the same permission as a watch, and answers at once. */
  async #check(revision: number): Promise<void> {
    const range = { ...createRangeRequest(), key: this.#key, revision, countOnly: true };
    const request = encodeRangeRequestToBytes(range);
    this.#isRunning = true;
    const canResume = await this.#rpc
      .unary(METHODS.range, request, { timeoutMs: RESULT_LIFE_MS })
      .then(
        () => true,
        (error: unknown) => {
          if (!(error instanceof EtcdError)) throw error;
          return error.code === "FutureRev";
        },
      );
    this.#isRunning = false;
    this.#result = { canResume, untilMs: this.#platform.monotonicMs() + RESULT_LIFE_MS };
  }
}
