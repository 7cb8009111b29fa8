import { checkLimits } from "../arguments.ts";
import { EtcdError, withContext } from "../errors.ts";
import { sharedAbortController } from "../node-signal.ts";
import type { ClientPlatform } from "../platform.ts";
import { type CallOptions, canceled, deadlineExceeded } from "./channel.ts";

/** What can end an operation before it is done. */
export interface Limits extends CallOptions {
  readonly platform: ClientPlatform;
  /** The signal of an enclosing operation. When it aborts, this one fails with the same reason. */
  readonly parent?: AbortSignal;
  /** Says what the operation waits for, in the message of a timeout. */
  readonly explain?: () => string;
  /** For an operation that a user has called: its errors get this name, `key` and the stack. */
  readonly call?: string;
  readonly key?: string;
}

/**
 * Applies one timeout and cancellation to an operation of several calls. Rejects with `Canceled`,
 * `DeadlineExceeded` or the reason of `parent`. `work` must stop when its signal aborts.
 */
export async function within<T>(
  limits: Limits,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  checkLimits(limits);
  const { platform, parent, signal, timeoutMs, explain, call, key } = limits;
  const origin = call === undefined ? undefined : new Error();
  const end = sharedAbortController();
  const stop = (): void => end.abort(canceled());
  const finish = (): void => end.abort(parent?.reason);
  signal?.addEventListener("abort", stop, { once: true });
  parent?.addEventListener("abort", finish, { once: true });
  if (parent?.aborted === true) finish();
  if (signal?.aborted === true) stop();
  const expire = (): void =>
    end.abort(
      deadlineExceeded(explain === undefined ? "" : `timed out after ${timeoutMs} ms ${explain()}`),
    );
  const timer = timeoutMs === undefined ? 0 : platform.startTimer(timeoutMs, expire);
  try {
    end.signal.throwIfAborted();
    return await work(end.signal);
  } catch (error) {
    const reason: unknown = end.signal.aborted ? end.signal.reason : error;
    // The call that was interrupted knows whether it had sent a write.
    const { mayHaveApplied = false, endpoint } = error instanceof EtcdError ? error : {};
    if (!(reason instanceof EtcdError) || (call === undefined && !mayHaveApplied)) throw reason;
    throw withContext(reason, { call, key, endpoint, mayHaveApplied, origin });
  } finally {
    signal?.removeEventListener("abort", stop);
    parent?.removeEventListener("abort", finish);
    platform.cancelTimer(timer);
  }
}

/** An `explain` for `within`: what the client waited for, and the endpoints it cannot reach. */
export function waitingFor(what: string, client: { connectionErrors(): string }): () => string {
  return () => {
    const errors = client.connectionErrors();
    return `waiting for ${what}${errors === "" ? "" : ` (cannot connect: ${errors})`}`;
  };
}

/** Resolves with the promise; rejects with the signal's reason when that fires first. */
export function orAborted<T>(promise: Promise<T>, signal: AbortSignal): Promise<T> {
  return new Promise((resolve, reject) => {
    const stop = (): void => reject(signal.reason);
    signal.addEventListener("abort", stop, { once: true });
    if (signal.aborted) stop();
    const forget = (): void => signal.removeEventListener("abort", stop);
    promise.then(resolve, reject).finally(forget);
  });
}
