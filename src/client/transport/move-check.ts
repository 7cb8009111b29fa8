import {
  createRangeRequest,
  decodeRangeResponse,
  encodeRangeRequestToBytes,
} from "../../proto/gen/etcdserverpb.ts";
import { EtcdError } from "../errors.ts";
import type { ClientPlatform } from "../platform.ts";
import type { CallOptions } from "./channel.ts";
import { METHODS } from "./method.ts";
import type { Rpc } from "./rpc.ts";

/** A result counts for this long, and a check may take as long. It spans some `Watchdog` ticks. */
const RESULT_LIFE_MS = 1000;
/** The time for reading the current revision. It covers an election or a slow member. */
const REVISION_TIMEOUT_MS = 5000;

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

  /**
   * True if a recent check has succeeded. Without a recent result, it begins a check, which
   * calls `onCompacted` if the revision is compacted.
   */
  canResumeAt(revision: number, onCompacted: () => void): boolean {
    if (this.#platform.monotonicMs() < this.#result.untilMs) return this.#result.canResume;
    if (!this.#isRunning) void this.#check(revision, onCompacted);
    return false;
  }

  /** The cluster's current revision, from a linearizable read; 0 if that read fails. */
  async currentRevision(signal: AbortSignal): Promise<number> {
    try {
      const reply = await this.#read(0, { timeoutMs: REVISION_TIMEOUT_MS, signal });
      return decodeRangeResponse(reply, 0, reply.length).header?.revision ?? 0;
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      return 0;
    }
  }

  #read(revision: number, options: CallOptions): Promise<Uint8Array> {
    const range = { ...createRangeRequest(), key: this.#key, revision, countOnly: true };
    return this.#rpc.unary(METHODS.range, encodeRangeRequestToBytes(range), options);
  }

  /**
   * A read needs the same history and the same permission as a watch, and answers at once. It is
   * one revision early, because older etcd has compacted the deletions of its oldest revision.
   */
  async #check(revision: number, onCompacted: () => void): Promise<void> {
    this.#isRunning = true;
    // A read at revision 0 would be one at the current revision.
    const canResume = await this.#read(Math.max(1, revision - 1), {
      timeoutMs: RESULT_LIFE_MS,
    }).then(
      () => true,
      (error: unknown) => {
        if (!(error instanceof EtcdError)) throw error;
        if (error.code === "Compacted") onCompacted();
        return error.code === "FutureRev";
      },
    );
    this.#isRunning = false;
    this.#result = { canResume, untilMs: this.#platform.monotonicMs() + RESULT_LIFE_MS };
  }
}
