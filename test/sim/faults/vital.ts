import type { VirtualDisk } from "../../../src/sim/world/disk.ts";

/**
 * The files that a member cannot do without. An open file keeps the name under which it was made,
 * so temporary names count, too.
 */
const VITAL_PATHS = {
  log: /^data\/member\/wal(\.tmp)?\//,
  database: /^data\/member\/snap\/db(\.tmp\.\d+)?$/,
} as const;

/** One of these files. */
export type VitalFile = keyof typeof VITAL_PATHS;
/** All of them. */
export const VITAL_FILES = Object.keys(VITAL_PATHS) as readonly VitalFile[];

/**
 * Notes failed writes and syncs of log and database, after which a member has to stop
 * (docs/guides/corruption.md). It may survive others: of `.snap` files, checksums or purges,
 * and when there is no free space for zeros ahead of the log.
 */
export class VitalFailures {
  /** The files for which there was one. */
  readonly files = new Set<VitalFile>();
  /** The first one in the present life, which its owner resets; null when there was none. */
  first: string | null = null;

  constructor(disk: VirtualDisk) {
    disk.faults.onHit = (op, path) => {
      const file = VITAL_FILES.find((each) => VITAL_PATHS[each].test(path));
      if (file === undefined || (op !== "write" && op !== "sync")) return;
      this.files.add(file);
      this.first ??= `${op} of ${path}`;
    };
  }

  /** The problems of a life that has not been stopped. */
  get ofSurvivor(): string[] {
    return this.first === null ? [] : [`the member went on after a failed ${this.first}`];
  }
}
