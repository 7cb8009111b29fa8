import type { VirtualDisk } from "../../../src/sim/world/disk.ts";
import { DB_PATH } from "./bbolt.ts";

/** The maintenance of the log, each kind with the step of the disk that shows it. */
const LOG_STEPS: Readonly<Record<string, RegExp>> = {
  "cut of a segment": /^rename .*\/wal\/\d+\.tmp$/,
  "snapshot of the log": /^rename .*\/snap\/.*\.snap\b/,
  "purge of a segment": /^unlink .*\/wal\/.*\.wal$/,
};

/** Notes what a scenario has done: crashes at all its steps say nothing about what it left out. */
export class Coverage {
  readonly #missing = new Set(Object.keys(LOG_STEPS));
  #isShortened = false;
  /** The length of the database before the last step, if that step has set it; otherwise 0. */
  #bytesBefore = 0;

  /** True when all kinds of maintenance of the log have happened. */
  get hasLogMaintenance(): boolean {
    return this.#missing.size === 0;
  }

  /** One for each thing that has not happened. */
  get problems(): string[] {
    const missing = [...this.#missing, ...(this.#isShortened ? [] : ["cut of the database"])];
    return missing.map((what) => `there was no ${what}`);
  }

  /** To be called before each step of `disk`. */
  note(step: string, disk: VirtualDisk): void {
    for (const what of this.#missing) if (LOG_STEPS[what]!.test(step)) this.#missing.delete(what);
    // The file grows by the same operation, so only its length afterwards tells.
    if (this.#bytesBefore > 0) this.#isShortened ||= databaseBytes(disk) < this.#bytesBefore;
    this.#bytesBefore = step === `truncate ${DB_PATH}` ? databaseBytes(disk) : 0;
  }
}

function databaseBytes(disk: VirtualDisk): number {
  const file = disk.openSync(DB_PATH, {});
  const bytes = disk.sizeSync(file);
  disk.closeSync(file);
  return bytes;
}
