// Reads all keys under a prefix in pages. It uses only Range, which every etcd version has.
import { EtcdError, type KeyValue, type Kv } from "../../../client/index.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import { goQuote, hexEscaped } from "../../../base/go/go-text.ts";

/** A tool has memory to spare, and etcd counts all remaining keys for each page. */
export const PAGE_BYTES = 4 * 2 ** 20;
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
  try {
    yield* kv.scan(prefix, { prefix: true, revision, keysOnly, pageBytes: PAGE_BYTES, timeoutMs });
  } catch (error) {
    if (!(error instanceof EtcdError && error.code === "Compacted")) throw error;
    const remedy = "Run the command again, or choose a longer prefix";
    throw new ToolError(Exit.error, `revision ${revision} was compacted meanwhile. ${remedy}.`);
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
