import { BufferPool } from "../../../base/buffer-pool.ts";
import { lockedError, makeDurable } from "../pages/open-file.ts";
import { allOrNothing } from "./all-or-nothing.ts";
import type { DiskReads, DiskWait } from "../../../platform/disk-reads.ts";
import { assert } from "../../../base/assert.ts";
import { inOneGo, type Sliced } from "../../../base/sliced.ts";
import { newSpan } from "../../../base/span.ts";
import type { ByteSpan } from "../../../base/span.ts";
import type { Clock } from "../../../platform/clock.ts";
import type { Disk, FileId } from "../../../platform/disk.ts";
import { PLAIN_BUCKETS } from "../../backend/backend.ts";
import type {
  BackendRoot,
  BucketCursor,
  ChangeBatch,
  ChangeCursor,
  ChangeId,
  CommitGate,
  LongLeaf,
  PlainBucket,
  ValueCopy,
  ValueHold,
} from "../../backend/backend.ts";
import {
  bucketHeaders,
  BucketTrees,
  getEach,
  KNOWN_BUCKETS,
  NO_TREE,
  readBuckets,
} from "./bucket-trees.ts";
import { ChangeOverlay } from "./change-overlay.ts";
import { Defragmentation, type MovableTrees } from "./defragmentation.ts";
import { ValueCopies } from "../copy/value-copies.ts";
import { LeafOutlines } from "../values/leaf-outlines.ts";
import { FileRoot } from "./file-root.ts";
import { ChangeLeaves } from "./change-leaves.ts";
import { type CheckReport, checkingDatabase } from "../pages/check.ts";
import { NO_PAGE, pageOverflow } from "../pages/format.ts";
import { MergedBucketCursor, MergedChangeCursor } from "./merged-cursors.ts";
import type { BatchView } from "./merged-cursors.ts";
import type { FileSnapshot } from "../pages/file-snapshot.ts";
import { fillDatabase, newDatabase } from "../pages/new-database.ts";
import { PageFile } from "../pages/page-file.ts";
import { PageStore } from "../pages/page-store.ts";
import { PageChecksums } from "../checksums/page-checksums.ts";
import { ChecksumFile } from "../checksums/checksum-file.ts";
import type { PageScrub } from "../checksums/page-scrub.ts";
import { PlainOverlay } from "./plain-overlay.ts";
import { RevisionBranches } from "./revision-branches.ts";
import { KEY_BUCKET, readRevisionKey, REVISION_BYTES } from "../pages/revision-key.ts";
import { lastKey } from "./tree-cursor.ts";
import type { TreeRoot } from "./tree-cursor.ts";
import { type Rework, reworkTree, writeBucket, writeTree } from "./tree-writer.ts";
import type { TreePages } from "../pages/page-builder.ts";
import type { BoltBackend, BoltOptions } from "./bolt-types.ts";

export type { BoltBackend, BoltOptions } from "./bolt-types.ts";

/**
 * Buffered writes are merged into the in-memory trees after this much work, measured in small
 * writes. That takes about 1 ms; merging a whole batch at commit would block for 10 ms.
 */
const MERGE_WORK = 1000;
/** Copying this many bytes counts as one more small write. */
const WORK_BYTES = 1024;
/** Rewriting a leaf counts as this many small writes, however many of its changes are deleted. */
const LEAF_WORK = 8;

/** The name used for the root bucket. Real bucket names are never empty. */
const TOP_TREE = "";

/**
 * Opens or makes the database, and locks the file as etcd does, but does not wait for the lock. The
 * whole file is read once, to find its free pages and any damage.
 * @throws BoltError when it is damaged or another process has it, DiskError.
 */
export function openBolt(options: BoltOptions): BoltBackend {
  return inOneGo(openingBolt(options));
}

