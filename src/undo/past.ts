// The state that an undo goes back to, and the selections of keys that it offers.
//
// Kubernetes deletes an object with finalizers in two steps: it first marks it as terminating, and
// removes the key later. The last stored value would vanish again, so a deleted object comes back
// as it was before the mark.

import { isErrorNamed } from "../wire/grpc/error-names.ts";
import { isStoredObject } from "../kubernetes/recognize.ts";
import type { Deletion } from "./namespace/deletion.ts";
import { isAlwaysManaged } from "./objects/managed.ts";
import { fieldsOf, isTerminating, objectOf } from "./objects/object.ts";
import { checkHeld } from "./objects/plan.ts";
import { byKey, firstOf } from "../remote-store/scan.ts";
import {
  type ByteString,
  isOneKey,
  type KeyRange,
  type Kv,
  oneKey,
  type Scan,
  type Store,
} from "../remote-store/store.ts";
import { newNotes, type Selection } from "./undo-types.ts";

/** Fewer keys are read one by one, because a scan reads a whole page of values. */
const SCANNED_KEYS_MIN = 32;

/** The keys at the revision to go back to. */
export interface Past {
  readonly revision: number;
  readonly scan: Scan;
  /** See `Selection.isForeign`. */
  readonly isForeign: boolean;
  /**
   * The deletions from `first` to `revision` that the source has, oldest first. It may have more
   * than those in `keys` that `wants` accepts.
   */
  deletions(
    keys: KeyRange,
    first: number,
    wants?: (key: ByteString) => boolean,
  ): Promise<Deletion[]>;
}

/** The last version of an object that was not terminating. Its deletion began after `revision`. */
export interface ActiveVersion {
  readonly kv: Kv;
  readonly revision: number;
}

/** A past with the earlier versions of its keys. */
export interface History extends Past {
  /** Searches from a terminating version backwards. Null if the source does not reach that far. */
  beforeMark(terminating: Kv): Promise<ActiveVersion | null>;
}

/** Undefined if the key is absent, or the revision is compacted. */
async function valueAt(store: Store, key: ByteString, revision: number): Promise<Kv | undefined> {
  try {
    return await firstOf(store.scan(oneKey(key), revision));
  } catch (error) {
    if (isErrorNamed(error, "Compacted")) return undefined;
    throw error;
  }
}

/** The values of `keys`, in ascending order. None if the revision is compacted. */
async function* valuesAt(store: Store, keys: ByteString[], revision: number): AsyncGenerator<Kv> {
  const sorted = keys.toSorted();
  let next = 0;
  try {
    // The deletion of a range takes few requests this way. The keys of a lease may be far apart,
    // so the scan ends when it has passed more other keys than it is looking for.
    if (sorted.length >= SCANNED_KEYS_MIN) {
      let others = 0;
      const span = { start: sorted[0]!, end: oneKey(sorted.at(-1)!).end };
      for await (const kv of store.scan(span, revision)) {
        if (kv.key === sorted[next]) {
          next += 1;
          yield kv;
        } else if (++others > sorted.length) break;
      }
    }
    for (const key of sorted.slice(next)) yield* store.scan(oneKey(key), revision);
  } catch (error) {
    if (!isErrorNamed(error, "Compacted")) throw error;
  }
}

/**
 * The cluster's own history at `revision`.
 * @param onCompacted Learns the revision at which a search for deletions had to begin instead.
 */
