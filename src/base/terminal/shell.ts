import { maskControls } from "./escape.ts";

/** One word for a POSIX shell. A name from a cluster or a file must not be able to run anything. */
export function quoted(word: string): string {
  if (/^[\w@%+=:,./-]+$/.test(word)) return word;
  return `'${maskControls(word).replaceAll("'", "'\\''")}'`;
}