/** The sliced form of `openBolt`. The caller must run it to completion. */
export function* openingBolt(options: BoltOptions): Sliced<BoltBackend> {
  const { disk, path, sink } = options;
  if (!disk.existsSync(path)) newDatabase(disk, path);
  const file = disk.openSync(path, { write: true });
  let checksumFile: ChecksumFile | null = null;
  try {
    if (!disk.tryLockSync(file, "flock")) throw lockedError(path);
    if (disk.sizeSync(file) === 0) fillDatabase(disk, file);
    const pages = new PageFile(disk, file, path, options.frameBytesMax);
    makeDurable(disk, path, file, pages);
    yield;
    const checksums = new PageChecksums();
    pages.verifyWith(checksums);
    const last = { ...pages.meta, mark: pages.mark };
    checksumFile =
      options.checksums === undefined
        ? null
        : new ChecksumFile({ disk, ...options.checksums }, last, checksums);
    const isKnown =
      typeof options.known === "string" && options.known === checksumFile?.fingerprint;
    const visitor = sink === undefined || isKnown ? null : new ChangeLeaves(sink);
    const saved = isKnown && options.readOutlines ? yield* options.readOutlines() : null;
    const outlines = saved ?? new LeafOutlines();
    pages.outlines = outlines;
    pages.survivesDamage = options.survivesDamage === true;
    const report = yield* checkingDatabase(pages, visitor);
    // A checkpoint also has the leaves that were freed and not yet reusable.
    for (let id = 0; saved !== null && id < pages.endPage; id++) {
      if (!report.isTreePage(id)) saved.delete(id);
    }
    const buffers = options.buffers ?? new BufferPool();
    const opened = { file, pages, checksums, checksumFile, report, outlines, buffers };
    return new FileBackend(options, opened);
  } catch (error) {
    checksumFile?.close();
    disk.closeSync(file);
    throw error;
  }
}

/** What `openingBolt` hands to the backend. */
interface Opened {
  readonly file: FileId;
  readonly pages: PageFile;
  readonly checksums: PageChecksums;
  readonly checksumFile: ChecksumFile | null;
  readonly report: CheckReport;
  readonly outlines: LeafOutlines;
  readonly buffers: BufferPool;
}

class FileBackend implements BoltBackend, BatchView {
  readonly #disk: Disk;
  readonly #file: FileId;
  readonly #store: PageStore;
  readonly #damage: PageFile["damage"];
  readonly #branches = new RevisionBranches();
  readonly #checksumFile: ChecksumFile | null;
  readonly #clock: Clock | null;
  readonly #copies: ValueCopies | undefined;
  readonly #overlays = new Map<PlainBucket, PlainOverlay>();
  readonly outlines: LeafOutlines;
  readonly appended: ChangeOverlay;
  readonly wasOurs: boolean;
  /** The roots of all buckets' trees, and the root page of the tree that holds the buckets. */
  #trees: Map<string, TreeRoot>;
  #topPage: number;
  stored: BucketTrees;
  /** Incremented whenever `stored` is replaced, so that cursors reposition. */
  generation = 0;
  rewrittenBytes = 0;
  #lastMain = -1;
  #lastSub = -1;
  #pendingOps = 0;
  #pendingBytes = 0;
  #workSinceMerge = 0;
  /** The leaf whose rewrite `#workSinceMerge` has counted last. A compaction deletes in order. */
  #chargedLeaf: number | null = null;
  /** What the last merge has given up for. */
  #mergeWait: DiskWait | null = null;
  /** True when the trees differ from those of the last commit. */
  #isChanged = false;

