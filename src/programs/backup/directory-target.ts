import { randomBytes } from "node:crypto";
import { mkdir, open, readdir, readFile, rename, rm, stat } from "node:fs/promises";
import path from "node:path";
import { undecodedProblem } from "../../base/text.ts";
import { Exit, ToolError } from "../../base/terminal/exit.ts";
import { syncDirectoryInPool } from "../../platform/node/disk/posix.ts";
import { resolvePath } from "../../platform/node/disk/resolve-path.ts";
import { type Target, TargetError } from "./target.ts";

/** Backups contain every key and all password hashes. */
const FOLDER_MODE = 0o700;
const FILE_MODE = 0o600;
const TEMPORARY = /^catalog(\.copy)?\.[0-9a-f]{8}\.tmp$/;

/** A local or mounted directory. */
export class DirectoryTarget implements Target {
  readonly location: string;

  constructor(directory: string) {
    this.location = path.resolve(resolvePath(directory));
    // Node has decoded the name of the working directory, to which a relative path is joined.
    const problem = undecodedProblem("the path of the backups", this.location);
    if (problem !== null) throw new ToolError(Exit.error, problem);
  }

  prepare(): Promise<void> {
    return withTargetErrors(async () => {
      const made = await mkdir(this.location, { recursive: true, mode: FOLDER_MODE });
      for (let dir = this.location; dir.length >= (made?.length ?? Infinity);) {
        dir = path.dirname(dir);
        await syncDirectoryInPool(dir);
      }
      for (const name of await readdir(this.location)) {
        if (TEMPORARY.test(name)) await rm(this.#path(name), { force: true });
      }
    });
  }

  get(name: string): Promise<Uint8Array | null> {
    return withTargetErrors(() => readFile(this.#path(name)).catch(on("ENOENT", null)));
  }

  put(name: string, bytes: Uint8Array): Promise<void> {
    const file = this.#path(name);
    const folder = path.dirname(file);
    const temporary = `${file}.${randomBytes(4).toString("hex")}.tmp`;
    return withTargetErrors(async () => {
      if (folder !== this.location) await this.#makeFolder(folder);
      try {
        await using handle = await open(temporary, "wx", FILE_MODE);
        await handle.writeFile(bytes);
        await handle.sync();
        await rename(temporary, file);
      } catch (error) {
        await rm(temporary, { force: true });
        throw error;
      }
      await syncDirectoryInPool(folder);
    });
  }

  folders(): Promise<string[]> {
    return withTargetErrors(async () => {
      const entries = await readdir(this.location, { withFileTypes: true }).catch(on("ENOENT", []));
      return entries.filter((entry) => entry.isDirectory()).map(({ name }) => name);
    });
  }

  files(folder: string, { includesEmpty = false } = {}): Promise<string[]> {
    return withTargetErrors(async () => {
      const names = await readdir(this.#path(folder)).catch(on("ENOENT", []));
      const files: string[] = [];
      // No file is written empty, so an empty one is lost, as is the file of a dangling link.
      for (const name of names.map((each) => `${folder}/${each}`)) {
        const found = await stat(this.#path(name)).catch(on("ENOENT", null));
        if (includesEmpty || (found !== null && found.size > 0)) files.push(name);
      }
      return files;
    });
  }

  removeFolder(folder: string): Promise<void> {
    return withTargetErrors(() => rm(this.#path(folder), { recursive: true, force: true }));
  }

  /** Not recursive: a missing root means that a mount is gone, and must not be replaced. */
  async #makeFolder(folder: string): Promise<void> {
    await mkdir(folder, FOLDER_MODE).catch(on("EEXIST", undefined));
    await syncDirectoryInPool(this.location);
  }

  #path(name: string): string {
    return path.join(this.location, name);
  }
}

/** A rejection handler that turns one error code into a value. */
function on<T>(code: string, value: T): (error: NodeJS.ErrnoException) => T {
  return (error) => {
    if (error.code !== code) throw error;
    return value;
  };
}

async function withTargetErrors<T>(work: () => Promise<T>): Promise<T> {
  try {
    return await work();
  } catch (error) {
    throw new TargetError((error as Error).message, { cause: error });
  }
}
