// Reads a range in pages that cost etcd little.
//
// For each page, etcd counts all keys up to the end of the requested range, and writes wait
// meanwhile. So a request does not reach to the end of the range, but only to the end of a prefix
// of its first key. That prefix gets longer while it has many keys, and shorter while it has few.
//
// etcd also builds each page in memory, and a request cannot limit its bytes. So pages start small
// again after each long top directory, because the next one may have much larger values.

import { isErrorNamed } from "../../wire/grpc/error-names.ts";
import type { ByteString, KeyRange } from "../../remote-store/store.ts";
import { bytesOf, directoriesOf, endOfPrefix, type Source, type Version } from "./source.ts";

/** The size that a page should have. */
const PAGE_BYTES = 2 * 2 ** 20;
/** With the largest values that etcd takes by default, such a page has 24 MiB. */
const PAGE_KEYS_FIRST = 16;
/** Half of the page that Kubernetes itself asks for. */
const PAGE_KEYS_MAX = 250;
/** The factor by which pages grow, and by which they shrink after a refusal. */
const PAGE_FACTOR = 4;
/** etcd counts this many keys in about a millisecond. */
const COUNTED_KEYS_MAX = 10_000;
/** Leaving a prefix takes up to one request for each of its bytes. */
const PREFIX_BYTES_MAX = 128;
/** The levels of a top directory, such as `/registry/secrets/`. */
const TOP_LEVELS = 2;

/** Yields the keys at `revision` in ascending order. No page is empty, or has over `keysMax`. */
export async function* pagesOf(
  source: Pick<Source, "range">,
  keys: KeyRange,
  revision: number,
  keysMax = PAGE_KEYS_MAX,
): AsyncGenerator<readonly Version[], undefined> {
  let { start } = keys;
  let limit = PAGE_KEYS_FIRST;
  let prefixBytes = 0;
  let keysInPrefix = 0;
  let directoryEnd = "";
  for (;;) {
    const prefixEnd = endOfPrefix(start.slice(0, prefixBytes));
    const end = [keys.end, prefixEnd, directoryEnd].filter(Boolean).sort()[0] ?? "";
    const page = await source.range({ start, end }, revision, limit).catch((error: Error) => {
      if (limit > 1 && isErrorNamed(error, "MessageTooLarge")) return null;
      throw error;
    });
    if (page === null) {
      limit = Math.min(Math.ceil(limit / PAGE_FACTOR), PAGE_KEYS_FIRST);
      continue;
    }
    const { versions, count } = page;
    if (versions.length > 0) {
      yield versions;
      keysInPrefix += versions.length;
      const fitting = Math.ceil((versions.length * PAGE_BYTES) / bytesOf(versions));
      limit = Math.min(fitting, limit * PAGE_FACTOR, keysMax);
    }
    if (count > versions.length) {
      const last = versions.at(-1)!.key;
      const shared = sharedPrefix(versions[0]!.key, last);
      start = `${last}\0`;
      // Otherwise pages would never grow among many small directories.
      if (versions.length > PAGE_KEYS_FIRST) {
        directoryEnd = endOfPrefix(directoriesOf(shared, TOP_LEVELS).at(-1) ?? "");
      }
      if (count > COUNTED_KEYS_MAX) {
        prefixBytes = Math.min(Math.max(shared.length, prefixBytes + 1), PREFIX_BYTES_MAX);
      }
      continue;
    }
    if (end === keys.end) return;
    start = end;
    if (end === directoryEnd) {
      limit = PAGE_KEYS_FIRST;
      directoryEnd = "";
    }
    if (end === prefixEnd) {
      prefixBytes = keysInPrefix < keysMax ? end.length - 1 : end.length;
      keysInPrefix = 0;
    }
  }
}

function sharedPrefix(a: ByteString, b: ByteString): ByteString {
  let length = 0;
  while (length < a.length && a[length] === b[length]) length++;
  return a.slice(0, length);
}