  constructor(options: BoltOptions, opened: Opened) {
    const { disk, onFailure, clock, scheduler, onCommit } = options;
    const { file, pages, checksumFile } = opened;
    this.#disk = disk;
    this.#file = file;
    this.#damage = pages.damage;
    this.#checksumFile = checksumFile;
    this.outlines = opened.outlines;
    this.appended = new ChangeOverlay(opened.buffers);
    this.wasOurs = pages.mark !== 0;
    const { rootPage, freeListPage } = pages.meta;
    const { problems, problemPage, isTreePage } = opened.report;
    const [problem] = problems;
    if (problem !== undefined) throw pages.damaged(problemPage, problem);
    const listPages =
      freeListPage === NO_PAGE ? 0 : 1 + pageOverflow(pages.readRaw(freeListPage), 0);
    const isList = (id: number): boolean => id >= freeListPage && id < freeListPage + listPages;
    const isFree = (id: number): boolean => id > 1 && !isTreePage(id) && !isList(id);
    const onNewPage = (id: number): void => this.#branches.drop(id);
    this.#clock = clock ?? null;
    const callbacks = { onNewPage, onFailure, onCommit };
    this.#store = new PageStore({ ...opened, disk, clock, scheduler, isFree, ...callbacks });
    if (listPages > 0) this.#store.free(freeListPage, listPages);
    this.#trees = readBuckets(this.#store, rootPage);
    this.#topPage = rootPage;
    this.stored = new BucketTrees(this.#store, this.#trees, this.#branches);
    for (const name of PLAIN_BUCKETS) this.#overlays.set(name, new PlainOverlay());
    // We reuse the pages of a stored freelist, so the first commit must drop the reference to it.
    const hasAll = KNOWN_BUCKETS.every((name) => this.#trees.has(name));
    this.#isChanged = listPages > 0 || !hasAll;
    this.#readLastRevision();
    const leafOf = (main: number, sub: number): number => this.stored.lookup.leafOf(main, sub);
    const store = this.#store;
    this.#copies =
      clock && new ValueCopies({ disk, file, clock, leafOf, pages: store, reader: this });
  }

  get reads(): DiskReads {
    return this.#disk.reads;
  }

  get damage(): BoltBackend["damage"] {
    return this.#damage.values().next().value ?? null;
  }

  get durableBatch(): number {
    return this.#store.durableBatch;
  }

  get pendingOps(): number {
    return this.#pendingOps;
  }

  get pendingBytes(): number {
    return this.#pendingBytes + this.rewrittenBytes;
  }

  /**
   * As etcd counts it for the quota: up to the last page, and without the working space of a
   * defragmentation. The file may be longer, as it grows in steps.
   */
  get sizeBytes(): number {
    const { endPage, borrowedFrom, pageBytes } = this.#store;
    if (endPage > borrowedFrom) return Math.max(borrowedFrom * pageBytes, this.sizeInUseBytes);
    return endPage * pageBytes + this.#overlayBytes();
  }

  get sizeInUseBytes(): number {
    return this.#store.usedBytes + this.#overlayBytes();
  }

  get isGrowingNeedlessly(): boolean {
    return this.#store.isGrowingNeedlessly;
  }

  get syncMs(): number {
    return this.#store.syncMs;
  }

  get fileBytes(): number {
    return this.#store.fileBytes;
  }

  get unwrittenBytes(): number {
    return this.#store.unwrittenBytes;
  }

  get fingerprint(): string | null {
    return this.#checksumFile?.fingerprint ?? null;
  }

  get isIdle(): boolean {
    return this.#store.isIdle && (this.#checksumFile?.isIdle ?? true);
  }

  get(bucket: PlainBucket, key: Uint8Array, out: ByteSpan): boolean {
    const found = this.overlay(bucket).get(key, out);
    return found === "absent" ? this.stored.get(bucket, key, out) : found === "present";
  }

  cursor(bucket: PlainBucket): BucketCursor {
    return new MergedBucketCursor(this, bucket);
  }

  getChange(main: number, sub: number, out: ByteSpan): boolean {
    const { appended } = this;
    if (!appended.isEmpty) {
      if (appended.get(main, sub, out)) return true;
      if (appended.isRemoved(main, sub)) return false;
    }
    return this.stored.getChange(main, sub, out);
  }

  getChanges(batch: ChangeBatch): number {
    if (!this.appended.concerns(batch)) return this.stored.getChanges(batch);
    return this.#store.longLeaves.cache.inBatch(() => getEach(this, batch, newSpan()));
  }

  hold(value: ByteSpan): ValueHold | null {
    return this.#store.longLeaves.cache.hold(value.bytes);
  }

  newCopy(): ValueCopy | null {
    return this.#copies?.take() ?? null;
  }

  changes(): ChangeCursor {
    return new MergedChangeCursor(this);
  }

  put(bucket: PlainBucket, key: Uint8Array, value: Uint8Array): void {
    this.#mergeIfDue();
    this.overlay(bucket).put(key, value);
    this.#wrote(key.length + value.length);
  }

  delete(bucket: PlainBucket, key: Uint8Array): boolean {
    this.#mergeIfDue();
    if (!this.get(bucket, key, newSpan())) return false;
    this.overlay(bucket).delete(key);
    this.#wrote(key.length);
    return true;
  }

  appendChange(change: ChangeId, valueBytes: number, out: ByteSpan): void {
    // Merge before appending, because the caller fills in the value only after we return.
    this.#mergeIfDue();
    const { main, sub } = change;
    const isAbove = main > this.#lastMain || (main === this.#lastMain && sub > this.#lastSub);
    assert(isAbove, "backend: revisions must rise");
    this.#lastMain = main;
    this.#lastSub = sub;
    this.appended.append(change, valueBytes, out);
    this.#wrote(REVISION_BYTES + valueBytes);
  }

  deleteChange(main: number, sub: number, cursor?: ChangeCursor): boolean {
    this.#mergeIfDue();
    if (!this.#removeChange(main, sub, cursor)) return false;
    this.#wrote(REVISION_BYTES);
    return true;
  }

  isInDamagedLeaf(main: number, sub: number): boolean {
    if (this.#damage.size === 0 || this.appended.get(main, sub, newSpan())) return false;
    const leaf = this.stored.lookup.leafOf(main, sub);
    if (leaf >= 0) return this.#damage.has(leaf);
    // The root is the only leaf.
    const root = this.#trees.get(KEY_BUCKET);
    return root !== undefined && "page" in root && this.#damage.has(root.page);
  }

  longLeaf(page: number): LongLeaf {
    const { longLeaves } = this.#store;
    const all = longLeaves.outline(page)!.changes();
    const changes = all.filter(({ main, sub }) => !this.appended.isRemoved(main, sub));
    const deleteAll = (): void => {
      this.#mergeIfDue();
      this.#workSinceMerge += LEAF_WORK;
      for (const change of changes) {
        this.appended.removeStored(change.main, change.sub, change.isTombstone);
        this.#wrote(REVISION_BYTES);
      }
    };
    const verify = (): void => longLeaves.verify(longLeaves.outline(page)!);
    return { isDamaged: this.#damage.has(page), changes, deleteAll, verify };
  }

  get awaitsPages(): boolean {
    return this.#mergeWait?.isOver === false;
  }

  prepareCommit(): boolean {
    if (this.awaitsPages) return false;
    this.#mergeWait = this.reads.attempt(() => {
      this.#merge();
      // A commit also rewrites the consistent index and the root bucket.
      lastKey(this.#store, this.#trees.get("meta") ?? NO_TREE);
      this.#store.page(this.#topPage);
      return null;
    });
    return this.#mergeWait === null;
  }

  commit(gate?: CommitGate): number {
    assert(!this.reads.isAttempting, "bolt: a commit inside an attempt to read");
    const beganMs = this.#clock?.monotonicMs() ?? 0;
    this.#merge();
    this.#pendingOps = 0;
    this.#pendingBytes = 0;
    this.rewrittenBytes = 0;
    if (!this.#isChanged) return this.#store.commitNothing();
    this.#isChanged = false;
    const top = { page: this.#topPage };
    this.#topPage = writeTree(this.#store, top, bucketHeaders(this.#trees), false);
    this.#store.nextVersion();
    return this.#store.commit(this.#topPage, (this.#clock?.monotonicMs() ?? 0) - beganMs, gate);
  }

  openRoot(): BackendRoot {
    this.#merge();
    return new FileRoot(this.#store, this.#trees, this.#branches);
  }

  /** Merges pending deletions, which frees their pages, and releases freed pages for reuse. */
  maintain(maxBytes: number): boolean {
    if (this.appended.hasRemoved) this.prepareCommit();
    return this.#store.release() || this.outlines.reclaim(maxBytes);
  }

  openSnapshot(): FileSnapshot {
    assert(!this.#isChanged && this.#pendingOps === 0, "bolt: snapshot with uncommitted writes");
    return this.#store.snapshot(this.#topPage);
  }

  isUsedPage(id: number): boolean {
    return this.#store.isUsed(id);
  }

  zeroFreePages(): void {
    assert(this.isIdle && !this.#isChanged, "bolt: free pages are zeroed during a commit");
    this.#store.zeroFreePages();
  }

  newScrub(): PageScrub {
    return this.#store.newScrub();
  }

  newDefragmentation(): Defragmentation {
    const trees: MovableTrees = {
      names: [...KNOWN_BUCKETS, TOP_TREE],
      rootPage: (name) => this.#rootPage(name),
      rework: (name, rework, pages) => this.#rework(name, rework, pages),
      touch: () => void (this.#isChanged = true),
    };
    return new Defragmentation(this.#store, trees);
  }

  close(): void {
    assert(this.isIdle, "bolt: closed while a commit is in flight");
    this.#checksumFile?.close();
    this.#disk.closeSync(this.#file);
  }

  overlay(bucket: PlainBucket): PlainOverlay {
    const overlay = this.#overlays.get(bucket);
    assert(overlay !== undefined, "backend: unknown bucket");
    return overlay;
  }

  #mergeIfDue(): void {
    if (this.#workSinceMerge < MERGE_WORK) return;
    // An offline tool has no clock, and may block. In a member, a later write tries again.
    if (this.#clock === null || this.reads.isAttempting) this.#merge();
    else if (!this.awaitsPages) this.#mergeWait = this.reads.attempt(() => this.#merge()) ?? null;
  }

  /** Merges the open batch into the trees, in memory. It may give up between two buckets. */
  #merge(): void {
    for (const [name, overlay] of this.#overlays) {
      if (overlay.count === 0) continue;
      this.#write(name, overlay, false);
      overlay.clear();
      this.#changed();
    }
    if (!this.appended.isEmpty) {
      const { longLeaves } = this.#store;
      const lentBefore = longLeaves.lentBytes;
      this.#write(KEY_BUCKET, this.appended, true);
      if (this.appended.hasRemoved) this.rewrittenBytes += longLeaves.lentBytes - lentBefore;
      this.appended.clear();
      this.#changed();
    }
    this.#workSinceMerge = 0;
    this.#chargedLeaf = null;
  }

  /** To be called when the trees have changed. */
  #changed(): void {
    this.#isChanged = true;
    this.#store.nextVersion();
    this.stored = new BucketTrees(this.#store, this.#trees, this.#branches);
    this.generation += 1;
  }

  #rootPage(name: string): number | null {
    if (name === TOP_TREE) return this.#topPage;
    const root = this.#trees.get(name) ?? NO_TREE;
    return "page" in root ? root.page : null;
  }

  #rework(name: string, rework: Rework, pages: TreePages): void {
    const root = this.#rootPage(name);
    assert(root !== null, "bolt: a tree without pages");
    const page = allOrNothing(pages, (own) => reworkTree(own, root, rework));
    if (name === TOP_TREE) {
      this.#topPage = page;
    } else {
      this.#trees = new Map(this.#trees);
      this.#trees.set(name, { page });
    }
    this.#changed();
  }

  #write(name: string, changes: PlainOverlay | ChangeOverlay, isAppendOnly: boolean): void {
    if (changes.count === 0) return;
    const root = this.#trees.get(name) ?? NO_TREE;
    const written = allOrNothing(this.#store, (pages) =>
      isAppendOnly
        ? { page: writeTree(pages, root, changes, true) }
        : writeBucket(pages, root, changes),
    );
    // Open roots keep the map that they were given, so it is copied.
    this.#trees = new Map(this.#trees).set(name, written);
  }

  #removeChange(main: number, sub: number, cursor?: ChangeCursor): boolean {
    if (this.appended.removeAppended(main, sub) >= 0) return true;
    if (this.appended.isRemoved(main, sub)) return false;
    const known = cursor instanceof MergedChangeCursor ? cursor.storedAt(this, main, sub) : null;
    const found = known ?? this.stored.findChange(main, sub);
    if (found === null) return false;
    this.appended.removeStored(main, sub, found.isTombstone);
    const isNewLeaf = found.page !== this.#chargedLeaf;
    this.#chargedLeaf = found.page;
    if (isNewLeaf) this.#workSinceMerge += LEAF_WORK;
    if (isNewLeaf || found.isShare)
      this.#workSinceMerge += Math.floor(found.leafBytes / WORK_BYTES);
    return true;
  }

  #readLastRevision(): void {
    const key = lastKey(this.#store, this.#trees.get(KEY_BUCKET) ?? NO_TREE);
    const last = key === null ? null : readRevisionKey(key);
    if (last === null) return;
    this.#lastMain = last.main;
    this.#lastSub = last.sub;
  }

  #overlayBytes(): number {
    let bytes = this.appended.liveBytes;
    for (const overlay of this.#overlays.values()) bytes += overlay.liveBytes;
    return bytes;
  }

  #wrote(bytes: number): void {
    this.#pendingOps += 1;
    this.#workSinceMerge += 1 + Math.floor(bytes / WORK_BYTES);
    this.#pendingBytes += bytes;
  }
}
