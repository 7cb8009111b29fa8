// The one place where a command opens a snapshot or a database that it only reads.

import type { FileId } from "../../platform/disk.ts";
import { Exit, ToolError } from "../../base/terminal/exit.ts";
import { DAMAGE_REMEDY } from "../failure.ts";
import { openLocked } from "../open-database.ts";
import type { World } from "../world.ts";
import { formatOf, SIGNATURE_BYTES } from "./formats.ts";

/** Which file to open, and how. */
export interface SourceRequest {
  readonly path: string;
  /** Takes the file's lock, and waits this long for it, in ms; 0: for ever. Absent: no lock. */
  readonly lockTimeoutMs?: number;
  /** The directory for an unpacked copy, if not TMPDIR. */
  readonly tempDir?: string;
  /** An archive that is cut short is no error. */
  readonly allowsDamage?: boolean;
}

/** A snapshot or a database, open for reading. */
export interface Source extends Disposable {
  /** The file itself, or the private copy of an archive's content. */
  readonly file: FileId;
  /** True if it is the content of an archive that was cut short. */
  readonly isCut: boolean;
}

/**
 * Opens a file, and unpacks it if it is a gzip or zip archive, whatever its name.
 * @throws ToolError, EncryptionError, DiskError
 */
export async function openSource(world: World, request: SourceRequest): Promise<Source> {
  const { path, lockTimeoutMs, tempDir = "", allowsDamage = false } = request;
  const { disk } = world;
  using files = new DisposableStack();
  const original = files.adopt(
    lockTimeoutMs === undefined
      ? disk.openSync(path, {})
      : await openLocked(world, { path, timeoutMs: lockTimeoutMs }),
    (file) => disk.closeSync(file),
  );
  const opened = (file: FileId, isCut: boolean): Source => {
    const kept = files.move();
    return { file, isCut, [Symbol.dispose]: () => kept.dispose() };
  };
  const head = new Uint8Array(SIGNATURE_BYTES);
  disk.readSync(original, head, 0);
  const format = formatOf(head);
  if (format === undefined) return opened(original, false);
  if (format.name !== "gzip" && format.name !== "zip") {
    throw new ToolError(
      Exit.error,
      `${path} is packed with ${format.name}, and only gzip and zip are read. ` +
        `Unpack it with ${format.command}, and name the snapshot.`,
    );
  }
  const { PrivateFile } = await import("./private-file.ts");
  const { unpack } = await import("./unpack.ts");
  const target = files.use(new PrivateFile(world, tempDir));
  const outcome = await unpack({ world, path, archive: original, format, target, allowsDamage });
  const isCut = outcome === "cut";
  if (isCut && !allowsDamage) {
    const finding = `${path} is a ${format.name} archive that is cut short`;
    throw new ToolError(Exit.error, `${finding}. Copy or download it again. ${DAMAGE_REMEDY}`);
  }
  return opened(target.file, isCut);
}
