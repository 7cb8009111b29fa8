import { byteText } from "../../base/text.ts";
import type { TimerHandle } from "../../platform/clock.ts";
import type { Reply, Responder, Upstream } from "./upstream.ts";
import { Code } from "../../rpc/rpc.ts";

/** Waiting callers do not depend on a slow or dead member for longer than this. */
const WAIT_MAX_MS = 100;

/** One call, and the callers that share its reply. */
interface Round {
  readonly waiters: Set<(reply: Reply) => void>;
  /** Null until the call has started. */
  cancel: (() => void) | null;
  timer: TimerHandle;
  /** Starts the next round, which waits for this one. */
  startNext: (() => void) | null;
}

/**
 * Lets concurrent equal requests share a call. While one call is in flight, further requests wait,
 * and the next call answers them all. `onShared` is called for each request that saved a call.
 *
 * Invariant: a caller shares only a call that has its own token and that starts after its request.
 * So it gets a reply that it could have got alone.
 */
export function coalesce(upstream: Upstream, respond: Responder, onShared: () => void): Responder {
  const { clock } = upstream.options;
  const latest = new Map<string, Round>();
  return (request, metadata, done) => {
    // A token has no line break, and the length tells an empty token from none.
    const { token, needsLeader, takesRedirects } = metadata;
    const options = `${needsLeader} ${takesRedirects}`;
    const key = `${options} ${token?.length} ${token}\n${byteText(request)}`;
    const before = latest.get(key);
    const isJoining = before !== undefined && before.cancel === null;
    const round: Round = isJoining
      ? before
      : { waiters: new Set(), cancel: null, timer: 0, startNext: null };
    const end = (): void => {
      clock.cancelTimer(round.timer);
      if (latest.get(key) === round) latest.delete(key);
      round.startNext?.();
    };
    const start = (): void => {
      if (round.cancel !== null || round.waiters.size === 0) return;
      clock.cancelTimer(round.timer);
      const answer = (reply: Reply): void => {
        end();
        for (const waiter of round.waiters) waiter(reply);
      };
      try {
        round.cancel = respond(request, metadata, answer);
      } catch (error) {
        // Otherwise later callers would join a round that never ends.
        round.cancel = () => {};
        clock.defer(() => answer(upstream.fault(error)));
      }
    };
    let cancelOwn: (() => void) | undefined;
    const waiter = (reply: Reply): void => {
      // The shared call counted for the address of another client, whose limit may have refused it.
      const isLimit = !(reply instanceof Uint8Array) && reply.code === Code.resourceExhausted;
      if (isJoining && isLimit) cancelOwn = respond(request, metadata, done);
      else done(reply);
    };
    round.waiters.add(waiter);
    latest.set(key, round);
    if (isJoining) onShared();
    else if (before === undefined) start();
    else {
      before.startNext = start;
      round.timer = clock.startTimer(WAIT_MAX_MS, start);
    }
    return () => {
      cancelOwn?.();
      if (!round.waiters.delete(waiter) || round.waiters.size > 0) return;
      round.cancel?.();
      end();
    };
  };
}
