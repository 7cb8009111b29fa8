// A replica's answer to a request for its part of the history.

import { copyOfSpan, newSpan } from "../../base/span.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import { readKeyOf } from "../../state/mvcc/key-value.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";
import { newKeyState } from "../../state/mvcc/types.ts";
import { answerOf } from "../protocol/group-reader.ts";

/** Stored changes that one answer visits: about a millisecond. */
const VISITS_MIN = 500;
/** A large page visits one change for so many of its bytes. */
const BYTES_PER_VISIT = 256;

/**
 * One page of changes. With `more`, the next page begins at the answer's `revision` and `sub`. The
 * caller has waited until every write up to `last` was executed.
 *
 * Invariant: all replicas give the same changes, however far each has compacted, unless one is
 * beyond `compactRevision`. That one answers COMPACTED.
 */
export function readHistory(store: KvStore, request: pb.History): pb.Answer {
  const { compactRevision, first, firstSub, last, bytesMax } = request;
  if (store.compactRevision > compactRevision) {
    return answerOf({ status: pb.AnswerStatus.COMPACTED });
  }
  const visitsMax = Math.max(VISITS_MIN, bytesMax / BYTES_PER_VISIT);
  const cursor = store.newChangeCursor();
  const key = newSpan();
  const state = newKeyState();
  const isValueAt = (revision: number): boolean =>
    store.find(key, revision, state) &&
    state.modRevision === cursor.main &&
    state.sub === cursor.sub;
  const changes: pb.StoredChange[] = [];
  cursor.seek(first, firstSub);
  for (let visits = 0, bytes = 0; cursor.next() && cursor.main <= last; visits += 1) {
    const { main: revision, sub, isTombstone, value } = cursor;
    readKeyOf(value, key);
    const isKept = revision >= compactRevision || isValueAt(compactRevision);
    if (isKept) bytes += value.end - value.start;
    const isFirst = revision === first && sub === firstSub;
    if (!isFirst && (visits >= visitsMax || bytes > bytesMax)) {
      return answerOf({ changes, more: true, revision, sub });
    }
    if (!isKept) continue;
    const isCurrent = isValueAt(last);
    changes.push({ revision, sub, isTombstone, isCurrent, value: copyOfSpan(value) });
  }
  return answerOf({ changes });
}
