// Recognizes the format of a file, and checks all of it before anything is imported.

import { byteText } from "../base/text.ts";
import type { ByteString } from "../remote-store/store.ts";
import { readDocument } from "./documents.ts";
import { type Entry, KeyFileError, quoted } from "./fields.ts";
import { readLines, SIGNATURE } from "./lines.ts";

const READ_BYTES = 64 * 1024;
/** The signature is within this many bytes, even after a BOM and blank lines. */
const SIGNATURE_BYTES = 256;
/** Its BOM, or an opening brace of two bytes. */
const UTF_16 = /^(\xff\xfe|\xfe\xff|\{\0|\0\{)/;
/** A document is parsed as one string, and V8 has none above 512 MiB. */
const DOCUMENT_BYTES_MAX = 500 * 2 ** 20;

/** Reads up to `length` bytes of a file, and none at its end. */
export type ReadAt = (offset: number, length: number) => Promise<Uint8Array>;

/** A file that is complete, and has no key twice. */
export interface KeyFile {
  /** The prefix that was exported; null if the format does not record it. */
  readonly prefix: ByteString | null;
  /** The longest prefix of all keys. */
  readonly commonPrefix: ByteString;
  readonly count: number;
  /** Reads the keys again. */
  entries(): Iterable<Entry> | AsyncIterable<Entry>;
}

/** The decoder drops a BOM. */
async function* textOf(read: ReadAt, bytesMax = Infinity): AsyncGenerator<string> {
  const decoder = new TextDecoder("utf-8", { fatal: true });
  const decode = (bytes: Uint8Array): string => {
    try {
      return decoder.decode(bytes, { stream: bytes.length > 0 });
    } catch {
      if (bytes.length === 0) throw new KeyFileError("the file is truncated. Export it again");
      throw new KeyFileError("the file is not UTF-8. Save it as UTF-8");
    }
  };
  for (let offset = 0; offset <= bytesMax;) {
    const bytes = await read(offset, READ_BYTES);
    yield decode(bytes);
    if (bytes.length === 0) return;
    offset += bytes.length;
  }
  throw new KeyFileError("the file is too large for its format. Make it with skeinctl export");
}

async function refuseDuplicates(entries: ReturnType<KeyFile["entries"]>): Promise<void> {
  const seen = new Set<ByteString>();
  for await (const { key } of entries) {
    if (seen.has(key)) throw new KeyFileError(`the key ${quoted(key)} appears twice. Remove one`);
    seen.add(key);
  }
}

/** Checks a whole file, in any of the formats. @throws KeyFileError, and the errors of `read`. */
export async function openKeyFile(read: ReadAt): Promise<KeyFile> {
  let prefix: ByteString | null = null;
  let entries: KeyFile["entries"] = () => readLines(textOf(read), (found) => (prefix = found));
  const start = byteText(await read(0, SIGNATURE_BYTES));
  if (UTF_16.test(start)) throw new KeyFileError("the file is UTF-16, not UTF-8. Save it as UTF-8");
  if (!SIGNATURE.test(start)) {
    let text = "";
    for await (const piece of textOf(read, DOCUMENT_BYTES_MAX)) text += piece;
    const document = readDocument(text);
    prefix = document.prefix;
    entries = () => document.entries;
  }
  let count = 0;
  let commonPrefix = "";
  let previous = "";
  let isAscending = true;
  for await (const { key } of entries()) {
    if (key === "") throw new KeyFileError("the file has an empty key. Remove it");
    if (count++ === 0) commonPrefix = key;
    while (!key.startsWith(commonPrefix)) commonPrefix = commonPrefix.slice(0, -1);
    isAscending &&= key > previous;
    previous = key;
  }
  // Ascending keys are distinct, so only other files need memory for all their keys.
  if (!isAscending) await refuseDuplicates(entries());
  return { prefix, commonPrefix, count, entries };
}
