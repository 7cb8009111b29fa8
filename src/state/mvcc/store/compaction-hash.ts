import { crc32cCombine, crc32cUpdate } from "../../../base/crc32c.ts";
import type { ChangeCursor, UnreadChange } from "../../../storage/backend/backend.ts";
import { encodeRevision, KEY_BUCKET_NAME, writeRevision } from "./revision-key.ts";

/** How many hashes are remembered (as in etcd). */
const HASHES_MAX = 10;

/** HashKV at a compaction's revision, over the state just before that compaction. */
export interface CompactedHash {
  readonly hash: number;
  readonly hashRevision: number;
  /** Revision of the previous compaction. */
  readonly compactRevision: number;
  /**
   * False when no key existed at the revision. Then etcd's hash, and so this one, depends on
   * whether a compaction or a request computed it: healthy members may differ.
   */
  readonly hasKeys: boolean;
}

/**
 * Computes HashKV while a compaction visits the stored changes. A change that survived the previous
 * compaction is hashed if this compaction keeps it, or keeps nothing at all. The latter is known
 * only at the end, so two checksums are maintained until a change is kept.
 */
export class CompactionHash {
  readonly #compactRevision: number;
  #kept = crc32cUpdate(0, KEY_BUCKET_NAME, 0, KEY_BUCKET_NAME.length);
  #all = this.#kept;
  #hasKept = false;
  #hasKeys = false;
  readonly #putKey = encodeRevision(0, 0, false);
  readonly #tombstoneKey = encodeRevision(0, 0, true);

  /** `compactRevision` is the revision of the previous compaction. */
  constructor(compactRevision: number) {
    this.#compactRevision = compactRevision;
  }

  /** Hashes a change whose value or CRC is known. `isKept`: the compaction keeps it. */
  add(change: ChangeCursor | UnreadChange, isKept: boolean): void {
    this.#hasKept ||= isKept;
    const { main, sub, isTombstone } = change;
    this.#hasKeys ||= isKept && !isTombstone;
    if (main === this.#compactRevision && isTombstone) return;
    const key = isTombstone ? this.#tombstoneKey : this.#putKey;
    writeRevision(key, main, sub);
    const wereEqual = this.#all === this.#kept;
    if (!this.#hasKept) this.#all = extend(this.#all, key, change);
    if (!isKept && main <= this.#compactRevision) return;
    this.#kept = wereEqual && !this.#hasKept ? this.#all : extend(this.#kept, key, change);
  }

  finish(hashRevision: number): CompactedHash {
    const hash = this.#hasKept ? this.#kept : this.#all;
    return { hash, hashRevision, compactRevision: this.#compactRevision, hasKeys: this.#hasKeys };
  }
}

/**
 * The hashes of the last compactions. They are the same on all members, whatever was compacted
 * since.
 */
export class CompactedHashes {
  readonly #hashes: CompactedHash[] = [];

  /** The oldest first. */
  get all(): readonly CompactedHash[] {
    return this.#hashes;
  }

  /** Adds a hash; it has a later revision than all before. */
  add(hash: CompactedHash): void {
    this.#hashes.push(hash);
    if (this.#hashes.length > HASHES_MAX) this.#hashes.shift();
  }

  /** Null when no compaction of that revision is remembered. */
  at(revision: number): CompactedHash | null {
    return this.#hashes.find(({ hashRevision }) => hashRevision === revision) ?? null;
  }
}

function extend(checksum: number, key: Uint8Array, change: ChangeCursor | UnreadChange): number {
  const { unread } = change;
  const withKey = crc32cUpdate(checksum, key, 0, key.length);
  if (unread) return crc32cCombine(withKey, unread.crc32c!, unread.bytes);
  const { value } = change as ChangeCursor;
  return crc32cUpdate(withKey, value.bytes, value.start, value.end);
}
