// What the `backup` commands share: the flags that name a target, and its catalog.

import { stat } from "node:fs/promises";
import type { Backup } from "../../../programs/backup/catalog.ts";
import { withUnlisted } from "../../../programs/backup/recovery.ts";
import {
  BACKUP_KEY_FLAGS,
  openRepository,
  type Repository,
} from "../../../programs/backup/repository.ts";
import { BackupError } from "../../../programs/backup/target.ts";
import type { FlagSpec } from "../../common/flags.ts";
import { type Invocation, textFlag } from "../invocation.ts";

/** The flags that `openSource` reads. */
export const SOURCE_FLAGS: readonly FlagSpec[] = [
  { name: "from", type: "string", fallback: "", usage: "directory, or s3://BUCKET/PREFIX" },
  { name: "backup", type: "string", fallback: "", usage: "use only the backup with this id" },
  ...BACKUP_KEY_FLAGS,
];

/** A target, and its backups that the flags select: at least one, the oldest first. */
export interface Source {
  readonly repository: Repository;
  readonly backups: readonly Backup[];
  /** The highest revision in the target, also in backups that are not selected. */
  readonly revisionMax: number;
  /** The target's newest backup, also if that is not selected. */
  readonly newest: Backup;
  /** The history of that backup. */
  readonly newestHistory: string;
  /** When that backup ends. */
  readonly newestEndMs: number;
}

/** Opens the target of `--from`. @throws BackupError */
export function openFrom({
  flags,
  world,
}: Pick<Invocation, "flags" | "world">): Promise<Repository> {
  const flag = (name: string): string => textFlag(flags, name);
  const warn = (message: string): void => world.err(`Warning: ${message}\n`);
  return openRepository(flag("from"), flag, { env: world.env, warn });
}

/** `id` selects one backup, or all if it is empty. @throws BackupError */
export async function openSource(
  { flags, world }: Invocation,
  id = textFlag(flags, "backup"),
): Promise<Source> {
  const flag = (name: string): string => textFlag(flags, name);
  if ((await stat(flag("from")).catch(() => null))?.isFile()) {
    const remedy = "For a snapshot, use skeinctl --snapshot FILE or skeinutl snapshot restore";
    throw new BackupError(`${flag("from")} is a file, not the --to of a skein backup. ${remedy}`);
  }
  const repository = await openFrom({ flags, world });
  const listed = (await repository.readCatalog())?.backups ?? [];
  // The catalog lacks a folder that was put back, until `skein backup` starts again.
  const isListed = id === "" || listed.some((backup) => backup.id === id);
  const all = isListed ? listed : await withUnlisted(repository, listed);
  const backups = all.filter((backup) => id === "" || backup.id === id);
  const revisionMax = all.reduce((max, { end }) => Math.max(max, end.revision), 0);
  if (backups.length > 0) {
    const newest = all.at(-1)!;
    const { history: newestHistory, end } = newest;
    return { repository, backups, revisionMax, newest, newestHistory, newestEndMs: end.timeMs };
  }
  const { location } = repository.target;
  if (all.length > 0) throw new BackupError(`${location} has no backup ${id}; see backup list`);
  throw new BackupError(`${location} has no backup; it must be the --to of a skein backup`);
}
