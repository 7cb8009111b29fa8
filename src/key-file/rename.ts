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
 * A folder stays a folder: from `f/` or `f` to `copy` or `copy/`, `f/bin` becomes `copy/bin`.
 * @throws KeyFileError if the new names are not certain.
 */
export function renamed(file: KeyFile, from: ByteString | null, to: ByteString): KeyFile {
  if (file.count === 0) return file;
  let oldPrefix = from ?? recordedPrefix(file);
  if (!file.commonPrefix.startsWith(oldPrefix)) {
    throw new KeyFileError(`not all keys begin with the old prefix ${quoted(oldPrefix)}`);
  }
  if (!oldPrefix.endsWith("/") && file.commonPrefix[oldPrefix.length] === "/") oldPrefix += "/";
  const isOpenEnded = OPEN_ENDED.test(oldPrefix);
  if (isOpenEnded && to.endsWith("/")) {
    const cause = `the old prefix ${quoted(oldPrefix)} is not a folder, but ${quoted(to)} is`;
    throw new KeyFileError(`${cause}. End both with a slash, or neither`);
  }
  const lacksSeparator = !isOpenEnded && OPEN_ENDED.test(to);
  const prefix = lacksSeparator ? to + (oldPrefix.at(-1) ?? "/") : to;
  const rename = (key: ByteString): ByteString => prefix + key.slice(oldPrefix.length);
  return {
    prefix,
    commonPrefix: rename(file.commonPrefix),
    count: file.count,
    async *entries() {
      for await (const entry of file.entries()) yield { ...entry, key: rename(entry.key) };
    },
  };
}
