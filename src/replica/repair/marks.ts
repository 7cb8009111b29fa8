import type { Disk } from "../../platform/disk.ts";

/**
 * The facts that self-repair keeps across restarts:
 * - `needs-repair`: a running member found damage that the next start might not see.
 * - `copied`: the database came from another member, and no comparison has confirmed it since.
 * - `rejoining`: this member is being replaced in the membership, and must not run until then.
 * - `promote`: this member has rejoined as a learner, and was a voter before.
 */
export type Mark = "needs-repair" | "copied" | "rejoining" | "promote";

/** Small files in `member/`, which etcd ignores. Changes are atomic and durable, and block. */
export class Marks {
  readonly #disk: Disk;
  readonly #dir: string;

  constructor(disk: Disk, dataDir: string) {
    this.#disk = disk;
    this.#dir = `${dataDir}/member`;
  }

  pathOf(mark: Mark): string {
    return `${this.#dir}/${mark}`;
  }

  has(mark: Mark): boolean {
    return this.#disk.existsSync(this.pathOf(mark));
  }

  /** The text of a mark that exists. @throws DiskError. */
  read(mark: Mark): string {
    const disk = this.#disk;
    const file = disk.openSync(this.pathOf(mark), {});
    try {
      const bytes = new Uint8Array(disk.sizeSync(file));
      disk.readSync(file, bytes, 0);
      return new TextDecoder().decode(bytes);
    } finally {
      disk.closeSync(file);
    }
  }

  /** @throws DiskError. */
  set(mark: Mark, text = ""): void {
    const disk = this.#disk;
    const temporary = `${this.pathOf(mark)}.tmp`;
    const file = disk.openSync(temporary, { write: true, create: true });
    try {
      disk.truncateSync(file, 0);
      if (text !== "") disk.writeSync(file, new TextEncoder().encode(text), 0);
      disk.syncSync(file);
    } finally {
      disk.closeSync(file);
    }
    disk.renameSync(temporary, this.pathOf(mark));
    disk.syncDirSync(this.#dir);
  }

  /** @throws DiskError. */
  clear(mark: Mark): void {
    if (!this.has(mark)) return;
    this.#disk.unlinkSync(this.pathOf(mark));
    this.#disk.syncDirSync(this.#dir);
  }
}
