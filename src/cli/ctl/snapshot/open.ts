// Load this module with `import()`: it brings the storage engine.

import { fromByteString, toByteString } from "../../../base/text.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import { worldWithKeys } from "../../utl/keys.ts";
import { type ReadOptions, SnapshotFile } from "../../../offline/snapshot-reader.ts";
import type { Invocation } from "../io.ts";
import { asUtl } from "../maintenance/offline.ts";
import { ALLOW_DAMAGED_FLAG, isFile } from "./flags.ts";

async function readOptionsOf({ flags }: Invocation): Promise<ReadOptions> {
  const tempDir = flags.changed("temp-dir") ? fromByteString(flags.text("temp-dir")) : "";
  if (!flags.flag(ALLOW_DAMAGED_FLAG.name)) return { tempDir };
  const { damagedObjectTest } = await import("./damaged-value.ts");
  return { tempDir, allowsDamage: true, isDamagedValue: damagedObjectTest() };
}

/**
 * Opens and verifies the file at `path`, a byte string. The command must have `KEY_FLAGS` and
 * `ALLOW_DAMAGED_FLAG`. After a damaged file, the command cannot end with success.
 * @throws ToolError
 */
export async function openSnapshotFile(
  invocation: Invocation,
  path: string,
): Promise<SnapshotFile> {
  const { io } = invocation;
  if (path === "" || isFile(path) === false) {
    const remedy = "Name a file of snapshot save, or member/snap/db in a data directory.";
    throw new ToolError(Exit.badArgs, `"${path}" is not a regular file. ${remedy}`);
  }
  const options = await readOptionsOf(invocation);
  const file = await asUtl(invocation, async (utl) =>
    SnapshotFile.open(await worldWithKeys(utl), fromByteString(path), options),
  );
  if (file.damage === null) return file;
  io.err(
    `Warning: ${path} is damaged: ${toByteString(file.damage.replace(/\.$/, ""))}.\n` +
      `${file.changeCount} of its changes look intact, up to revision ${file.revision}. ` +
      "Not every changed byte inside a value can be detected.\n",
  );
  io.onDamagedFile!(`${path} is damaged, so keys may be missing, outdated or wrongly present.`);
  return file;
}
