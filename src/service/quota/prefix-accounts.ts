// How many bytes each prefix holds in the database, with its history.
import type { Sliced } from "../../base/sliced.ts";
import { type ByteSpan, compareSpans, copyOfSpan, newSpan } from "../../base/span.ts";
import { byteText } from "../../base/text.ts";
import { PREFIX_BYTES_MAX, PREFIX_SLASHES_MAX, prefixOf } from "../../kubernetes/keys.ts";
import { type ByteString, registryOf } from "../../kubernetes/keys.ts";
import type { Scheduler } from "../../platform/sched/scheduler.ts";
import { tombstoneBytes } from "../../state/mvcc/key-value.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";
import { type Account, AccountTable } from "./account-table.ts";

/** What a change takes besides its KeyValue: an element of a leaf page, and its revision. */
export const CHANGE_OVERHEAD_BYTES = 16 + 17;
/** More than the resources that hold objects in an ordinary cluster of Kubernetes. */
export const OLDEST_RESOURCES = 256;
/**
 * More than the applications that usually share a store. It is small, because a flood of scattered
 * keys may get these accounts, and can then fill each of them.
 */
export const OLDEST_PREFIXES = 16;
const SLASH = 0x2f;

/** Kubernetes has a table of its own, so that the keys of others never take its accounts. */
class Tables {
  readonly resources = new AccountTable("(scattered resources)", OLDEST_RESOURCES);
  readonly others = new AccountTable("(scattered keys)", OLDEST_PREFIXES);
  totalBytes = 0;
  tombstoneBytes = 0;

  of(prefix: ByteString): AccountTable {
    return registryOf(prefix) === null ? this.others : this.resources;
  }

  add(prefix: ByteString, bytes: number, sinceRevision: number): void {
    this.totalBytes += bytes;
    this.of(prefix).add(prefix, bytes, sinceRevision);
  }

  addTables({ resources, others, totalBytes, tombstoneBytes }: Tables): void {
    this.tombstoneBytes += tombstoneBytes;
    this.totalBytes += totalBytes;
    this.resources.addTable(resources);
    this.others.addTable(others);
  }
}

/**
 * The accounts of one store. They are counted from the index in the background, at the start and
 * after each compaction, and each new change is added when it is applied. Nothing is stored.
 */
export class PrefixAccounts {
  readonly #store: KvStore;
  readonly #scheduler: Scheduler;
  readonly #onCounted: () => void;
  readonly #prefixes = new PrefixReader();
  #tables = new Tables();
  /** The changes since the running count began; null if none runs. */
  #recent: Tables | null = null;
  /** The last compaction that was finished when the last count began; null before the first. */
  #countedCompaction: number | null = null;
  #isComplete = false;

  /** `onCounted` is called at the end of each count. */
  constructor(store: KvStore, scheduler: Scheduler, onCounted: () => void) {
    this.#store = store;
    this.#scheduler = scheduler;
    this.#onCounted = onCounted;
    store.observeChanges((key, sizeBytes, isTombstone) => {
      const prefix = this.#prefixes.read(key);
      const bytes = sizeBytes + CHANGE_OVERHEAD_BYTES;
      this.#tables.add(prefix, bytes, store.readRevision);
      this.#recent?.add(prefix, bytes, store.readRevision);
      if (!isTombstone) return;
      this.#tables.tombstoneBytes += bytes;
      if (this.#recent !== null) this.#recent.tombstoneBytes += bytes;
    });
    this.tick();
  }

  /** False until the first count has ended. The accounts lack the older changes until then. */
  get isComplete(): boolean {
    return this.#isComplete;
  }

  /** False while the accounts lack older changes, or still have some that were compacted. */
  get isCurrent(): boolean {
    return this.#recent === null && this.#countedCompaction === this.#store.finishedCompactRevision;
  }

  /** The bytes of all stored changes, also of those that no account is charged for. */
  get totalBytes(): number {
    return this.#tables.totalBytes;
  }

  /** The part of `totalBytes` that records deletions. */
  get tombstoneBytes(): number {
    return this.#tables.tombstoneBytes;
  }

  /** The account by which a write of `key` is judged. */
  accountOf(key: ByteSpan): Account {
    const prefix = this.#prefixes.read(key);
    return this.#tables.of(prefix).accountOf(prefix);
  }

  /** All accounts. */
  list(): Account[] {
    return [...this.#tables.resources.list(), ...this.#tables.others.list()];
  }

  /** Begins a count if one is due. */
  tick(): void {
    const { finishedCompactRevision, currentRevision, pendingChanges } = this.#store;
    if (this.#recent !== null || this.#countedCompaction === finishedCompactRevision) return;
    // The first changes of an open write would be neither counted nor recent.
    if (pendingChanges > 0) return;
    this.#countedCompaction = finishedCompactRevision;
    const recent = (this.#recent = new Tables());
    this.#scheduler.run(countUpTo(this.#store, currentRevision), (tables) => {
      tables.addTables(recent);
      this.#tables = tables;
      this.#recent = null;
      this.#isComplete = true;
      this.#onCounted();
    });
  }
}

/** The keys of a prefix are adjacent, so each prefix is added with its whole size and its age. */
function* countUpTo(store: KvStore, revision: number): Sliced<Tables> {
  const tables = new Tables();
  const prefixes = new PrefixReader();
  let run = { prefix: "", bytes: 0, sinceRevision: Infinity };
  const endRun = (): void => {
    if (run.bytes > 0) tables.add(run.prefix, run.bytes, run.sinceRevision);
  };
  yield* store.visitKeySizes(revision, (size) => {
    const { key, changes, tombstones, bytes, sinceRevision } = size;
    const bytesOfTombstone = tombstoneBytes(key.end - key.start) + CHANGE_OVERHEAD_BYTES;
    tables.tombstoneBytes += tombstones * bytesOfTombstone;
    const prefix = prefixes.read(key);
    if (prefix !== run.prefix) {
      endRun();
      run = { prefix, bytes: 0, sinceRevision };
    }
    // A compaction keeps the deletions at its own revision, for watchers. Their prefix is not
    // charged, because it may be unable to write, and so to cause another compaction.
    const keptBytes = size.beginsWithTombstone ? bytesOfTombstone : 0;
    tables.totalBytes += keptBytes;
    run.bytes += bytes + changes * CHANGE_OVERHEAD_BYTES - keptBytes;
    run.sinceRevision = Math.min(run.sinceRevision, sinceRevision);
  });
  endRun();
  return tables;
}

/** Finds the prefixes of keys. This runs for each change, so it converts as few bytes as it can. */
class PrefixReader {
  /** The directories that decided the last prefix. The next key often begins with the same. */
  #head = newSpan();
  #prefix: ByteString = "";

  read({ bytes, start, end }: ByteSpan): ByteString {
    const limit = Math.min(end, start + PREFIX_BYTES_MAX);
    const head = { bytes, start, end: start };
    for (let at = start, slashes = 0; at < limit && slashes < PREFIX_SLASHES_MAX; at++) {
      if (bytes[at] !== SLASH) continue;
      slashes += 1;
      head.end = at + 1;
    }
    if (compareSpans(head, this.#head) === 0) return this.#prefix;
    this.#head = newSpan(copyOfSpan(head));
    return (this.#prefix = prefixOf(byteText(this.#head.bytes)));
  }
}
