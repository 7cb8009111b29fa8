// Logs unary calls that take too long, as etcd's "request stats".
//
// Invariant: only a key is copied from a request, so values and passwords cannot reach the log.

import { utcText } from "../base/text.ts";
import { durationText } from "../base/units.ts";
import { LogThrottle, type OmittedLines } from "../platform/log-throttle.ts";
import type { Platform } from "../platform/platform.ts";
import type { Call, Interceptor } from "./call.ts";
import { METHODS } from "./methods.ts";
import { isRedirectStatus } from "./redirect-status.ts";
import type { Caller, Code } from "./rpc.ts";

/** Longer keys are truncated. This covers the resource and namespace of a Kubernetes key. */
const KEY_BYTES_MAX = 64;
/** Keys that are kept, a power of two. With more calls in flight, some lines have no key. */
const KEYS_MAX = 4096;

/** Slow calls that are remembered for Insight: one screen. */
const RECENT_MAX = 20;
/** Under overload every call is slow. The log's sampler would drop nearly all further lines. */
const LINES_PER_SECOND_MAX = 100;

/** The key of a Range, Put or DeleteRange, and a compare of a Txn. */
const TAG_FIRST_FIELD = 0x0a;
const TAG_COMPARE_RESULT = 0x08;
const TAG_COMPARE_TARGET = 0x10;
const TAG_COMPARE_KEY = 0x1a;

const HAS_KEY = METHODS.map(({ path }) => /\.KV\/(Range|Put|DeleteRange|Txn)$/.test(path));
const TXN_ID = METHODS.findIndex(({ path }) => path === "etcdserverpb.KV/Txn");

/** A call that was slow. `timeMs` is its start, since the Unix epoch. */
export interface SlowCall {
  readonly timeMs: number;
  readonly durationMs: number;
  readonly method: string;
  readonly key: Uint8Array;
  readonly caller: Caller;
  readonly responseBytes: number;
  readonly error: string;
}

/** Always on. A call that is not slow costs two clock reads and a copy of its key. */
export class SlowCalls implements Interceptor {
  readonly #platform: Pick<Platform, "clock" | "logger">;
  readonly #thresholdMs: number;
  readonly #recent: SlowCall[];
  readonly #keys = new Uint8Array(KEYS_MAX * KEY_BYTES_MAX);
  readonly #keyLengths = new Uint16Array(KEYS_MAX);
  readonly #keyCallIds = new Float64Array(KEYS_MAX);
  readonly #logThrottle = new LogThrottle(1000, LINES_PER_SECOND_MAX);

  constructor(
    platform: Pick<Platform, "clock" | "logger">,
    thresholdMs: number,
    recent: SlowCall[],
  ) {
    this.#recent = recent;
    this.#platform = platform;
    this.#thresholdMs = thresholdMs;
  }

  received(call: Call, bytes: Uint8Array, start: number, end: number): null {
    const { method } = call;
    if (method.kind !== "unary" || method.isLongLived || call.frontEnd!.isInProcess) return null;
    call.receivedMs = this.#platform.clock.monotonicMs();
    call.requestBytes = end - start;
    call.responseBytes = 0;
    if (HAS_KEY[method.id]) this.#keepKey(call, bytes, start, end);
    return null;
  }

  ended(call: Call, _code: Code, message: string): void {
    if (call.receivedMs < 0) return;
    const nowMs = this.#platform.clock.monotonicMs();
    const tookMs = nowMs - call.receivedMs;
    call.receivedMs = -1;
    if (tookMs <= this.#thresholdMs) return;
    // A redirected call was held on purpose. `Redirects` logs the cause once, and counts the calls.
    if (isRedirectStatus(message)) return;
    const omitted = this.#logThrottle.admit(nowMs, "slow call", call.id);
    if (omitted !== null) this.#log(call, tookMs, message, omitted);
  }

  /** Copies the key, or that of a Txn's first compare, if fields come in the usual order. */
  #keepKey(call: Call, bytes: Uint8Array, start: number, end: number): void {
    let at = start;
    if (bytes[at++] !== TAG_FIRST_FIELD) return;
    if (call.method.id === TXN_ID) {
      // The failure branch has the same tag as a key, and may follow a compare without one.
      const compareEnd = bytes[at] < 0x80 ? at + 1 + bytes[at] : end;
      while (at < end && bytes[at] >= 0x80) at++;
      at++;
      if (bytes[at] === TAG_COMPARE_RESULT) at += 2;
      if (bytes[at] === TAG_COMPARE_TARGET) at += 2;
      if (at >= compareEnd || bytes[at++] !== TAG_COMPARE_KEY) return;
    }
    let length = bytes[at++];
    if (length >= 0x80) {
      if (bytes[at] >= 0x80) return;
      length = (length & 0x7f) | (bytes[at++] << 7);
    }
    if (at > end || at + length > end) return;
    const slot = call.id & (KEYS_MAX - 1);
    const kept = Math.min(length, KEY_BYTES_MAX);
    const keys = this.#keys;
    for (let i = 0; i < kept; i++) keys[slot * KEY_BYTES_MAX + i] = bytes[at + i];
    this.#keyLengths[slot] = length;
    this.#keyCallIds[slot] = call.id;
  }

  /** A copy of the kept part of the call's key, and its text for the log. */
  #keyOf({ id }: Call): { key: Uint8Array; content: string } {
    const slot = id & (KEYS_MAX - 1);
    if (this.#keyCallIds[slot] !== id) return { key: new Uint8Array(0), content: "" };
    const length = this.#keyLengths[slot];
    const start = slot * KEY_BYTES_MAX;
    const key = this.#keys.slice(start, start + Math.min(length, KEY_BYTES_MAX));
    const quoted = JSON.stringify(new TextDecoder().decode(key));
    return { key, content: `key:${quoted}${length > key.length ? "..." : ""}` };
  }

  #log(call: Call, tookMs: number, error: string, omitted: OmittedLines): void {
    const { clock, logger } = this.#platform;
    const { key, content } = this.#keyOf(call);
    const startMs = clock.wallMs() - tookMs;
    const { caller, responseBytes, method } = call;
    const times = { timeMs: Math.round(startMs), durationMs: Math.round(tookMs) };
    this.#recent.push({ ...times, method: method.path, key, caller, responseBytes, error });
    if (this.#recent.length > RECENT_MAX) this.#recent.shift();
    logger.log("warn", "request stats", {
      "start time": utcText(startMs),
      "time spent": durationText(tookMs),
      remote: call.caller.address,
      "response type": `/${call.method.path}`,
      "request size": call.requestBytes,
      "response size": call.responseBytes,
      "request content": content,
      error: error || undefined,
      ...omitted,
    });
  }
}
