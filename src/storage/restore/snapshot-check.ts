import { trimAsciiEnd } from "../../base/text.ts";
import { newSpan } from "../../base/span.ts";
import { decodeKeyValue } from "../../proto/gen/mvccpb.ts";
import { ProtoError } from "../../proto/wire.ts";
import type { BackendReader, ChangeId } from "../backend/backend.ts";
import { checkDatabase } from "../bolt/pages/check.ts";
import { BoltError } from "../bolt/pages/error.ts";
import type { PageFile } from "../bolt/pages/page-file.ts";
import { readBuckets } from "../bolt/tree/bucket-trees.ts";
import { KEY_BUCKET, readRevisionKey } from "../bolt/pages/revision-key.ts";
import { TreeCursor } from "../bolt/tree/tree-cursor.ts";
import { SchemaError } from "../schema/error.ts";
import { readSchema } from "../schema/open-schema.ts";
import { CountedPages, ScannedPages } from "./counted-pages.ts";
import {
  type SnapshotScan,
  snapshotShape,
  lengthProblem,
  type OnProgress,
  scanSnapshot,
} from "./snapshot-file.ts";
import { ReadOnlyBackend } from "./read-only-backend.ts";

/** Maximum number of content problems reported, to keep the output readable. */
const CONTENT_PROBLEMS_MAX = 100;
const NO_KEY_BUCKET =
  "the bucket `key` is missing, as in the file that etcd creates if its database is lost";

/** What a check found. */
export interface SnapshotReport {
  /** One line per problem, with page and offset where known. Empty if the file is intact. */
  readonly problems: readonly string[];
  /** "absent" when the file has no digest, as a database file has none. */
  readonly digest: "absent" | "right" | "wrong";
  readonly pages: number;
  readonly freePages: number;
  /** Key-value pairs in all buckets. */
  readonly pairs: number;
  /** Changes in the `key` bucket. */
  readonly changes: number;
  /** Main revision of the last change; 0 when there is none. */
  readonly revision: number;
}

/** The stages of a check, in this order; progress is reported for each. */
export type CheckStage = "digest" | "pages" | "contents";

/** How a file is checked. */
export interface SnapshotCheck extends Omit<SnapshotScan, "onProgress"> {
  readonly onProgress: (stage: CheckStage, done: number, total: number) => void;
  /** The revision of a database's last compaction, up to which changes may be missing; −1: none. */
  readonly compactedOf: (reader: BackendReader) => number;
  /** The index of the Raft snapshot beside a member's database, which that must have reached. */
  readonly snapshotIndex?: number;
}

/**
 * Verifies a snapshot or database file without modifying it: the trailing digest if present, every
 * reachable page, every change in the `key` bucket, and the schema. Contents are checked only if
 * the page structure is intact.
 * @throws DiskError.
 */
export function checkSnapshot(check: SnapshotCheck): SnapshotReport {
  const { disk, file, path } = check;
  const at =
    (stage: CheckStage): OnProgress =>
    (done, total) =>
      check.onProgress(stage, done, total);
  const problems: string[] = [];
  const shape = snapshotShape(disk, file);
  const { snapshotBytes, digest } = shape;
  const wrongLength = lengthProblem(shape);
  if (wrongLength !== null) problems.push(wrongLength);
  if (digest !== null) {
    const found = scanSnapshot({ ...check, onProgress: at("digest") }, snapshotBytes, null);
    const [expected, got] = [digest, found].map(hexOf);
    if (expected !== got) {
      problems.push(`digest at byte ${snapshotBytes}: expected sha256 ${expected}, got ${got}`);
    }
  }
  const state = digest === null ? "absent" : problems.length === 0 ? "right" : "wrong";
  const none = { pages: 0, freePages: 0, pairs: 0, changes: 0, revision: 0 };
  try {
    const found = checkDatabase(new CountedPages(disk, file, path, at("pages")));
    problems.push(...found.problems);
    const contents = new Contents(new ScannedPages(disk, file, path, at("contents")));
    if (found.problems.length === 0) contents.read(check);
    problems.push(...contents.problems);
    const { pages, freePages, pairs } = found;
    const { changes, revision } = contents;
    return { problems, digest: state, pages, freePages, pairs, changes, revision };
  } catch (error) {
    if (!(error instanceof BoltError)) throw error;
    problems.push(withoutRemedy(error));
    return { problems, digest: state, ...none };
  }
}

