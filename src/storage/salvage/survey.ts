// The one scan of a file that may be damaged. It finds every page that was once a part of a tree,
// whether or not a commit still leads to it.

import { newSpan } from "../../base/span.ts";
import { DiskError } from "../../platform/disk.ts";
import {
  branchChild,
  elementAt,
  META_PAGES,
  pageCount,
  PageFlag,
  pageFlags,
} from "../bolt/pages/format.ts";
import { KEY_BUCKET, readRevisionKey } from "../bolt/pages/revision-key.ts";
import type { OnProgress } from "../restore/snapshot-file.ts";
import { DamagedPages, type OpenFile } from "./damaged-pages.ts";
import {
  byRevision,
  changesOf,
  type Leaf,
  looksDamaged,
  type Revision,
  type SalvagedChange,
} from "./leaves.ts";
import { branchKey, bucketsOf, type Root } from "./walk.ts";

/** An element of a branch: a page, and the first revision that it should have. */
export interface Link extends Revision {
  readonly child: number;
}

/** A branch or leaf of the `key` bucket. It holds no bytes, so that a survey stays small. */
export interface KeyPage {
  readonly id: number;
  /** The offset in the page: 0, unless the bucket is inline in a list of buckets. */
  readonly start: number;
  readonly first: Revision;
  readonly last: Revision;
  /** Null for a leaf. */
  readonly links: readonly Link[] | null;
  readonly checksum: number;
  /** See `DamagedPages.isRefuted`. */
  readonly isRefuted: boolean;
  /** See `looksDamaged`. */
  readonly looksDamaged: boolean;
}

export interface SurveyOptions {
  readonly onProgress: OnProgress;
  /** Returns true for bytes that only look like a page, as they are from a client's value. */
  readonly isImitation?: (page: Uint8Array) => boolean;
  /** Called once for each of `Survey.leaves`. */
  readonly onLeaf?: (changes: readonly SalvagedChange[]) => void;
}

/**
 * A page is *enclosed* if it lies in the overflow pages of a leaf that decodes. Either the leaf was
 * freed and partly overwritten, or a client has put the bytes of a page into a value.
 *
 * Invariant: the lists below have an enclosed page only if a page of these lists links to it.
 */
export class Survey {
  readonly pages: DamagedPages;
  /** Sorted by their first change. */
  readonly leaves: KeyPage[] = [];
  readonly branches: KeyPage[] = [];
  /** The pages of all other trees: lists of buckets, leases, users and so on. */
  readonly otherPages: number[] = [];
  readonly #path: string;
  readonly #keyPages = new Map<number, KeyPage>();

  /** Reads the whole file. @throws DiskError */
  constructor(source: OpenFile, { onProgress, isImitation, onLeaf }: SurveyOptions) {
    const pages = new DamagedPages(source);
    this.pages = pages;
    this.#path = source.path;
    const enclosed = new Set<number>();
    let enclosedEnd = 0;
    for (let id = META_PAGES; id < pages.endPage; id++) {
      onProgress(id, pages.endPage);
      const page = pages.readUnchecked(id);
      if (page === null || isImitation?.(page) === true) continue;
      const changes = this.#classify({ id, page, start: 0 });
      if (id < enclosedEnd) enclosed.add(id);
      else this.#admit(id, changes, onLeaf);
      const last = changes.at(-1)?.value;
      if (last === undefined) continue;
      enclosedEnd = Math.max(enclosedEnd, id + (last.byteOffset + last.length) / pages.pageBytes);
    }
    // The loop also visits the branches that it admits.
    for (const { links } of this.branches) {
      for (const link of links!) {
        const child = enclosed.has(link.child) ? this.follow(link) : undefined;
        if (child === undefined) continue;
        enclosed.delete(child.id);
        this.#admit(child.id, child.links === null ? this.changesIn(child) : [], onLeaf);
      }
    }
    this.leaves.sort((a, b) => byRevision(a.first, b.first));
  }

  /** `leaves` and those of a tree, which may be enclosed, sorted by their first change. */
  leavesWith(tree: ReadonlySet<KeyPage>): KeyPage[] {
    return [...tree, ...this.leaves.filter((leaf) => !tree.has(leaf))].sort((a, b) =>
      byRevision(a.first, b.first),
    );
  }

  /** The page of the `key` bucket at `id`, also an enclosed one. */
  keyPage(id: number): KeyPage | undefined {
    return this.#keyPages.get(id);
  }

  /** The page that a list of buckets names as the root of `key`; undefined if it is none. */
  rootPage(root: Root): KeyPage | undefined {
    const found = this.keyPage(typeof root === "number" ? root : root.id);
    return found?.start === (typeof root === "number" ? 0 : root.start) ? found : undefined;
  }

  /** The page that a link leads to, if that begins with the link's revision. */
  follow(link: Link): KeyPage | undefined {
    const page = this.rootPage(link.child);
    return page !== undefined && byRevision(page.first, link) === 0 ? page : undefined;
  }

  /** Reads a leaf again. @throws DiskError, also if the leaf has changed since the scan. */
  changesIn({ id, start }: KeyPage): SalvagedChange[] {
    const page = this.pages.readUnchecked(id);
    const changes = (page && changesOf({ id, page, start })) ?? [];
    if (changes.length === 0) throw new DiskError("EIO", this.#path, "read");
    return changes;
  }

  #admit(id: number, changes: readonly SalvagedChange[], onLeaf: SurveyOptions["onLeaf"]): void {
    const found = this.#keyPages.get(id);
    if (found?.start !== 0) this.otherPages.push(id);
    if (found === undefined) return;
    (found.links === null ? this.leaves : this.branches).push(found);
    if (found.links === null) onLeaf?.(changes);
  }

  /** Records the page if it belongs to the `key` bucket. Returns its changes. */
  #classify(whole: Leaf): SalvagedChange[] {
    const { id, page } = whole;
    const links = pageFlags(page, 0) === PageFlag.branch ? linksOf(page) : null;
    let leaf = whole;
    let changes = links === null ? changesOf(whole) : [];
    if (changes === null) {
      // A small `key` bucket is inline in the page that lists the buckets.
      const inner = new Map(bucketsOf(whole)).get(KEY_BUCKET);
      if (typeof inner !== "object") return [];
      leaf = inner;
      changes = changesOf(inner) ?? [];
    }
    const revisions: readonly Revision[] = links ?? changes;
    if (revisions.length === 0) return [];
    const checksum = this.pages.checksumOf(page);
    this.#keyPages.set(id, {
      id,
      start: leaf.start,
      first: revisionOf(revisions[0]!),
      last: revisionOf(revisions.at(-1)!),
      links,
      checksum,
      isRefuted: this.pages.isRefuted(id, checksum),
      looksDamaged: links === null && looksDamaged(leaf, changes.at(-1)!, this.pages.pageBytes),
    });
    return changes;
  }
}

function revisionOf({ main, sub }: Revision): Revision {
  return { main, sub };
}

/** Empty for a branch of another bucket. */
function linksOf(page: Uint8Array): Link[] {
  const links: Link[] = [];
  for (let index = 0; index < pageCount(page, 0); index++) {
    const id = readRevisionKey(newSpan(branchKey(page, index)));
    if (id === null) return [];
    links.push({ main: id.main, sub: id.sub, child: branchChild(page, elementAt(0, index)) });
  }
  return links;
}
