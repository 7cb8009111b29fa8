// Moves the keys of a file to another prefix.

import type { ByteString } from "../remote-store/store.ts";
import { KeyFileError, quoted } from "./fields.ts";
import type { KeyFile } from "./open.ts";

/** A prefix that ends with a letter or a digit, and not with a separator such as `/` or `:`. */
const OPEN_ENDED = /[a-z\d\x80-\xff]$/i;

/** The deepest folder that has all keys of the file; empty if there is none. */
export function commonFolder({ commonPrefix }: KeyFile): ByteString {
  return commonPrefix.slice(0, commonPrefix.lastIndexOf("/") + 1);
}

function recordedPrefix(file: KeyFile): ByteString {
  const folder = commonFolder(file);
  if (file.prefix !== null || folder === "") return file.prefix ?? "";
  throw new KeyFileError(
    `the file does not say which prefix to replace. All its keys are in ${quoted(folder)}: ` +
      "name the part to replace with --from-prefix",
  );
}

/**
 * The file with its prefix `from` replaced by `to`. A null `from` is the prefix that was exported.
 * The rest of each key stays as it is, byte for byte.
 * @throws KeyFileError if that would drop or double a separator, as from `f/` to `copy`.
 */
export function renamed(file: KeyFile, from: ByteString | null, to: ByteString): KeyFile {
  if (file.count === 0) return file;
  const oldPrefix = from ?? recordedPrefix(file);
  if (!file.commonPrefix.startsWith(oldPrefix)) {
    throw new KeyFileError(`not all keys begin with the old prefix ${quoted(oldPrefix)}`);
  }
  const rename = (key: ByteString): ByteString => to + key.slice(oldPrefix.length);
  const doublesSlash = oldPrefix === "" && to.endsWith("/") && file.commonPrefix.startsWith("/");
  if (doublesSlash || OPEN_ENDED.test(oldPrefix) !== OPEN_ENDED.test(to)) {
    const example = `${file.commonPrefix}...`;
    throw new KeyFileError(
      `replacing ${quoted(oldPrefix)} with ${quoted(to)} would turn ${quoted(example)} into ` +
        `${quoted(rename(example))}. End both the old prefix (--from-prefix) and the new one ` +
        "with a separator, or neither",
    );
  }
  return {
    prefix: to,
    commonPrefix: rename(file.commonPrefix),
    count: file.count,
    async *entries() {
      for await (const entry of file.entries()) yield { ...entry, key: rename(entry.key) };
    },
  };
}