/** A digest as sha256sum prints it. */
function hexOf(digest: Uint8Array): string {
  return Array.from(digest, (byte) => byte.toString(16).padStart(2, "0")).join("");
}

/** The message without its remedy, which is meant for members and not for files. */
function withoutRemedy({ message, remedy }: BoltError): string {
  return trimAsciiEnd(message.slice(0, -remedy.length));
}

/** Checks the contents of pages that are well-formed. */
class Contents {
  readonly problems: string[] = [];
  changes = 0;
  revision = 0;
  readonly #pages: PageFile;
  /** An empty store is at revision 1, which has no change. */
  #last: Omit<ChangeId, "isTombstone"> = { main: 1, sub: -1 };
  #compacted = -1;

  constructor(pages: PageFile) {
    this.#pages = pages;
  }

  read({ compactedOf, snapshotIndex = 0 }: SnapshotCheck): void {
    try {
      const backend = new ReadOnlyBackend(this.#pages);
      this.#compacted = compactedOf(backend);
      const root = readBuckets(this.#pages, this.#pages.meta.rootPage).get(KEY_BUCKET);
      if (root === undefined) this.problems.push(NO_KEY_BUCKET);
      else this.#readChanges(new TreeCursor(this.#pages, root, newSpan()));
      const { consistentIndex } = readSchema(backend);
      if (consistentIndex < snapshotIndex)
        this.problems.push(
          `the database is at entry ${consistentIndex}, ` +
            `but the Raft snapshot beside it is at entry ${snapshotIndex}`,
        );
    } catch (error) {
      if (error instanceof SchemaError) {
        const where = error.key === "" ? error.bucket : `${error.bucket}, key ${error.key}`;
        this.problems.push(`bucket ${where}: ${error.problem}`);
      } else if (error instanceof BoltError) this.problems.push(withoutRemedy(error));
      else throw error;
    }
  }

  #readChanges(tree: TreeCursor): void {
    tree.rewind();
    while (tree.next() && this.problems.length < CONTENT_PROBLEMS_MAX) {
      const problem = this.#change(tree);
      if (problem === null) continue;
      const { page } = tree;
      const at = page === 0 ? "" : `page ${page} at byte ${page * this.#pages.pageBytes}: `;
      this.problems.push(`${at}${problem}`);
    }
  }

  /** What is wrong with the change that the cursor is at; null when nothing is. */
  #change(tree: TreeCursor): string | null {
    this.changes += 1;
    const id = tree.isBucket ? null : readRevisionKey(tree.key);
    if (id === null) return "a key of the bucket `key` is no revision";
    const { main, sub } = id;
    const last = this.#last;
    this.#last = id;
    this.revision = main;
    if (main === last.main && sub === last.sub) return `revision ${main}.${sub} is there twice`;
    const lacksMain = main - 1 > Math.max(last.main, this.#compacted);
    const lacksSub = main > this.#compacted && sub !== (main === last.main ? last.sub + 1 : 0);
    if (lacksMain || lacksSub) return `changes are missing before revision ${main}.${sub}`;
    const { bytes, start, end } = tree.value;
    // `--bump-revision` writes a change with an empty value.
    if (start === end) return null;
    // A sharded cluster marks a revision without an event by a tombstone of the empty key.
    if (id.isTombstone && end - start === 2 && bytes[start + 1] === 0) return null;
    try {
      const { key, modRevision } = decodeKeyValue(bytes, start, end);
      if (key.length === 0) return `revision ${main}.${sub} has no user key`;
      if (id.isTombstone || modRevision === main) return null;
      return `revision ${main}.${sub} has the value of revision ${modRevision}`;
    } catch (error) {
      if (!(error instanceof ProtoError)) throw error;
      return `revision ${main}.${sub} is no KeyValue: ${error.message}`;
    }
  }
}
