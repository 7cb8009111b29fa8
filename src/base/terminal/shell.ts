import { maskControls } from "./escape.ts";

/** A POSIX shell, or cmd.exe of Windows. */
export type Shell = "sh" | "cmd";

/** One word for a shell. A name from a cluster or a file must not be able to run anything. */
export function quoted(word: string, shell: Shell = "sh"): string {
  if (shell === "cmd") return quotedForCmd(word);
  if (/^[\w@%+=:,./-]+$/.test(word)) return word;
  return `'${maskControls(word).replaceAll("'", "'\\''")}'`;
}

/** A command for a shell, in which each word is quoted. */
export function commandLine(words: readonly string[], shell: Shell = "sh"): string {
  return words.map((word) => quoted(word, shell)).join(" ");
}

function quotedForCmd(word: string): string {
  if (/^[\w@+=:,./\\-]+$/.test(word)) return word;
  const escaped = maskControls(word)
    // A program takes a backslash before a quote for an escape.
    .replaceAll(/\\+(?=["%]|$)/g, "$&$&")
    .replaceAll('"', '""')
    // cmd.exe expands variables inside quotes, and a caret escapes only outside them.
    .replaceAll("%", '"^%"');
  return `"${escaped}"`;
}
