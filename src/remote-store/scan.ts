// Reads and compares any number of keys with bounded memory.
import { isErrorNamed } from "../wire/grpc/error-names.ts";

/** The size that a page should have. The number of keys per page adapts to it. */
const PAGE_BYTES = 4 * 2 ** 20;
/** The first page is small, because the size of the values is not known yet. */
const PAGE_KEYS_FIRST = 16;
/** etcd counts all remaining keys for each page, so smaller pages make a long scan slow. */
const PAGE_KEYS_MAX = 10_000;
/** A page has at most this many times the keys of the one before. */
const GROWTH_MAX = 4;

type Sized = Readonly<Record<"key" | "value", { readonly length: number }>>;

/**
 * Yields the keys of all pages, and holds one page at a time. `read` returns up to `limit` keys
 * that follow `last`. A page that is refused as too large is requested again with fewer keys.
 * This is for the console, which cannot use the client and its `kv.scan`.
 */
export async function* scanPages<T extends Sized>(
  read: (last: T | undefined, limit: number) => Promise<{ kvs: readonly T[]; more: boolean }>,
): AsyncGenerator<T, undefined> {
  let last: T | undefined;
  let limit = PAGE_KEYS_FIRST;
  for (;;) {
    const page = await read(last, limit).catch((error: Error) => {
      if (limit > 1 && isErrorNamed(error, "MessageTooLarge")) return null;
      throw error;
    });
    if (page === null) {
      limit = Math.min(Math.ceil(limit / GROWTH_MAX), PAGE_KEYS_FIRST);
      continue;
    }
    yield* page.kvs;
    if (!page.more) return;
    last = page.kvs.at(-1);
    const bytes = page.kvs.reduce((sum, { key, value }) => sum + key.length + value.length, 0);
    const fitting = Math.ceil((page.kvs.length * PAGE_BYTES) / bytes);
    limit = Math.min(fitting, limit * GROWTH_MAX, PAGE_KEYS_MAX);
  }
}

/** Pairs the equal items of two sorted sequences. A side that lacks the item is undefined. */
export async function* join<T>(
  left: Iterable<T> | AsyncIterable<T>,
  right: AsyncIterable<T>,
  compare: (left: T, right: T) => number,
): AsyncGenerator<readonly [T | undefined, T | undefined]> {
  const rest = right[Symbol.asyncIterator]();
  let next = await rest.next();
  for await (const item of left) {
    for (; !next.done && compare(item, next.value) > 0; next = await rest.next()) {
      yield [undefined, next.value];
    }
    if (next.done || compare(item, next.value) < 0) yield [item, undefined];
    else {
      yield [item, next.value];
      next = await rest.next();
    }
  }
  for (; !next.done; next = await rest.next()) yield [undefined, next.value];
}

/** The first of `items`. It reads no more than that. */
export async function firstOf<T>(items: Iterable<T> | AsyncIterable<T>): Promise<T | undefined> {
  for await (const item of items) return item;
  return undefined;
}

/** The order of keys that are byte strings. */
export function byKey(a: { readonly key: string }, b: { readonly key: string }): number {
  return a.key < b.key ? -1 : Number(a.key > b.key);
}
