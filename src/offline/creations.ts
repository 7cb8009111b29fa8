// How a command creates files, so that it never removes a file that another process has made.

import { randomBytes } from "node:crypto";
import { parentOf } from "../base/parent-of.ts";
import { Exit, ToolError } from "../base/terminal/exit.ts";
import { DiskError } from "../platform/disk.ts";
import { isInside } from "../platform/node/system.ts";
import { refusedFolderOf } from "../storage/refused-directory.ts";
import { type MemberDirs, shardsDirOf } from "../storage/member-dirs.ts";
import type { World } from "./world.ts";

/** The random part of a temporary name. Other users cannot guess 64 bits. */
const UNIQUE_BYTES = 8;

/** See `World.resolvePath`. */
export function resolved(world: Pick<World, "resolvePath">, path: string): string {
  return world.resolvePath?.(path) ?? path;
}

/**
 * The list of what one run has created. Disposal removes it, the newest first, unless `keep` was
 * called. All paths must be `resolved`, and the methods throw DiskError.
 *
 * Invariant: a path enters the list only after an exclusive creation has succeeded. So of two runs
 * with the same target, only one can remove it.
 */
export class Creations implements Disposable {
  readonly #world: World;
  #removals: (() => void)[] = [];
  /** What this run has moved out of its way, and deletes if it succeeds. */
  #replaced: string | null = null;

  constructor(world: World) {
    this.#world = world;
  }

  /** Creates a directory that must not exist. All that it will contain belongs to this run. */
  directory(path: string): void {
    this.#ensureDirectory(parentOf(path));
    this.#world.disk.mkdirExclusiveSync(path);
    this.#own(path);
  }

  /** Creates a directory whose name begins with `prefix`. A killed process also removes it. */
  scratch(prefix: string): string {
    const path = resolved(this.#world, prefix + randomBytes(UNIQUE_BYTES).toString("hex"));
    const removal = this.#world.removeAfterExit?.(path);
    this.#removals.push(() => removal?.[Symbol.dispose]());
    this.directory(path);
    return path;
  }

  /** Gives a complete file the name `path`, which must not exist, durably. */
  publish(temporary: string, path: string): void {
    this.#world.disk.renameExclusiveSync(temporary, path);
    this.#own(path);
    this.#world.disk.syncDirSync(parentOf(path));
  }

  /** Creates the folders that a restore fills. The data directory itself may exist. */
  member({ dataDir, walDir }: MemberDirs, isSharded: boolean): void {
    const { disk } = this.#world;
    const refused = refusedFolderOf(disk, dataDir);
    if (refused !== null) this.#replace(refused);
    // Both kinds of restore take this name first. A sharded member has a file there.
    const member = `${dataDir}/member`;
    if (isSharded) {
      this.#ensureDirectory(dataDir);
      // The restore writes that file under the second name.
      for (const path of [member, `${member}.tmp`]) {
        const file = disk.openSync(path, { write: true, create: true, exclusive: true });
        this.#own(path);
        disk.closeSync(file);
      }
    }
    this.directory(isSharded ? shardsDirOf({ dataDir }) : member);
    if (walDir !== `${member}/wal`) this.directory(walDir);
  }

  /** Leaves everything in place. Use another list for `scratch`. */
  keep(): void {
    this.#removals = [];
    if (this.#replaced !== null) this.#world.disk.removeTreeSync(this.#replaced);
  }

  [Symbol.dispose](): void {
    for (const remove of this.#removals.splice(0).toReversed()) remove();
  }

  /** A failed restore puts the folder back, or the member could start empty. */
  #replace(folder: string): void {
    const { disk } = this.#world;
    const aside = `${folder}.refused`;
    disk.renameSync(folder, aside);
    this.#replaced = aside;
    this.#removals.push(() => failureOf(() => disk.renameSync(aside, folder)));
  }

  #own(path: string): void {
    const { disk, err } = this.#world;
    this.#removals.push(() => {
      const failure = failureOf(() => disk.removeTreeSync(path));
      if (failure !== null) err(`Warning: ${failure.message}. Delete ${path} yourself.\n`);
    });
  }

  /** Other processes may also use a parent that this run has made, so it goes only if empty. */
  #ensureDirectory(path: string): void {
    const { disk } = this.#world;
    if (disk.existsSync(path) || parentOf(path) === path) return;
    this.#ensureDirectory(parentOf(path));
    const failure = failureOf(() => disk.mkdirExclusiveSync(path));
    if (failure === null) this.#removals.push(() => failureOf(() => disk.rmdirSync(path)));
    else if (!disk.existsSync(path)) throw failure;
  }
}

function failureOf(call: () => void): DiskError | null {
  try {
    call();
    return null;
  } catch (error) {
    if (error instanceof DiskError) return error;
    throw error;
  }
}

/** Resolves the name of a new file. @throws ToolError if it exists, or is in one of `inputs`. */
export function newOutput(world: World, output: string, inputs: readonly string[]): string {
  const refusal = (text: string): ToolError => new ToolError(Exit.error, text);
  const parent = parentOf(output);
  if (!world.disk.existsSync(parent))
    throw refusal(`the directory ${parent} does not exist. Create it, or give another output.`);
  const path = resolved(world, output);
  if (world.disk.existsSync(path))
    throw refusal(`${output} exists already. Give the name of a new file.`);
  const outer = inputs.find((dir) => isInside(path, resolved(world, dir)));
  if (outer === undefined) return path;
  throw refusal(
    `${output} is inside ${outer}, which must stay as it is. Give a file in another directory.`,
  );
}
