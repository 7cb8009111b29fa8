// One watch on all keys of one member. The client's own watch does not serve here: it resumes
// without a proof, and it decodes all events of a response at once.

import { GrpcCode } from "../../../client/errors.ts";
import { EtcdError, WatchCompactedError } from "../../../client/index.ts";
import { METHODS } from "../../../client/transport/method.ts";
import {
  decodeFragments,
  encodeWatchCreation,
  type Fragment,
} from "../../../client/transport/watch-messages.ts";
import type { Event } from "../../../proto/gen/mvccpb.ts";
import { isErrorNamed } from "../../../wire/grpc/error-names.ts";
import type { Session } from "../members.ts";

/** As both ends of a range, it selects all keys. */
const ALL = Uint8Array.of(0);

/** A response, or a fragment of a large one, with at least one event. */
export interface WatchMessage {
  readonly events: readonly Event[];
  /** True if the last revision may have more events. */
  readonly isFragment: boolean;
  readonly bytes: number;
}

/** True for the error of a read or a watch whose revision is compacted. */
export function isCompacted(error: unknown): boolean {
  return error instanceof EtcdError && error.code === "Compacted";
}

/** @throws EtcdError with the code `Compacted` if the member has compacted beyond `revision`. */
export async function requireRevision({ client, signal }: Session, revision: number) {
  await client.kv.range(ALL, { revision, countOnly: true, serializable: true, signal });
}

/** @throws EtcdError; with the code `OutOfRange` if a new snapshot is the only way on. */
async function* fragmentsAfter(
  { client, signal }: Session,
  after: number,
): AsyncGenerator<Fragment> {
  const request = encodeWatchCreation({ key: ALL, rangeEnd: ALL, startRevision: after + 1 });
  const options = { signal, timeoutMs: Infinity };
  try {
    for await (const message of client.callStream(METHODS.watch.path, request, options))
      yield* decodeFragments(message);
  } catch (error) {
    if (!(error instanceof EtcdError) || !isErrorNamed(error, "MessageTooLarge")) throw error;
    // Each retry would make the member build the same response.
    const text = "the member cannot send the next changes in one response";
    throw new EtcdError(GrpcCode.outOfRange, text, error.message);
  }
}

/**
 * Yields the events of every revision after `after`, without a gap.
 * @throws EtcdError at its end; see `isCompacted`.
 */
export async function* eventsAfter(
  session: Session,
  after: number,
): AsyncGenerator<WatchMessage, never, undefined> {
  let last = after;
  let createdAt = 0;
  let isFragment = false;
  for await (const { response, bytes } of fragmentsAfter(session, after)) {
    const { events, header, compactRevision } = response;
    if (compactRevision > 0) throw new WatchCompactedError(compactRevision);
    if (response.canceled) throw new EtcdError(GrpcCode.unavailable, response.cancelReason);
    const memberRevision = header?.revision ?? 0;
    if (response.created) {
      createdAt = memberRevision;
      if (last < createdAt) session.patience.awaitHistory();
    }
    if (events.length === 0) continue;
    // etcd accepts a watch at the compacted revision, although events of that revision may be gone:
    // before 3.5.16, all its deletions are. That affects only events from the history.
    const isFromHistory = last < createdAt || last + 1 < memberRevision;
    if (isFromHistory && !isFragment) await requireRevision(session, last);
    for (const [at, { kv }] of events.entries()) {
      const continues = (isFragment || at > 0) && kv?.modRevision === last;
      if (continues) continue;
      last += 1;
      if (kv?.modRevision !== last)
        throw new EtcdError(GrpcCode.outOfRange, `the member's watch has skipped revision ${last}`);
    }
    isFragment = response.fragment;
    if (!isFragment && last >= createdAt) session.patience.caughtUp();
    yield { events, isFragment, bytes };
  }
  throw new EtcdError(GrpcCode.unavailable, "the member has ended the watch");
}
