import type { BufferPool } from "../../../base/buffer-pool.ts";
import type { Sliced } from "../../../base/sliced.ts";
import type { Clock } from "../../../platform/clock.ts";
import type { Disk, DiskError } from "../../../platform/disk.ts";
import type { Scheduler } from "../../../platform/sched/scheduler.ts";
import type { Backend, ChangeSink } from "../../backend/backend.ts";
import type { ChecksumFileOptions } from "../checksums/checksum-file.ts";
import type { PageScrub } from "../checksums/page-scrub.ts";
import type { FileSnapshot } from "../pages/file-snapshot.ts";
import type { CommitObserver } from "../pages/page-store.ts";
import type { LeafOutlines } from "../values/leaf-outlines.ts";
import type { Defragmentation } from "./defragmentation.ts";
import type { BoltError } from "../pages/error.ts";

export interface BoltOptions {
  readonly disk: Disk;
  /** The file, e.g. `<data>/member/snap/db`; made when it is not there. */
  readonly path: string;
  /**
   * Called once, when nothing can be made durable any more. The caller must stop the member: a sync
   * that failed may have dropped pages.
   */
  readonly onFailure: (error: DiskError) => void;
  /** The checksum file. Without it, page checksums are not kept across restarts. */
  readonly checksums?: Omit<ChecksumFileOptions, "disk">;
  /** Receives every stored change during the consistency check at open. */
  readonly sink?: ChangeSink;
  /** The sink gets nothing if the database has this `fingerprint`. */
  readonly known?: string | null;
  /** Called if the database has the `known` fingerprint. Leaves with an outline are not read. */
  readonly readOutlines?: () => Sliced<LeafOutlines | null>;
  /** If true, the file opens despite damage that is proven to lie only in large values. */
  readonly survivesDamage?: boolean;
  /** The pool of the process. Without it, the backend has a small one of its own. */
  readonly buffers?: BufferPool;
  /** Times commits. */
  readonly clock?: Clock;
  /** Runs large commits in steps. Without it each commit is prepared at once. */
  readonly scheduler?: Scheduler;
  /** Called after each commit. */
  readonly onCommit?: CommitObserver;
  /** Memory for whole pages that lookups read; see `reservePageCache`. */
  readonly frameBytesMax?: number;
}

/** A Backend in a file of bbolt's format. */
export interface BoltBackend extends Backend {
  /**
   * True if Skein, not etcd, made the last commit before the file was opened. Also false if that
   * commit had no checksums.
   */
  readonly wasOurs: boolean;
  /** Identifies the last commit's content; null without page checksums. Valid while `isIdle`. */
  readonly fingerprint: string | null;
  /** For a checkpoint, which `BoltOptions.readOutlines` reads. */
  readonly outlines: LeafOutlines;
  /** The error of a page that a read has found damaged and that is still in use, or null. */
  readonly damage: BoltError | null;
  /** True when nothing waits to become durable. */
  readonly isIdle: boolean;
  /** Bytes of memory held by pages that are not yet on disk. */
  readonly unwrittenBytes: number;
  /** The file's length, which includes unused space at its end. */
  readonly fileBytes: number;
  /** Starts an online defragmentation. Only one may run at a time. */
  newDefragmentation(): Defragmentation;
  /** Opens a database snapshot, readable until closed. Asserts that all writes are committed. */
  openSnapshot(): FileSnapshot;
  /** False for a page that is free, or lies beyond the last one. */
  isUsedPage(id: number): boolean;
  /**
   * Overwrites the free pages with zeros, and with them the previous commit. It blocks. Call it
   * only when `isIdle`, and commit afterwards.
   */
  zeroFreePages(): void;
  /** Begins to verify the file while it is in use. */
  newScrub(): PageScrub;
  /** Closes the file; what was not committed is lost. Call it only when `isIdle`. */
  close(): void;
}
