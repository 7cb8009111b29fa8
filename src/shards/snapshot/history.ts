// Merges the stored changes of all groups into the one history that etcd would have.

import { Heap } from "../../base/heap.ts";
import { newSpan } from "../../base/span.ts";
import { compareBytes } from "../../base/text.ts";
import type * as pb from "../../proto/gen/shardpb.ts";
import { readKeyOf } from "../../state/mvcc/key-value.ts";
import type { Flow } from "../api/flows.ts";
import { SUBS_PER_RANK } from "../protocol/group-keys.ts";

/** The pages of all groups together. The only other memory is one large value at a time. */
const PAGES_BYTES = 4 * 1024 * 1024;
/** A page is read and sent without a pause. */
const PAGE_BYTES_MAX = 256 * 1024;

/** Which history to read, and how to ask a group for a page of it. */
export interface HistorySource extends Pick<pb.History, "compactRevision" | "last"> {
  readonly groups: readonly number[];
  /** Leaves out the changes before this revision. */
  readonly first?: number;
  /**
   * Returns an answer with the status DONE. It is called one page ahead, so a source may begin to
   * read before the flow runs.
   * @throws Failure
   */
  readonly fetch: (group: number, request: pb.History) => Flow<pb.Answer>;
}

/** The unread changes of one group. */
interface Part {
  readonly group: number;
  /** The last page; its changes from `at` on are unread. */
  page: Pick<pb.Answer, "changes" | "more" | "revision" | "sub">;
  at: number;
  /** The page after it, if there is one. */
  next: Flow<pb.Answer> | null;
}

/**
 * A k-way merge. The flow for a page runs only when the merge has reached the revision at which
 * that page begins, so large values do not pile up.
 *
 * Invariant: the result depends only on `compactRevision` and `last`, not on replicas or pages.
 */
export class MergedHistory {
  readonly #source: HistorySource;
  readonly #parts = new Heap<Part>((a, b) => this.#compare(a, b));
  #previous = { revision: 0, sub: 0 };

  constructor(source: HistorySource) {
    this.#source = source;
    const page = { changes: [], more: true, revision: source.first ?? 0, sub: 0 };
    for (const group of source.groups)
      this.#parts.push({ group, page, at: 0, next: this.#after(group, page) });
  }

  /** The next change, with etcd's sub-revision; null at the end. @throws Failure */
  *next(): Flow<pb.StoredChange | null> {
    for (let part = this.#parts.pop(); part !== undefined; part = this.#parts.pop()) {
      const change = part.page.changes[part.at];
      if (change === undefined) {
        part.page = yield* part.next!;
        part.next = this.#after(part.group, part.page);
        part.at = 0;
      } else part.at += 1;
      if (part.at === part.page.changes.length) {
        const { more, revision, sub } = part.page;
        part.page = { changes: [], more, revision, sub };
        part.at = 0;
      }
      if (part.page.more || part.page.changes.length > 0) this.#parts.push(part);
      if (change !== undefined) return this.#numbered(change);
    }
    return null;
  }

  #after(group: number, { more, revision: first, sub: firstSub }: Part["page"]): Part["next"] {
    const { groups, compactRevision, last } = this.#source;
    const bytesMax = pageBytesOf(groups.length);
    return more
      ? this.#source.fetch(group, { compactRevision, last, first, firstSub, bytesMax })
      : null;
  }

  #numbered(change: pb.StoredChange): pb.StoredChange {
    const { revision } = change;
    const dense = revision === this.#previous.revision ? this.#previous.sub + 1 : 0;
    const isWhole = revision >= this.#source.compactRevision;
    this.#previous = { revision, sub: isWhole ? dense : Math.max(dense, likelySub(change)) };
    return { ...change, sub: this.#previous.sub };
  }

  /** Within a revision: groups without a page first, then by operation, then by key. */
  #compare(a: Part, b: Part): number {
    const x = a.page.changes[a.at];
    const y = b.page.changes[b.at];
    const order = (x ?? a.page).revision - (y ?? b.page).revision;
    if (order !== 0) return order;
    if (x === undefined || y === undefined)
      return Number(y === undefined) - Number(x === undefined);
    const place = x.revision < this.#source.compactRevision ? likelySub : rankOf;
    return place(x) - place(y) || compareBytes(keyOf(x.value), keyOf(y.value));
  }
}

/** The size of a page in a merge of so many groups. */
export function pageBytesOf(groups: number): number {
  return Math.min(PAGE_BYTES_MAX, Math.floor(PAGES_BYTES / groups));
}

/** The key of a stored change, as a view. */
export function keyOf(value: Uint8Array): Uint8Array {
  const key = newSpan();
  readKeyOf(newSpan(value), key);
  return key.bytes.subarray(key.start, key.end);
}

function rankOf({ sub }: pb.StoredChange): number {
  return Math.floor(sub / SUBS_PER_RANK);
}

/**
 * etcd's sub-revision of a put whose revision is partly compacted. It is exact if each earlier
 * operation of the transaction changed one key. Only hashes depend on it.
 */
function likelySub(change: pb.StoredChange): number {
  return rankOf(change) + (change.sub % SUBS_PER_RANK);
}
