import { crc32cCombine, crc32cUpdate } from "../../../base/crc32c.ts";
import { newSpan } from "../../../base/span.ts";
import type { BackendRoot, ChangeCursor } from "../../../storage/backend/backend.ts";
import type { KeyIndex } from "../index/key-index.ts";
import { readKeyOf } from "../key-value.ts";
import { encodeRevision, KEY_BUCKET_NAME, workOf } from "./revision-key.ts";
import type { HashTask, RangeCursor, ReadView } from "./store.ts";
import {
  type ChangePosition,
  HASH_GAPS_MAX,
  type HashGap,
  type HashGaps,
  isInGap,
} from "./hash-gaps.ts";
import { isPageDamage } from "../../../storage/bolt/pages/error.ts";

/** The inputs of a hash job. The job takes ownership of `root` and `view`. */
export interface HashJobParts {
  readonly index: KeyIndex;
  readonly root: BackendRoot;
  /** A view at the compact revision, because the hash depends on what that compaction kept. */
  readonly view: ReadView;
  readonly hashRevision: number;
  /** A cursor over all keys at `hashRevision`. */
  readonly live: RangeCursor;
  readonly compactRevision: number;
  /** See `KvStore.newHash`. */
  readonly gaps: HashGaps | undefined;
}

/**
 * HashKV over a root of the backend: CRC-32C over the stored changes up to a revision, in order,
 * without those that a compaction there would drop. So members that were compacted at different
 * times still agree.
 */
export class RootHashJob implements HashTask {
  readonly compactRevision: number;
  readonly hashRevision: number;
  readonly gaps: HashGap[];
  readonly #parts: HashJobParts;
  readonly #changes: ChangeCursor;
  #view: ReadView;
  readonly #key = newSpan();
  #hash = crc32cUpdate(0, KEY_BUCKET_NAME, 0, KEY_BUCKET_NAME.length);
  #state: "looking" | "hashing" = "looking";
  /** True while it is unknown whether a compaction at the revision would keep anything. */
  #isKeepSetEmpty = true;
  #isClosed = false;
  /** The position of the last readable change. `#isGapOpen` is true if unreadable ones follow. */
  readonly #last = { main: 0, sub: 0 };
  #isGapOpen = false;

  constructor(parts: HashJobParts) {
    this.#parts = parts;
    this.compactRevision = parts.compactRevision;
    this.hashRevision = parts.hashRevision;
    this.gaps = typeof parts.gaps === "object" ? [...parts.gaps] : [];
    this.#view = parts.view;
    this.#changes = parts.root.changes();
  }

  get hash(): number {
    return this.#hash;
  }

  get hasKeys(): boolean {
    return !this.#isKeepSetEmpty;
  }

  get isCompacted(): boolean {
    return this.#view.isCancelled;
  }

  step(changesMax: number, nowMs: number): boolean {
    if (this.#isClosed || this.isCompacted) return true;
    this.#view.touch(nowMs);
    if (this.#state === "looking") {
      this.#look(changesMax, nowMs);
      return false;
    }
    for (let left = changesMax; left > 0; left -= workOf(this.#changes)) {
      if (this.#next()) continue;
      this.#reach({ main: this.hashRevision + 1, sub: 0 });
      this.close();
      return true;
    }
    return false;
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#view.close();
    this.#parts.root.close();
  }

  /**
   * Determines whether a compaction at the hash revision would keep anything. Any live key counts,
   * unless the transaction at that revision deleted and recreated it.
   */
  #look(keysMax: number, nowMs: number): void {
    const { live, index } = this.#parts;
    live.skipsLeft = keysMax;
    for (let i = 0; i < keysMax; i++) {
      if (!live.next()) {
        if (live.isPaused) return;
        this.#state = "hashing";
        return;
      }
      live.readKey(this.#key);
      const change = { main: live.modRevision, sub: live.sub };
      if (!index.isInHashSet(this.#key, this.hashRevision, change)) continue;
      this.#isKeepSetEmpty = false;
      this.#state = "hashing";
      // Compactions up to the revision itself need not wait for this job.
      const view = this.#view;
      this.#view = view.another(this.hashRevision, nowMs);
      view.close();
      return;
    }
  }

  #next(): boolean {
    const changes = this.#changes;
    try {
      if (!changes.next() || changes.main > this.hashRevision) return false;
    } catch (error) {
      if (!isPageDamage(error) || !this.#passDamage()) throw error;
      return true;
    }
    this.#reach(changes);
    if (this.#isLeftOut() || !this.#isIncluded()) return true;
    const key = encodeRevision(changes.main, changes.sub, changes.isTombstone);
    const { bytes, start, end } = changes.value;
    this.#hash = crc32cUpdate(crc32cUpdate(this.#hash, key, 0, key.length), bytes, start, end);
    return true;
  }

  /** Gets past the damage at the cursor. Returns false if this hash cannot or may not. */
  #passDamage(): boolean {
    const changes = this.#changes;
    const skipped = this.#parts.gaps === undefined ? null : (changes.skipDamage?.() ?? null);
    if (skipped === null) return false;
    if (skipped === "leaf") return this.#openGap();
    if (changes.main > this.hashRevision || this.#isLeftOut()) return true;
    // Whether a change from before the last compaction counts depends on its unreadable key.
    if (skipped.crc32c === null || changes.main <= this.compactRevision) return this.#openGap();
    this.#reach(changes);
    const key = encodeRevision(changes.main, changes.sub, changes.isTombstone);
    const withKey = crc32cUpdate(this.#hash, key, 0, key.length);
    this.#hash = crc32cCombine(withKey, skipped.crc32c, skipped.bytes);
    return true;
  }

  #openGap(): boolean {
    this.#isGapOpen = this.#parts.gaps === "unreadable" && this.gaps.length < HASH_GAPS_MAX;
    return this.#isGapOpen;
  }

  /** Notes a change that is known, which ends an open gap. */
  #reach({ main, sub }: ChangePosition): void {
    if (this.#isGapOpen) this.gaps.push({ after: { ...this.#last }, before: { main, sub } });
    this.#isGapOpen = false;
    this.#last.main = main;
    this.#last.sub = sub;
  }

  #isLeftOut(): boolean {
    return this.gaps.length > 0 && isInGap(this.gaps, this.#changes);
  }

  #isIncluded(): boolean {
    const changes = this.#changes;
    const compacted = this.compactRevision;
    if (changes.main > compacted) return true;
    if (changes.main === compacted && changes.isTombstone) return false;
    readKeyOf(changes.value, this.#key);
    // If nothing would be kept, etcd hashes everything that is stored, and the result depends on
    // how far its compaction is. Members with the same history must not differ, so here the result
    // is always that after a finished compaction.
    const revision = this.#isKeepSetEmpty ? compacted : this.hashRevision;
    return this.#parts.index.isInHashSet(this.#key, revision, changes);
  }
}
