import { EtcdError, GrpcCode } from "../errors.ts";
import type { ClientPlatform } from "../platform.ts";
import { pause } from "../transport/pause.ts";
import { within } from "../transport/within.ts";

/** Pause between two attempts, ms. */
const AGAIN_MS = 100;
/**
 * How long one attempt may take, ms. A member gives up a request after some seconds (7 by default),
 * so one that is silent for longer hangs, and another is asked.
 */
export const ATTEMPT_MS = 10_000;

/**
 * Makes a call until it is answered or `signal` fires, whatever happens to connections and members.
 * Each attempt gets a signal of its own. Only for calls that do no harm when they are made twice.
 */
export async function retry<T>(
  platform: ClientPlatform,
  signal: AbortSignal,
  call: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  for (;;) {
    try {
      return await within({ platform, over: signal, timeoutMs: ATTEMPT_MS }, call);
    } catch (error) {
      if (signal.aborted || !isPassing(error)) throw error;
    }
    await pause(platform, AGAIN_MS, signal);
  }
}

/**
 * True when the call may succeed later: no member or leader could be reached, no answer came in
 * time, or the member is overloaded.
 */
function isPassing(error: unknown): boolean {
  if (!(error instanceof EtcdError)) return false;
  if (error.code === "RequestTooManyRequests") return true;
  return error.grpcCode === GrpcCode.unavailable || error.grpcCode === GrpcCode.deadlineExceeded;
}
