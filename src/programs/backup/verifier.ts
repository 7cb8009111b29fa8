// Reads the files of the newest backup again and again, to find damage before a restore does.

import { pause } from "../common/pause.ts";
import { type Backup, changesFiles, snapshotFiles } from "./catalog.ts";
import { probeFile } from "./repository.ts";
import type { Target } from "./target.ts";

/** After each file, a reader pauses for `fileMs`, or longer if the file is large. */
interface Pace {
  readonly fileMs: number;
  readonly bytesPerSecond: number;
}

/** A small share of any disk. It reads the changes of six busy hours in nine minutes. */
const DIRECTORY_PACE: Pace = { fileMs: 50, bytesPerSecond: 2 * 2 ** 20 };
/** S3 bills requests and traffic. This adds fewer requests than the flushes make. */
const S3_PACE: Pace = { fileMs: 2500, bytesPerSecond: 64 * 2 ** 10 };
/** The pause between two passes, in flush intervals, and its upper bound. */
const REST_FLUSHES = 15;
const REST_MAX_MS = 30_000;

/** What `verifyFiles` needs. */
export interface VerifierOptions {
  readonly target: Target;
  readonly flushIntervalMs: number;
  readonly signal: AbortSignal;
  /** The newest backup that is stored, or null. */
  readonly newest: () => Backup | null;
  /** Runs a read, and reports its failure instead of rejecting, if that may pass. */
  readonly attempt: (read: () => Promise<void>) => Promise<unknown>;
  readonly onDamage: (backup: Backup, name: string) => void;
}

/** Runs until the signal is aborted. Missing files are left to the check of the listing. */
export async function verifyFiles(options: VerifierOptions): Promise<void> {
  // Thousands of small files must not delay the next look at the snapshot. The newest changes come
  // first, because an earlier pass may have read the others.
  const newestFirst = (backup: Backup): string[] => changesFiles(backup).reverse();
  await Promise.all([readInPasses(options, snapshotFiles), readInPasses(options, newestFirst)]);
}

async function readInPasses(
  { target, flushIntervalMs, signal, newest, attempt, onDamage }: VerifierOptions,
  filesOf: (backup: Backup) => string[],
): Promise<void> {
  const pace = target.location.startsWith("s3://") ? S3_PACE : DIRECTORY_PACE;
  do {
    const backup = newest();
    if (backup === null) continue;
    for (const name of filesOf(backup)) {
      if (signal.aborted || newest()?.id !== backup.id) break;
      let bytes = 0;
      await attempt(async () => {
        const found = await probeFile(target, name);
        if (typeof found === "number") bytes = found;
        else if (found === "damaged") onDamage(backup, name);
      });
      await pause(Math.max(pace.fileMs, (1000 * bytes) / pace.bytesPerSecond), signal);
    }
  } while (await pause(Math.min(REST_FLUSHES * flushIntervalMs, REST_MAX_MS), signal));
}
