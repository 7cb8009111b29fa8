import { statSync } from "node:fs";
import { byteBuffer } from "../../../base/text.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import type { FlagSet, FlagSpec } from "../../common/flags.ts";
import { KEY_FLAGS } from "../../common/key-flags.ts";

const SNAPSHOT_FLAG: FlagSpec = {
  name: "snapshot",
  type: "string",
  fallback: "",
  usage: "read this snapshot or database file instead of a cluster",
};

/** The flag `--allow-damaged`, of every command that calls `openSnapshotFile`. */
export const ALLOW_DAMAGED_FLAG: FlagSpec = {
  name: "allow-damaged",
  type: "bool",
  fallback: "false",
  usage: "read what is intact in a damaged snapshot file",
};

/** The flags of a command that can read a file. Its session then reads the file. */
export const SNAPSHOT_FLAGS: readonly FlagSpec[] = [
  SNAPSHOT_FLAG,
  ALLOW_DAMAGED_FLAG,
  ...KEY_FLAGS,
];

/** The root command's copy of the flag, which lets it stand before the name of a command. */
export const LEADING_SNAPSHOT_FLAG: FlagSpec = { ...SNAPSHOT_FLAG };

/** Whether `path`, a byte string, is a regular file. Null if it cannot be examined. */
export function isFile(path: string): boolean | null {
  try {
    return statSync(byteBuffer(path)).isFile();
  } catch {
    return null;
  }
}

/** A command that ignored `--snapshot` would act on the cluster instead. @throws ToolError */
export function checkSnapshotFlag(flags: FlagSet): void {
  const hasFile =
    flags.changed("snapshot") || (flags.changed("from") && isFile(flags.text("from")));
  if (flags.changed(ALLOW_DAMAGED_FLAG.name) && !hasFile) {
    throw new ToolError(Exit.badArgs, "--allow-damaged needs --snapshot FILE, or undo --from FILE");
  }
  if (!flags.changed("snapshot") || flags.specs.includes(SNAPSHOT_FLAG)) return;
  throw new ToolError(
    Exit.badArgs,
    "a snapshot file is read-only: --snapshot works with get, tree, history, changes, diff, " +
      "doctor and console. To copy keys from the file into a cluster, " +
      "use undo --from FILE.",
  );
}
