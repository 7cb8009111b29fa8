// Load this module with `import()`: it brings the storage engine.

import { fromByteString } from "../../../base/go/go-text.ts";
import { Exit, ToolError } from "../../common/exit.ts";
import { worldWithKeys } from "../../utl/keys.ts";
import { SnapshotFile } from "../../utl/snapshot-reader.ts";
import type { Invocation } from "../io.ts";
import { asUtl } from "../maintenance/offline.ts";
import { isFile } from "./flags.ts";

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
