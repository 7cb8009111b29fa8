import { assert } from "../../../base/assert.ts";
import { newSpan } from "../../../base/span.ts";
import type {
  Backend,
  BackendReader,
  ChangeCursor,
  LongLeaf,
  UnreadChange,
} from "../../../storage/backend/backend.ts";
import type { KeyIndex } from "../index/key-index.ts";
import { readKeyOf } from "../key-value.ts";
import { NEVER_COMPACTED } from "../types.ts";
import { decodeMain, encodeRevision, UNREAD_BYTES_MIN, workOf } from "./revision-key.ts";
import { RevisionSet } from "./revision-set.ts";
import { CompactedHashes, CompactionHash } from "./compaction-hash.ts";
import type { Views } from "./views.ts";
import { isPageDamage } from "../../../storage/bolt/pages/error.ts";

const META_SCHEDULED = asciiBytes("scheduledCompactRev");
const META_FINISHED = asciiBytes("finishedCompactRev");

function asciiBytes(text: string): Uint8Array {
  return Uint8Array.from(text, (letter) => letter.charCodeAt(0));
}

/** How far a key space was compacted; −1 when it never was. */
export interface CompactionMarks {
  /** Reads below this revision fail. */
  readonly scheduled: number;
  /** Everything up to this revision is removed. */
  readonly finished: number;
}

/** Reads the marks from a backend. */
export function readCompactionMarks(backend: BackendReader): CompactionMarks {
  const found = newSpan();
  const mark = (name: Uint8Array): number =>
    backend.get("meta", name, found) ? decodeMain(found) : NEVER_COMPACTED;
  const finished = mark(META_FINISHED);
  return { scheduled: Math.max(mark(META_SCHEDULED), finished), finished };
}

/** For a tool that builds a database whose changes are already compacted at `revision`. */
export function writeCompactionMarks(backend: Backend, revision: number): void {
  for (const name of [META_SCHEDULED, META_FINISHED]) {
    backend.put("meta", name, encodeRevision(revision, 0, false));
  }
}

type Phase = "idle" | "index" | "storage";

/**
 * The cost of compacting one index record and of skipping a free one, relative to one stored
 * change. Free records must be cheap: the table never shrinks and compaction sleeps between steps,
 * so a store that once held millions of keys would otherwise always compact slowly.
 */
const KEY_COST = 1 / 4;
const GONE_COST = 1 / 64;

/**
 * A compaction takes effect for new reads at once; the removal follows in steps. The first phase
 * drops changes from the index. The second deletes, in revision order, the stored changes that the
 * index no longer contains. Both are idempotent, so a restart can begin again.
 *
 * Invariant C1: nothing that an open view can read is removed.
 * Invariant C2: `finishedCompactRev` is never committed before the deletes that it covers.
 * Invariant C3: finished <= scheduled, and neither decreases.
 * Invariant C4: nothing is deleted behind a page whose keys are unknown. That page may have the put
 * of a deleted key, which would exist again without its tombstone.
 */
export class Compaction {
  readonly #backend: Backend;
  readonly #index: KeyIndex;
  readonly #views: Views;
  readonly #changes: ChangeCursor;
  readonly #key = newSpan();
  /** The large changes up to the target that the index has kept. Their keys are not read. */
  readonly #keptLarge = new RevisionSet();
  #phase: Phase = "idle";
  #scheduled: number;
  #finished: number;
  /** The revision at which the current work compacts; `#scheduled` may already be higher. */
  #target = NEVER_COMPACTED;
  #removedBelow: number;
  #record = 0;
  /** True if the change at the cursor is hashed, but its deletion has given up for a read. */
  #isDeletionDue = false;
  /** The page of the long leaf that the running step has verified last. */
  #verifiedPage: number | null = null;
  /** The hash that is computed on the way to `#hashedTarget`, if any. */
  #hash: CompactionHash | null = null;
  #hashedTarget = NEVER_COMPACTED;
  /** As in etcd, only of compactions that were scheduled when none was in flight. */
  readonly hashes = new CompactedHashes();
  /** Stored changes that were deleted. */
  removedChanges = 0;

  /** `marks` come from the backend. `step` resumes an unfinished compaction. */
  constructor(backend: Backend, index: KeyIndex, views: Views, marks: CompactionMarks) {
    this.#backend = backend;
    this.#index = index;
    this.#views = views;
    this.#changes = backend.changes();
    this.#finished = marks.finished;
    this.#scheduled = marks.scheduled;
    this.#removedBelow = marks.scheduled;
  }

  get scheduled(): number {
    return this.#scheduled;
  }

  get finished(): number {
    return this.#finished;
  }

  get isRemovingChanges(): boolean {
    return this.#phase === "storage";
  }

  /** The removal of changes below this revision has begun. */
  get removedBelow(): number {
    return this.#removedBelow;
  }

