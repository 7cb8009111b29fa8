import type { Disk } from "../platform/disk.ts";
import { readTextFile, writeTextFile } from "../platform/text-file.ts";

/**
 * The facts that a member keeps across restarts, outside its log and database:
 * - `needs-repair`: a running member found damage that the next start might not see.
 * - `copied`: the database came from another member, and no comparison has confirmed it since.
 * - `own-writes`: the database may have writes that other members have refused. So a hash that
 *   differs proves no damage, until a comparison among Skein members has confirmed the database.
 * - `rejoining`: this member is being replaced in the membership, and must not run until then.
 * - `disputed`: a repair has met a majority with this other history.
 * - `separate-wal`: this data directory has been used with a `--wal-dir` of its own.
 * - `new-cluster`: see `lone-member.ts`.
 * - `removed`, `rival`, `other-history`, `outdated`: see `final-stop.ts`.
 * - `forced`: the last start had `--force-new-cluster`.
 * - `force-refused`, `data-missing`, `restore-refused`: see `start-verdict.ts`.
 * - `bump-due`: see `forced-bump.ts`.
 * - `former-members`: see `split-brain-detector.ts`.
 * - `restored-from`: see `restore-source.ts`.
 * - `joined`: the member with this id has received its share of the data after its join.
 * - `history`: see `history-file.ts`.
 * - `fenced`: see `federation/start.ts`.
 */
export const MARKS = [
  "needs-repair",
  "copied",
  "own-writes",
  "rejoining",
  "disputed",
  "separate-wal",
  "other-history",
  "new-cluster",
  "removed",
  "rival",
  "forced",
  "force-refused",
  "bump-due",
  "outdated",
  "data-missing",
  "restore-refused",
  "former-members",
  "restored-from",
  "joined",
  "history",
  "fenced",
] as const;

/** The name of one of the MARKS. */
export type Mark = (typeof MARKS)[number];

/** The file of a mark. */
export function markPath(dataDir: string, mark: Mark): string {
  return `${dataDir}/member/${mark}`;
}

/**
 * Stores each mark as a small file in `member/`, which etcd ignores. Changes are atomic and
 * durable, and they block the event loop.
 */
export class Marks {
  readonly #disk: Disk;
  readonly #dataDir: string;

  constructor(disk: Disk, dataDir: string) {
    this.#disk = disk;
    this.#dataDir = dataDir;
  }

  pathOf(mark: Mark): string {
    return markPath(this.#dataDir, mark);
  }

  has(mark: Mark): boolean {
    return this.#disk.existsSync(this.pathOf(mark));
  }

  /** The text of a mark that exists. @throws DiskError. */
  read(mark: Mark): string {
    return readTextFile(this.#disk, this.pathOf(mark));
  }

  /** @throws DiskError. */
  set(mark: Mark, text = ""): void {
    writeTextFile(this.#disk, this.pathOf(mark), text);
  }

  /** @throws DiskError. */
  clear(mark: Mark): void {
    if (!this.has(mark)) return;
    this.#disk.unlinkSync(this.pathOf(mark));
    this.#disk.syncDirSync(`${this.#dataDir}/member`);
  }
}
