// Reads keys from a backup without restoring a member, for `skeinctl undo --from`.

import { randomUUID } from "node:crypto";
import { rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { assert } from "../../../base/assert.ts";
import { parseFlagDurationMs } from "../../../base/go/go-number.ts";
import { newSpan } from "../../../base/span.ts";
import type { Backup } from "../../../programs/backup/catalog.ts";
import { BackupError } from "../../../programs/backup/target.ts";
import { decodeKeyValue, type KeyValue } from "../../../proto/gen/mvccpb.ts";
import { Exit, ToolError } from "../../common/exit.ts";
import type { FlagSet } from "../../common/flags.ts";
import { type Invocation, newProgress, textFlag } from "../world.ts";
import { END, type Goal, rebuild } from "./rebuild.ts";
import { Replay } from "./replay.ts";
import { choose, parseTime, recordsRevision } from "./restore.ts";
import { openSource } from "./source.ts";
import { withScratchKey } from "./verify.ts";

/** The keys of a backup at one revision. */
export interface BackupKeys {
  readonly backup: Backup;
  readonly revision: number;
  /** Set if the keys are older than `--to-time`: the time up to which they have every change. */
  readonly endMs?: number;
  /** Yields a range in ascending order. The bytes of each key are valid until the next one. */
  read(key: Uint8Array, rangeEnd: Uint8Array): Generator<KeyValue>;
  close(): void;
}

function goalOf(flags: FlagSet, nowMs: number): Goal {
  if (flags.changed("to-revision"))
    return { ...END, revision: Number(flags.number("to-revision")) };
  const text = textFlag(flags, "to-time");
  const age = parseFlagDurationMs(text, text);
  const timeMs = "value" in age ? nowMs - age.value : parseTime(text);
  if (timeMs !== null && !text.startsWith("-")) return { ...END, timeMs };
  const forms = "an age such as 10m or 1h30m, or a time with a zone such as 2026-01-02T15:04:05Z";
  throw new ToolError(Exit.badArgs, `--to-time must be ${forms}`);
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

function keysOf(replay: Replay, backup: Backup, revision: number): BackupKeys {
  const { store } = replay;
  const close = (): void => replay[Symbol.dispose]();
  if (store.checkRevision(revision) !== null) {
    close();
    const nearest = `the nearest is revision ${store.compactRevision} in ${backup.id}`;
    throw new BackupError(`no backup has revision ${revision}; ${nearest}`);
  }
  function* read(key: Uint8Array, rangeEnd: Uint8Array): Generator<KeyValue> {
    const [cursor, entry] = [store.newCursor(), newSpan()];
    cursor.open({ key: newSpan(key), end: newSpan(rangeEnd) }, revision);
    while (cursor.next()) {
      assert(store.readKeyValue(cursor, entry), "nothing compacts this store");
      yield decodeKeyValue(entry.bytes, entry.start, entry.end);
    }
    assert(!cursor.isPaused && !cursor.isCompacted, "the cursor has reached the range's end");
  }
  return { backup, revision, read, close };
}

/**
 * Rebuilds the state of `--to-revision` or `--to-time` in an encrypted temporary file. The file is
 * unlinked as soon as it is open, or when `signal` aborts. @throws as `rebuild`.
 */
export async function openBackupKeys(
  invocation: Invocation,
  signal: AbortSignal,
): Promise<BackupKeys> {
  const world = withScratchKey(invocation.world);
  const goal = goalOf(invocation.flags, world.clock.wallMs());
  const { repository, backups } = await openSource(invocation);
  const backup = chooseForReading(backups, goal);
  const dir = `${textFlag(invocation.flags, "temp-dir") || tmpdir()}/skein-${randomUUID()}`;
  const remove = (): void => rmSync(dir, { recursive: true, force: true });
  const [path, progress] = [`${dir}/db`, newProgress(world)];
  world.disk.mkdirSync(dir);
  signal.addEventListener("abort", remove);
  try {
    const rebuilt = await rebuild({ world, progress, repository, backup, goal, path });
    const revision = goal.revision === Infinity ? rebuilt.revision : goal.revision;
    const keys = keysOf(new Replay(world, path), backup, revision);
    return rebuilt.hasGap ? { ...keys, endMs: rebuilt.completeMs } : keys;
  } finally {
    progress.end();
    remove();
  }
}