  /**
   * Schedules a compaction, which takes effect for reads at once. `revision` is above every earlier
   * one.
   */
  schedule(revision: number): void {
    assert(revision > this.#scheduled, "mvcc: the compact revision must increase");
    if (this.#scheduled === this.#finished) {
      this.#hash = new CompactionHash(this.#finished);
      this.#hashedTarget = revision;
    }
    this.#scheduled = revision;
    this.#backend.put("meta", META_SCHEDULED, encodeRevision(revision, 0, false));
  }

  /** Call for a change from another store. Unlike a new one, it can be as old as the target. */
  imported(main: number, sub: number, sizeBytes: number): void {
    if (this.#phase !== "idle" && main <= this.#target) this.#noteKept(main, sub, sizeBytes);
  }

  step(keysMax: number): "idle" | "working" | "waiting" {
    if (this.#phase === "idle") {
      if (this.#scheduled === this.#finished) return "idle";
      // A compaction that computes a hash is not merged with those scheduled after it.
      const target = this.#hash === null ? this.#scheduled : this.#hashedTarget;
      if (this.#views.notifyBelow(target)) return "waiting";
      this.#begin(target);
    }
    if (this.#phase === "index") this.#compactIndex(keysMax);
    else this.#deleteUpToDamage(keysMax);
    return this.#phase === "idle" && this.#scheduled === this.#finished ? "idle" : "working";
  }

  #begin(target: number): void {
    assert(target > this.#finished && target <= this.#scheduled, "mvcc: bad compaction target");
    this.#target = target;
    this.#removedBelow = this.#target;
    this.#phase = "index";
    this.#record = 1;
  }

  #compactIndex(keysMax: number): void {
    const { records } = this.#index;
    for (let left = keysMax; left > 0 && this.#record < records.top; this.#record++) {
      const isGone = records.keyLocation(this.#record) === 0;
      if (!isGone) this.#compactRecord(this.#record);
      left -= isGone ? GONE_COST : KEY_COST;
    }
    // Records that were added meanwhile have no changes as old as the target.
    if (this.#record < records.top) return;
    this.#phase = "storage";
    this.#changes.seek(0, 0);
  }

  #compactRecord(record: number): void {
    const index = this.#index;
    index.compact(record, this.#target);
    const isRemoved = index.records.keyLocation(record) === 0;
    if (!isRemoved) index.forEachUpTo(record, this.#target, this.#noteKept);
  }

  readonly #noteKept = (main: number, sub: number, sizeBytes: number): void => {
    if (sizeBytes >= UNREAD_BYTES_MIN) this.#keptLarge.add(main, sub);
  };

  #isKept({ main, sub, value, unread }: ChangeCursor): boolean {
    if (unread) return this.#keptLarge.has(main, sub);
    readKeyOf(value, this.#key);
    return this.#index.has(this.#key, main, sub);
  }

  /**
   * Deletes obsolete changes. At a damaged page it resets the compaction and throws. The next step
   * then starts again, because a compaction to a later revision may drop that whole page.
   */
  #deleteUpToDamage(changesMax: number): void {
    try {
      this.#deleteStored(changesMax);
    } catch (error) {
      if (!isPageDamage(error)) throw error;
      this.#phase = "idle";
      this.#isDeletionDue = false;
      this.#keptLarge.clear();
      this.#hash = null;
      throw error;
    }
  }

  #deleteStored(changesMax: number): void {
    const changes = this.#changes;
    this.#verifiedPage = null;
    if (this.#isDeletionDue) {
      // A commit may have moved the change to another page since the last step.
      changes.seek(changes.main, changes.sub);
      changes.next(UNREAD_BYTES_MIN);
      this.#deleteDue();
    }
    for (let left = changesMax; left > 0; left -= workOf(changes)) {
      if (!changes.next(UNREAD_BYTES_MIN) || changes.main > this.#target) {
        this.#finish();
        return;
      }
      const isKept = this.#isKept(changes);
      this.#addToHash(changes, isKept);
      this.#isDeletionDue = !isKept;
      this.#deleteDue();
    }
  }

  #addToHash(change: ChangeCursor | UnreadChange, isKept: boolean): void {
    if (change.unread?.crc32c === null) this.#hash = null;
    this.#hash?.add(change, isKept);
  }

  /**
   * Deletes the change at the cursor if its deletion is due. A long leaf, which the cursor has not
   * read, is either dropped as a whole or verified first. Otherwise a commit might have to rewrite
   * a damaged leaf, which stops the member.
   */
  #deleteDue(): void {
    if (!this.#isDeletionDue) return;
    const { main, sub, longLeafPage: page = null } = this.#changes;
    const isRead = page === null || page === this.#verifiedPage;
    const leaf = isRead ? null : this.#backend.longLeaf!(page);
    if (leaf?.changes.every(this.#isProvenObsolete) === true) {
      this.#dropLeaf(leaf);
    } else {
      leaf?.verify();
      this.#verifiedPage = page;
      this.#backend.deleteChange(main, sub, this.#changes);
      this.removedChanges += 1;
    }
    this.#isDeletionDue = false;
  }

  readonly #isProvenObsolete = ({ main, sub, unread }: UnreadChange): boolean =>
    main <= this.#target && unread.bytes >= UNREAD_BYTES_MIN && !this.#keptLarge.has(main, sub);

  #dropLeaf(leaf: LongLeaf): void {
    leaf.deleteAll();
    this.removedChanges += leaf.changes.length;
    if (leaf.isDamaged) this.#hash = null;
    // The cursor stands at the first of these changes, and will skip the others.
    for (const change of leaf.changes.slice(1)) this.#addToHash(change, false);
  }

  #finish(): void {
    // The write comes first, because it may give up.
    this.#backend.put("meta", META_FINISHED, encodeRevision(this.#target, 0, false));
    this.#phase = "idle";
    this.#keptLarge.clear();
    this.#finished = this.#target;
    if (this.#hash !== null) this.hashes.add(this.#hash.finish(this.#target));
    this.#hash = null;
  }
}