export function clusterHistory(
  store: Store,
  revision: number,
  onCompacted?: (since: number) => void,
): History {
  return {
    revision,
    scan: (keys) => store.scan(keys, revision),
    isForeign: false,
    async deletions(keys, first, wants = () => true) {
      const newest = new Map<ByteString, number>();
      // The next revision is asked for too, because its event tells a browser of the end.
      const last = Math.min(revision + 1, await store.revision(keys.start || "\0"));
      const since = await store.history(keys, first, last, ({ key, modRevision, isDeletion }) => {
        if (isDeletion && modRevision <= revision && wants(key)) newest.set(key, modRevision);
      });
      if (since > first) onCompacted?.(since);
      const found: Deletion[] = [];
      let bytes = 0;
      for (const [at, deleted] of Map.groupBy(newest.keys(), (key) => newest.get(key)!)) {
        for await (const kv of valuesAt(store, deleted, at - 1)) {
          found.push({ kv, revision: at });
          bytes += kv.value.length;
          checkHeld(bytes);
        }
      }
      return found.sort((a, b) => a.revision - b.revision);
    },
    async beforeMark(terminating) {
      for (let later = terminating; later.modRevision > later.createRevision;) {
        const before = later.modRevision - 1;
        const kv = await valueAt(store, later.key, before);
        if (kv === undefined) break;
        if (!isMarked(kv)) return { kv, revision: before };
        later = kv;
      }
      return null;
    },
  };
}

function isMarked({ value }: Kv): boolean {
  return isStoredObject(value) && isTerminating(fieldsOf(value));
}

/** A deleted key before its deletion began, or as it was last if the source does not have that. */
export async function beforeDeletion(
  { kv, revision }: Deletion,
  past: History,
): Promise<ActiveVersion> {
  if (!isMarked(kv)) return { kv, revision: revision - 1 };
  return (await past.beforeMark(kv)) ?? { kv, revision: kv.modRevision - 1 };
}

/**
 * `kv`, or its last version before it was terminating. Pods that go all the time are not searched.
 */
export async function unmarked(kv: Kv, past: History, prefix: ByteString): Promise<Kv> {
  const object = isMarked(kv) ? objectOf(kv, prefix) : null;
  if (object === null || isAlwaysManaged(object)) return kv;
  return (await past.beforeMark(kv))?.kv ?? kv;
}

/** All of `keys`, exactly as they were at the revision of `past`. */
export function atRevision(keys: KeyRange, { scan, isForeign }: Past): Selection {
  return { keys, past: () => scan(keys), surroundings: scan, isForeign };
}

/** As `atRevision`, but a terminating object is selected as it was before its deletion began. */
export function beforeDeletions(keys: KeyRange, past: History, prefix: ByteString): Selection {
  const found = new Map<ByteString, Kv>();
  async function* wanted(): AsyncGenerator<Kv> {
    for await (const kv of past.scan(keys)) {
      const active = found.get(kv.key) ?? (await unmarked(kv, past, prefix));
      if (active !== kv) found.set(kv.key, active);
      yield active;
    }
  }
  return { ...atRevision(keys, past), past: wanted };
}

/**
 * The Kubernetes objects in `keys` that were deleted since the last compaction, or are terminating,
 * each as it was before its own deletion began. Null if there is none.
 */
export async function deletedObjects(
  store: Store,
  keys: KeyRange,
  prefix: ByteString,
): Promise<Selection | null> {
  const notes = newNotes();
  const past = clusterHistory(store, await store.revision(keys.start || "\0"), (since) => {
    if (isOneKey(keys)) return;
    notes.cautions.add(
      `the history is compacted before revision ${since}, so earlier deletions were not found. ` +
        "For those, name a snapshot file or a backup with --from.",
    );
  });
  const wanted = new Map<ByteString, Kv>();
  let oldest = past.revision;
  for (const deletion of await past.deletions(keys, 1)) {
    if (isStoredObject(deletion.kv.value)) {
      const { kv, revision } = await beforeDeletion(deletion, past);
      wanted.set(kv.key, kv);
      if (!isMarked(kv)) oldest = Math.min(oldest, revision);
    } else notes.cautions.add("deleted keys that are not Kubernetes objects need --to-revision.");
  }
  for await (const kv of past.scan(keys)) {
    if (isMarked(kv)) wanted.set(kv.key, await unmarked(kv, past, prefix));
  }
  if (wanted.size === 0) return null;
  const sorted = [...wanted.values()].sort(byKey);
  const surroundings: Scan = (each) => store.scan(each, oldest);
  return { keys, past: () => sorted, goal: "undelete", surroundings, notes };
}
