import { isErrorNamed } from "../../wire/grpc/error-names.ts";
import { ClusterHistoryError, EtcdError, GrpcCode, isUnavailable, withContext } from "../errors.ts";
import type { ClientPlatform } from "../platform.ts";
import { pause } from "../transport/pause.ts";
import { within } from "../transport/within.ts";

/** Pause between two attempts, ms. */
const RETRY_DELAY_MS = 100;
/**
 * Timeout of one attempt, in ms. A healthy member times a request out after 7 s by default, so a
 * member that takes longer is considered hung.
 */
export const ATTEMPT_MS = 10_000;

/**
 * Retries `call` after transient errors until it succeeds or `signal` aborts. Each attempt gets its
 * own signal. The call must be idempotent. With a greater `attemptMsMax`, the time for an attempt
 * doubles after each time-out, so that a large read ends too.
 */
export async function retry<T>(
  platform: ClientPlatform,
  signal: AbortSignal,
  call: (signal: AbortSignal) => Promise<T>,
  attemptMsMax = ATTEMPT_MS,
): Promise<T> {
  let mayHaveApplied = false;
  let timeoutMs = ATTEMPT_MS;
  for (;;) {
    try {
      return await within({ platform, parent: signal, timeoutMs }, call);
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      if (signal.aborted || !isTransient(error)) {
        throw mayHaveApplied ? withContext(error, { mayHaveApplied }) : error;
      }
      mayHaveApplied ||= error.mayHaveApplied;
      if (error.grpcCode === GrpcCode.deadlineExceeded) {
        timeoutMs = Math.min(2 * timeoutMs, attemptMsMax);
      }
    }
    await pause(platform, RETRY_DELAY_MS, signal);
  }
}

/** True for an error that a loop should outlast. A failover ends the refusal of a history. */
export function isOutage(error: unknown): error is EtcdError {
  return error instanceof ClusterHistoryError || (error instanceof EtcdError && isTransient(error));
}

/**
 * True when the call may succeed later: no member or leader could be reached, no response came in
 * time, the member is overloaded, or etcd's leader is handing over.
 */
export function isTransient(error: EtcdError): boolean {
  if (isErrorNamed(error, "RequestTooManyRequests", "ProposalDropped")) return true;
  return isUnavailable(error) || error.grpcCode === GrpcCode.deadlineExceeded;
}
