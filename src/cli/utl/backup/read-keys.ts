// Reads keys from a backup without restoring a member, for `skeinctl undo --from`.

import { tmpdir } from "node:os";
import { compareBytes } from "../../../base/text.ts";
import { choose, hasDoubtfulTimes, recordsRevision } from "../../../offline/backup/restore.ts";
import { withScratchKey } from "../../../offline/backup/scratch-key.ts";
import { parsePeriod, TIME_FORMS } from "../../../offline/backup/times.ts";
import { Creations } from "../../../offline/creations.ts";
import { newProgress } from "../../../offline/world.ts";
import { type Backup, hasGap } from "../../../programs/backup/catalog.ts";
import { BackupError } from "../../../programs/backup/target.ts";
import type { KeyValue } from "../../../proto/gen/mvccpb.ts";
import type { KvStore } from "../../../state/mvcc/store/store.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import type { FlagSet } from "../../common/flags.ts";
import { type Invocation, textFlag } from "../invocation.ts";
import { readChanges } from "../../../offline/backup/read-changes.ts";
import { END, type Goal, rebuild } from "../../../offline/backup/rebuild.ts";
import { Replay } from "../../../offline/backup/replay.ts";
import { openSource } from "./source.ts";

/** The keys of a backup at one revision. */
export interface BackupKeys {
  readonly backup: Backup;
  readonly revision: number;
  /** Set if the keys are older than `--to-time`: the time up to which they have every change. */
  readonly endMs?: number;
  /** True if the target has backups of a later history. */
  readonly isOfEarlierHistory: boolean;
  readonly store: KvStore;
  close(): void;
}

function goalOf(flags: FlagSet, nowMs: number): Goal {
  if (flags.changed("to-revision"))
    return { ...END, revision: Number(flags.number("to-revision")) };
  const period = parsePeriod(textFlag(flags, "to-time"), nowMs);
  if (period !== null) return { ...END, timeMs: period[0] };
  throw new ToolError(Exit.badArgs, `--to-time must be ${TIME_FORMS}`);
}

/** Unlike a restore, a read can also use the history in a later snapshot, such as one of etcd. */
function chooseForReading(backups: readonly Backup[], goal: Goal): Backup {
  const { history } = backups.at(-1)!;
  const later = backups.find(
    (each) => each.history === history && each.start.revision >= goal.revision,
  );
  const isRecorded = backups.some((each) => recordsRevision(each, goal.revision));
  return isRecorded || later === undefined ? choose(backups, goal) : later;
}

function keysOf(replay: Replay, backup: Backup, revision: number) {
  const { store } = replay;
  const close = (): void => replay[Symbol.dispose]();
  if (store.checkRevision(revision) !== null) {
    close();
    const nearest = `the nearest is revision ${store.compactRevision} in ${backup.id}`;
    throw new BackupError(`no backup has revision ${revision}; ${nearest}`);
  }
  return { backup, revision, store, close };
}

/**
 * Rebuilds the state of `chosen`, `--to-revision` or `--to-time` in an encrypted temporary file.
 * The file is unlinked as soon as it is open, or when `signal` aborts. @throws as `rebuild`.
 */
export async function openBackupKeys(
  invocation: Invocation,
  signal: AbortSignal,
  chosen?: Pick<BackupKeys, "backup" | "revision">,
): Promise<BackupKeys> {
  const world = withScratchKey(invocation.world);
  const goal = chosen
    ? { ...END, revision: chosen.revision }
    : goalOf(invocation.flags, world.clock.wallMs());
  const { repository, backups, newestHistory } = await openSource(invocation);
  const backup = chosen?.backup ?? chooseForReading(backups, goal);
  if (goal.timeMs !== Infinity && hasDoubtfulTimes(backups, backup, goal, world.clock.wallMs())) {
    throw new BackupError(
      "a clock is or was wrong, so --to-time could select the wrong state. Find the revision " +
        "with skeinctl changes --from, and give it as --to-revision",
    );
  }
  using made = new Creations(world);
  const path = `${made.scratch(`${textFlag(invocation.flags, "temp-dir") || tmpdir()}/skein-`)}/db`;
  const progress = newProgress(world);
  signal.addEventListener("abort", () => made[Symbol.dispose]());
  try {
    const rebuilt = await rebuild({ world, progress, repository, backup, goal, path });
    const revision = goal.revision === Infinity ? rebuilt.revision : goal.revision;
    const isOfEarlierHistory = backup.history !== newestHistory;
    const keys = { ...keysOf(new Replay(world, path), backup, revision), isOfEarlierHistory };
    return rebuilt.hasGap ? { ...keys, endMs: rebuilt.completeMs } : keys;
  } finally {
    progress.end();
  }
}

/**
 * Yields the puts and deletions of `key` in each backup, the newest backup first. `searchEnd` is
 * the revision up to which the later backups continue that backup without a gap.
 */
export async function* versionsInBackups(
  invocation: Invocation,
  key: Uint8Array,
): AsyncGenerator<{ backup: Backup; versions: KeyValue[]; searchEnd: number }> {
  const { world, flags } = invocation;
  const { repository, backups } = await openSource(invocation);
  let later: Backup | undefined;
  let searchEnd = 0;
  for (const backup of backups.toReversed()) {
    if (later === undefined || hasGap(backup, later)) searchEnd = backup.end.revision;
    later = backup;
    const versions: KeyValue[] = [];
    await readChanges({
      world,
      progress: newProgress(world),
      repository,
      backup,
      tempDir: textFlag(flags, "temp-dir"),
      wants: (each) => compareBytes(each, key) === 0,
      fromRevision: 0,
      toRevision: Infinity,
      onChange: ({ kv }) => void versions.push(kv),
    });
    yield { backup, versions, searchEnd };
  }
}
