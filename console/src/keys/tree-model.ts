/**
 * The key tree, loaded by Range calls alone. A level is listed with a skip scan: after a batch that
 * ends inside a folder, the next batch starts behind that folder. The counts of the two responses
 * give the folder's size, so its keys are never fetched.
 */
import { type ByteString, intersect, type KeyRange, prefixRange } from "../lib/bytes.ts";

/** Reads up to `limit` keys. A `revision` of 0 is the newest. */
export type ReadKeys = (
  keys: KeyRange,
  options: { limit: number; revision: number },
) => Promise<{ kvs: readonly { key: ByteString }[]; count: number; revision: number }>;

/** A key, or a folder, whose path ends with a slash. */
export interface Child {
  readonly path: ByteString;
  readonly isFolder: boolean;
  /** The number of keys. */
  count: number;
}

/** Consecutive children of one level. */
interface Page {
  readonly from: ByteString;
  readonly children: readonly Child[];
  /** The first key after the page; null at the end of the level. */
  readonly next: ByteString | null;
  readonly revision: number;
}

export interface Row {
  /** The level's prefix, and the start of the page that has or will have this row. */
  readonly prefix: ByteString;
  readonly from: ByteString;
  readonly depth: number;
  /** Null for a page that is not loaded yet. */
  readonly child: Child | null;
}

/** About 50 KB of JSON. */
const PAGE_CHILDREN = 500;
/** Each large folder takes a call, so this bounds the time until a page appears. */
const PAGE_CALLS_MAX = 20;
/** The batch size among large folders, where all keys but the first are wasted. */
const SMALL_BATCH = 20;

export class KeyTree {
  readonly root: ByteString;
  readonly open = new Set<ByteString>();
  readonly #read: ReadKeys;
  readonly #allowed: readonly KeyRange[];
  /** The loaded pages of each prefix, in key order. */
  readonly #levels = new Map<ByteString, Page[]>();

  constructor(root: ByteString, allowed: readonly KeyRange[], read: ReadKeys) {
    this.root = root;
    this.#allowed = allowed;
    this.#read = read;
  }

  /** All rows of open folders, from top to bottom. */
  rows(prefix = this.root, depth = 0, rows: Row[] = []): Row[] {
    let expected: ByteString | null = prefix;
    for (const { from, children, next } of this.#levels.get(prefix) ?? []) {
      if (expected !== null && expected < from)
        rows.push({ prefix, from: expected, depth, child: null });
      for (const child of children) {
        rows.push({ prefix, from, depth, child });
        if (child.isFolder && this.open.has(child.path)) this.rows(child.path, depth + 1, rows);
      }
      expected = next;
    }
    if (expected !== null) rows.push({ prefix, from: expected, depth, child: null });
    return rows;
  }

  /**
   * Loads one page that the `visible` rows need, because it is missing or older than `revision`.
   * Returns false if there is none. Calls must not overlap.
   */
  async step(visible: readonly Row[], revision: number): Promise<boolean> {
    const isStale = ({ prefix, from }: Pick<Row, "prefix" | "from">): boolean =>
      (this.#levels.get(prefix)?.find((page) => page.from === from)?.revision ?? -1) < revision;
    // An open folder without rows, or the root, may have gained keys.
    const folders = visible.flatMap(({ child }) =>
      child?.isFolder && this.open.has(child.path) ? [child.path] : [],
    );
    const empty = [this.root, ...folders]
      .filter((prefix) => !this.#levels.get(prefix)?.[0]?.children.length)
      .map((prefix) => ({ prefix, from: prefix }));
    const due = visible.find(({ child }) => child === null) ?? [...visible, ...empty].find(isStale);
    if (due !== undefined) await this.#load(due.prefix, due.from);
    return due !== undefined;
  }

  async #load(prefix: ByteString, from: ByteString): Promise<void> {
    const pages = this.#levels.get(prefix) ?? [];
    const before = pages.filter((page) => page.from < from);
    const after = pages.filter((page) => page.from > from);
    const page = await this.#scan(prefix, from, after[0]?.from ?? null);
    if (page.children.length > 0 || (before.length === 0 && after.length === 0)) {
      this.#levels.set(prefix, [...before, page, ...after]);
      const [first, second] = page.children;
      if (pages.length === 0 && first?.isFolder && second === undefined) this.open.add(first.path);
      return;
    }
    // A page without rows would never be reloaded, so its predecessor takes over its range.
    this.#levels.set(prefix, before);
    await this.#load(prefix, before.at(-1)?.from ?? prefix);
  }

  async #scan(prefix: ByteString, from: ByteString, until: ByteString | null): Promise<Page> {
    const children: Child[] = [];
    // A page that is reloaded may grow, so that one new key does not split it.
    const scale = until === null ? 1 : 2;
    let revision = 0;
    let calls = 0;
    let limit = PAGE_CHILDREN + 1;
    const whole = { start: from, end: until ?? prefixRange(prefix).end };
    for (const { start, end } of intersect(whole, this.#allowed)) {
      let cursor = start;
      /** The keys after the previous batch. */
      let unread = 0;
      do {
        const batch = await this.#read({ start: cursor, end }, { limit, revision });
        revision = batch.revision;
        calls = calls + 1;
        if (unread > 0) children.at(-1)!.count += unread - batch.count;
        const known = children.length;
        for (const { key } of batch.kvs) {
          const slash = key.indexOf("/", prefix.length);
          const path = slash < 0 ? key : key.slice(0, slash + 1);
          const last = children.at(-1);
          if (last?.path === path) last.count++;
          else if (
            last &&
            (children.length >= scale * PAGE_CHILDREN || calls > scale * PAGE_CALLS_MAX)
          ) {
            return { from, children, next: path, revision };
          } else children.push({ path, isFolder: slash >= 0, count: 1 });
        }
        unread = batch.count - batch.kvs.length;
        if (unread === 0) break;
        const last = children.at(-1)!;
        cursor = last.isFolder ? prefixRange(last.path).end : `${last.path}\0`;
        limit = children.length - known <= 1 ? SMALL_BATCH : PAGE_CHILDREN + 1;
      } while (end === "" || cursor < end);
      if (unread > 0) children.at(-1)!.count += unread;
    }
    // A level without readable keys stays empty at every revision.
    return { from, children, next: until, revision: revision || Infinity };
  }
}
