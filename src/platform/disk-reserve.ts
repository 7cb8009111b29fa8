import type { Disk } from "./disk.ts";

/**
 * Client writes are refused while a file system of the member has less free space than this. The
 * reserve covers writes that cannot be refused: a WAL segment (64 MB), one growth step of the
 * database file (16 MiB), the writes between two checks at full load, and the deletions and
 * compactions that free space.
 */
export const DISK_RESERVE_BYTES = 128 * 1024 * 1024;
/**
 * The reserve is capped at the file system's size divided by this, because etcd also runs on file
 * systems below 1 GiB. A 100 MiB tmpfs reserves 12.5 MiB. That covers the pending writes at full
 * load, since the WAL grows in small steps and not by whole segments.
 */
export const DISK_RESERVE_PART = 8;

interface FileSystem {
  readonly dir: string;
  readonly reserveBytes: number;
}

/** Tracks the free space on a member's file systems. Its figures expire with each tick. */
export class DiskReserve {
  readonly #disk: Disk;
  readonly #onChange: (() => void) | undefined;
  readonly #systems: readonly FileSystem[];
  #freeBytes = Number.POSITIVE_INFINITY;
  #isShort = false;
  #isExpired = true;

  /** `dirs`: the directories that the member writes to. `onChange`: `isShort` has changed. */
  constructor(disk: Disk, dirs: readonly string[], onChange?: () => void) {
    this.#onChange = onChange;
    this.#disk = disk;
    this.#systems = dirs.map((dir) => {
      const part = disk.capacityBytesSync(dir) / DISK_RESERVE_PART;
      return { dir, reserveBytes: Math.min(DISK_RESERVE_BYTES, part) };
    });
  }

  /** Makes the next reader query the operating system. An idle member has few readers. */
  expire(): void {
    this.#isExpired = true;
  }

  #refresh(): void {
    const wasShort = this.#isShort;
    this.#isExpired = false;
    this.#freeBytes = Number.POSITIVE_INFINITY;
    this.#isShort = false;
    for (const { dir, reserveBytes } of this.#systems) {
      const freeBytes = this.#disk.freeBytesSync(dir);
      this.#freeBytes = Math.min(this.#freeBytes, freeBytes);
      this.#isShort ||= freeBytes < reserveBytes;
    }
    if (this.#isShort !== wasShort) this.#onChange?.();
  }

  /** The lowest free space of all file systems at the last check, in bytes. */
  get freeBytes(): number {
    if (this.#isExpired) this.#refresh();
    return this.#freeBytes;
  }

  get isShort(): boolean {
    if (this.#isExpired) this.#refresh();
    return this.#isShort;
  }

  /**
   * The largest Raft snapshot that the member may receive, in bytes. Some space always stays free,
   * or every transfer attempt would make WAL writes fail. A snapshot may use most of the reserve,
   * because it may contain the deletions that free space.
   */
  get availableBytes(): number {
    const { freeBytes } = this;
    return freeBytes - Math.min(DISK_RESERVE_BYTES, freeBytes / DISK_RESERVE_PART);
  }
}
