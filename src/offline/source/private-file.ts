import { randomUUID } from "node:crypto";
import { tmpdir } from "node:os";
import { humanBytes } from "../../base/units.ts";
import { DiskError, type FileId } from "../../platform/disk.ts";
import { Exit, ToolError } from "../../base/terminal/exit.ts";
import { toolErrorOf } from "../failure.ts";
import type { World } from "../world.ts";

/** The space that stays free, because etcd may write to the same disk: several WAL segments. */
const RESERVE_BYTES = 2 ** 30;
/** On a small file system, this share of it stays free instead. */
const RESERVE_SHARE = 0.1;

const REMEDY = "Set TMPDIR to a writable directory with more space.";

/**
 * A temporary file for a copy of a snapshot, which holds Secrets. It loses its name before the
 * first byte is written. So no other user can open it, and the system deletes it when the process
 * ends, even by SIGKILL. Where an open file keeps its name, it is removed when it is disposed of.
 */
export class PrivateFile implements Disposable {
  readonly file: FileId;
  readonly #disk: World["disk"];
  readonly #parent: string;
  readonly #dir: string;
  readonly #reserveBytes: number;

  /** `parent`: the directory whose file system holds it; empty for TMPDIR. @throws ToolError */
  constructor({ disk, env }: World, parent: string) {
    this.#disk = disk;
    this.#parent = parent || env["TMPDIR"] || tmpdir();
    const dir = `${this.#parent}/skein-${randomUUID()}`;
    this.#dir = dir;
    try {
      disk.mkdirSync(dir);
      try {
        this.file = disk.openSync(`${dir}/db`, { write: true, create: true, exclusive: true });
      } finally {
        removeIfPossible(disk, dir);
      }
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      const cause = toolErrorOf(error).message;
      throw new ToolError(Exit.error, `cannot make a temporary file: ${cause}. ${REMEDY}`);
    }
    const shareBytes = disk.capacityBytesSync(this.#parent) * RESERVE_SHARE;
    this.#reserveBytes = Math.min(RESERVE_BYTES, shareBytes);
  }

  /** Call it before writing `bytes` more of a copy of `path`. @throws ToolError */
  requireSpace(bytes: number, path: string): void {
    const freeBytes = this.#disk.freeBytesSync(this.#parent);
    if (freeBytes - bytes >= this.#reserveBytes) return;
    throw new ToolError(
      Exit.error,
      `${this.#parent} has too little space for a temporary copy of ${path}: ` +
        `it needs ${humanBytes(bytes)} more, ${humanBytes(freeBytes)} are free, ` +
        `and ${humanBytes(this.#reserveBytes)} must stay free. ${REMEDY}`,
    );
  }

  [Symbol.dispose](): void {
    this.#disk.closeSync(this.file);
    this.#disk.removeTreeSync(this.#dir);
  }
}

/** Removes a directory with an open file. NFS, FAT and Wine keep it until the file is closed. */
export function removeIfPossible(disk: World["disk"], dir: string): void {
  try {
    disk.removeTreeSync(dir);
  } catch (error) {
    const isInUse =
      error instanceof DiskError && ["ENOTEMPTY", "EBUSY", "EPERM"].includes(error.code);
    if (!isInUse) throw error;
  }
}
