// Reads all keys under a prefix in pages. It uses only Range, which every etcd version has.
import { EtcdError, GrpcCode, type KeyValue, type Kv, prefixEnd } from "../../../client/index.ts";
import { Exit, ToolError } from "../../common/exit.ts";
import { goQuote, hexEscaped } from "../../../base/go/go-text.ts";

/** The size that a page should have. The number of keys per page adapts to it. */
const PAGE_BYTES = 4 * 2 ** 20;
/** The first page is small, because the size of the values is not known yet. */
const PAGE_KEYS_FIRST = 16;
/** etcd counts all remaining keys for each page, so smaller pages make a long scan slow. */
const PAGE_KEYS_MAX = 10_000;
/** A page has at most this many times the keys of the one before. */
const GROWTH_MAX = 4;
/** The response limit for clients that scan. A larger page is requested again with fewer keys. */
export const RESPONSE_BYTES_MAX = 32 * 2 ** 20;

/** The keys under a prefix at one revision. */
export interface KeySet {
  readonly kv: Kv;
  readonly prefix: Uint8Array;
  readonly revision: number;
  readonly count: number;
  /** For each request, in ms. */
  readonly timeoutMs: number;
}

/** Counts the keys, and replaces revision 0 with the current one. Rejects with EtcdError. */
export async function pinKeys(wanted: Omit<KeySet, "count">): Promise<KeySet> {
  const { kv, prefix, revision, timeoutMs } = wanted;
  const options = { prefix: true, countOnly: true, revision, timeoutMs };
  const { header, count } = await kv.range(prefix, options);
  return { ...wanted, count, revision: revision === 0 ? header.revision : revision };
}

/**
 * Yields the keys in ascending order, and holds one page at a time.
 * @throws ToolError if a compaction removes the revision meanwhile; EtcdError.
 */
export async function* scan(keys: KeySet, keysOnly = false): AsyncGenerator<KeyValue, undefined> {
  const { kv, prefix, revision, timeoutMs } = keys;
  const options = { rangeEnd: prefixEnd(prefix), revision, keysOnly, timeoutMs };
  let start = prefix.length === 0 ? Uint8Array.of(0) : prefix;
  let limit = PAGE_KEYS_FIRST;
  for (;;) {
    const page = await kv.range(start, { ...options, limit }).catch((error: unknown) => {
      if (!(error instanceof EtcdError)) throw error;
      if (error.code === "Compacted") {
        const remedy = "Run the command again, or choose a longer prefix";
        throw new ToolError(Exit.error, `revision ${revision} was compacted meanwhile. ${remedy}.`);
      }
      const isTooLarge =
        error.grpcCode === GrpcCode.resourceExhausted && error.message.includes("larger than max");
      if (isTooLarge && limit > 1) return null;
      throw error;
    });
    if (page === null) {
      limit = Math.min(Math.ceil(limit / GROWTH_MAX), PAGE_KEYS_FIRST);
      continue;
    }
    yield* page.kvs;
    if (!page.more) return;
    start = Buffer.concat([page.kvs.at(-1)!.key, Uint8Array.of(0)]);
    const bytes = page.kvs.reduce((sum, { key, value }) => sum + key.length + value.length, 0);
    const fitting = Math.ceil((page.kvs.length * PAGE_BYTES) / bytes);
    limit = Math.min(fitting, limit * GROWTH_MAX, PAGE_KEYS_MAX);
  }
}

/**
 * A byte string as one word that is safe on a terminal: unchanged if it is printable and has no
 * blank, otherwise quoted as in Go.
 */
export function word(bytes: string, isHex: boolean): string {
  if (isHex && bytes !== "") return hexEscaped(bytes);
  const quoted = goQuote(bytes);
  const isPlain = /^[^ "]/.test(bytes) && !bytes.includes(" ");
  // Quotes inside a word need no escape, which keeps JSON values readable.
  return isPlain && quoted === `"${bytes.replaceAll('"', '\\"')}"` ? bytes : quoted;
}
