// Load this module with `import()`: it brings the storage engine.

import { statSync } from "node:fs";
import { fromByteString } from "../../../base/go/go-text.ts";
import { Exit, ToolError } from "../../common/exit.ts";
import { worldWithKeys } from "../../utl/keys.ts";
import { SnapshotFile } from "../../utl/snapshot-reader.ts";
import type { Invocation } from "../io.ts";
import { asUtl } from "../maintenance/offline.ts";

/** Whether `path`, a byte string, is a regular file. Null if it cannot be examined. */
export function isFile(path: string): boolean | null {
  try {
    return statSync(fromByteString(path)).isFile();
  } catch {
    return null;
  }
}

/**
 * Opens and verifies the file at `path`, a byte string. The command must have `KEY_FLAGS`.
 * @throws ToolError
 */
export function openSnapshotFile(invocation: Invocation, path: string): Promise<SnapshotFile> {
  if (path === "" || isFile(path) === false) {
    const remedy = "Name a file of snapshot save, or member/snap/db in a data directory.";
    throw new ToolError(Exit.badArgs, `"${path}" is not a regular file. ${remedy}`);
  }
  return asUtl(invocation, async (utl) =>
    SnapshotFile.open(await worldWithKeys(utl), fromByteString(path)),
  );
}
