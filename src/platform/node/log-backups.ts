import fs from "node:fs";
import path from "node:path";
import type { LogRotation } from "../log-file.ts";
import { wallMs } from "../../base/node/real-time.ts";
import { openedPath } from "./disk/resolve-path.ts";

const GZIP_SUFFIX = ".gz";
const STAMP = /^(\d{4}-\d\d-\d\dT\d\d)-(\d\d)-(\d\d\.\d{3})$/;

/**
 * The rotated files of one log. They have the names that etcd gives them: `etcd.log` becomes
 * `etcd-2026-01-02T15-04-05.000.log`. Files with other names are never touched.
 */
export class LogBackups {
  /** Resolves when deletion and compression have caught up. Never rejects. */
  cleaned: Promise<void> = Promise.resolve();
  readonly #file: path.ParsedPath;
  readonly #rotation: LogRotation;
  #lastMs = 0;

  constructor(file: string, rotation: LogRotation) {
    this.#file = path.parse(openedPath(file));
    this.#rotation = rotation;
    this.#scheduleCleanup();
  }

  /** Renames the log file to a new backup, unless the file has been deleted. */
  async add(): Promise<void> {
    const { dir, base, name, ext } = this.#file;
    // Two rotations in one millisecond must not get the same name.
    this.#lastMs = Math.max(wallMs(), this.#lastMs + 1);
    const offsetMs = this.#rotation.localTime ? new Date(wallMs()).getTimezoneOffset() * 60_000 : 0;
    const stamp = new Date(this.#lastMs - offsetMs).toISOString().slice(0, -1).replaceAll(":", "-");
    try {
      await fs.promises.rename(path.join(dir, base), path.join(dir, `${name}-${stamp}${ext}`));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
    }
    this.#scheduleCleanup();
  }

  /** A failed cleanup loses nothing, and is repeated at the next rotation. */
  #scheduleCleanup(): void {
    this.cleaned = this.cleaned.then(() => this.#clean()).catch(() => {});
  }

  async #clean(): Promise<void> {
    const { dir } = this.#file;
    const { maxBackups, maxAgeMs, compress } = this.#rotation;
    const names = new Set(await fs.promises.readdir(dir));
    // An interrupted compression leaves both forms of a backup.
    const plainNames = new Set(Array.from(names, (name) => path.basename(name, GZIP_SUFFIX)));
    const backups = [...plainNames].filter((name) => !Number.isNaN(this.#timeOf(name))).sort();
    // Oldest first, so that deletion frees the space that compression needs.
    for (const [index, name] of backups.entries()) {
      const file = path.join(dir, name);
      const isSurplus = maxBackups > 0 && index < backups.length - maxBackups;
      if (isSurplus || (maxAgeMs > 0 && wallMs() - this.#timeOf(name) > maxAgeMs)) {
        await fs.promises.rm(file, { force: true });
        await fs.promises.rm(file + GZIP_SUFFIX, { force: true });
      } else if (compress && names.has(name)) await gzipFile(file);
    }
  }

  /** The Unix time in the name of a backup, in ms. NaN for any other name. */
  #timeOf(backup: string): number {
    const { name, ext } = this.#file;
    if (!backup.startsWith(`${name}-`) || !backup.endsWith(ext)) return NaN;
    const match = STAMP.exec(backup.slice(name.length + 1, backup.length - ext.length));
    if (match === null) return NaN;
    return Date.parse(match.slice(1).join(":") + (this.#rotation.localTime ? "" : "Z"));
  }
}

async function gzipFile(file: string): Promise<void> {
  const { createGzip } = await import("node:zlib");
  const { pipeline } = await import("node:stream/promises");
  const { mode } = await fs.promises.stat(file);
  const output = fs.createWriteStream(file + GZIP_SUFFIX, { mode, flush: true });
  await pipeline(fs.createReadStream(file), createGzip(), output);
  await fs.promises.rm(file);
}
