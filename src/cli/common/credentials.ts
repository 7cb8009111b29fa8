// Decodes names and passwords. With replacement, different passwords would become the same one.
// The errors never quote their input, which may contain a password.

import { readPasswordFile } from "../../base/node/text-file.ts";
import { exactText } from "../../base/text.ts";
import { Exit, ToolError } from "../../base/terminal/exit.ts";

function decoded(bytes: string, what: string, reset: string): string {
  const text = exactText(bytes);
  if (text !== null) return text;
  throw new ToolError(
    Exit.error,
    `${what} is not valid UTF-8. Set the terminal to UTF-8, or convert the input with iconv. ` +
      `If it was accepted before, it was stored with U+FFFD for the invalid bytes. ${reset}`,
  );
}

/** The name of a user or a role, from a byte string. @throws ToolError unless it is UTF-8. */
export function nameText(bytes: string): string {
  const reset =
    "As root, copy that name from 'skeinctl user list' or 'skeinctl role list', delete it, " +
    "and add a new one.";
  return decoded(bytes, "the name", reset);
}

/** A password, from a byte string. @throws ToolError unless it is UTF-8. */
export function passwordText(bytes: string): string {
  const reset =
    "Log in as root, or with those characters, and reset it with 'skeinctl user passwd NAME'.";
  return decoded(bytes, "the password", reset);
}

/** The password in `file`, which the flag `name` has given. @throws ToolError */
export function readPassword(file: string, name = "--password-file"): string {
  return readFlagFile(file, name, readPasswordFile);
}

/** What `read` finds in `file`, which the flag `name` has given. @throws ToolError */
export function readFlagFile(file: string, name: string, read: (path: string) => string): string {
  try {
    return read(file);
  } catch (error) {
    throw new ToolError(Exit.error, `cannot read ${name}: ${(error as Error).message}`);
  }
}
