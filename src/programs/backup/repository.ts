import type { CommittedEntry, EntryEffect } from "../../client/admin/changes.ts";
import { KeyError, keyId, loadKeys } from "../../platform/node/encryption-key.ts";
import { createResponseHeader } from "../../proto/gen/etcdserverpb.ts";
import * as pb from "../../proto/gen/skeinpb.ts";
import {
  type Backup,
  BACKUP_ID,
  type BackupState,
  type Catalog,
  changesFile,
  changesFiles,
  snapshotFile,
  snapshotFiles,
} from "./catalog.ts";
import { DirectoryTarget } from "./directory-target.ts";
import {
  type BackupKeys,
  DamagedBackupError,
  hasValidChecksum,
  ifDamaged,
  keyIdOf,
  seal,
  unseal,
} from "./envelope.ts";
import { KeyCheck } from "./key-check.ts";
import { BackupError, type Target, TargetError, type TargetOptions } from "./target.ts";

/** The file with the `Catalog`. */
export const CATALOG = "catalog";
/** Written with the catalog, so that a lost one is rebuilt from few files. */
export const CATALOG_COPY = "catalog.copy";
/** A file is closed when its content reaches this size. It bounds the memory of both sides. */
export const FILE_BYTES = 8 * 1024 * 1024;
/** Files that are fetched ahead, to hide the latency of a remote target. */
const READ_AHEAD_FILES = 8;
const LENGTH_BYTES = 4;
/** The newest backup grows, and so does the one before it, until they overlap. */
const GROWING_BACKUPS = 2;

/** The flags that give the keys of a target. */
export const BACKUP_KEY_FLAGS = (
  [
    ["backup-key-file", "file with the keys that encrypt the backups"],
    ["backup-key-command", "shell command that prints the keys that encrypt the backups"],
  ] as const
).map(([name, usage]) => ({ name, type: "string", fallback: "", usage }) as const);

/** Entries that the cluster sent together. Times are as in `Point`. */
export interface StoredBatch {
  readonly entries: readonly CommittedEntry[];
  /** The last one may belong to the next entry. The batch then need not have any entry. */
  readonly effects: readonly EntryEffect[];
  /** The revision after the entries; 0 if it is unknown. */
  readonly revision: number;
  readonly timeMs: number;
  /** Applies to the state before the entries. */
  readonly completeMs: number;
  /**
   * True if the member sent the entries as they were committed, so that `timeMs` is their time.
   * Otherwise they were committed at any time from `completeMs` to `timeMs`.
   */
  readonly isLive: boolean;
}

/** A file of changes is a sequence of these: a length, and a skeinpb.StoredChanges. */
export function encodeBatch(batch: StoredBatch): Buffer {
  const { entries, effects, revision, timeMs, completeMs, isLive } = batch;
  return encodeMessage({
    header: { ...createResponseHeader(), revision },
    entries: entries as pb.StoredChanges["entries"],
    effects: [...effects],
    timeMs,
    completeMs,
    isLive,
  });
}

/** The message that ends a file of changes. */
export function encodeState(state: BackupState): Buffer {
  return encodeMessage({ state: Buffer.from(JSON.stringify(state)) });
}

function encodeMessage(fields: Partial<pb.StoredChanges>): Buffer {
  const message = pb.encodeStoredChangesToBytes({ ...pb.createStoredChanges(), ...fields });
  const length = Buffer.alloc(LENGTH_BYTES);
  length.writeUInt32LE(message.length);
  return Buffer.concat([length, message]);
}

/** The batches in the content of a file of changes. */
export function* decodeBatches(content: Buffer): Generator<StoredBatch, void, undefined> {
  for (const { header, state, ...rest } of decodeMessages(content)) {
    if (state.length === 0) yield { ...rest, revision: header?.revision ?? 0 };
  }
}

/** Null for a file of an earlier release, which only its catalog can add to a backup. */
function decodeState(content: Buffer): BackupState | null {
  const last = decodeMessages(content).find(({ state }) => state.length > 0);
  return last === undefined ? null : JSON.parse(Buffer.from(last.state).toString());
}

function* decodeMessages(content: Buffer): Generator<pb.StoredChanges, void, undefined> {
  for (let at = 0; at < content.length;) {
    const start = at + LENGTH_BYTES;
    at = start + content.readUInt32LE(at);
    yield pb.decodeStoredChanges(content, start, at);
  }
}

/**
 * Opens a directory or `s3://` URL, without accessing it. `flag` returns the value of one of
 * `BACKUP_KEY_FLAGS`. @throws BackupError
 */
export async function openRepository(
  location: string,
  flag: (name: string) => string,
  options: TargetOptions,
): Promise<Repository> {
  const [file, command] = BACKUP_KEY_FLAGS.map(({ name }) => flag(name));
  if (file && command) throw new BackupError("give --backup-key-file or --backup-key-command");
  const keys = await loadKeys({ file, command }).catch((error: unknown) => {
    throw error instanceof KeyError ? new BackupError(error.message) : error;
  });
  const keyCheck = keys && new KeyCheck({ file, command }, keyId(keys[0]!), performance.now());
  if (location.startsWith("s3://")) {
    const { S3Target } = await import("./s3-target.ts");
    return new Repository(await S3Target.open(location, options), keys, keyCheck);
  }
  // A mistyped URL must not become a local directory. A single letter is a drive of Windows.
  if (location === "" || /^(s3:|\w+:\/\/|\w{2,}:\/)/i.test(location)) {
    throw new BackupError("the target must be a directory or s3://BUCKET/PREFIX");
  }
  return new Repository(new DirectoryTarget(location), keys, keyCheck);
}

/** The contents of a target's files. All methods may reject with a BackupError. */
export class Repository {
  readonly target: Target;
  /** Null without encryption. */
  readonly keyCheck: KeyCheck | null;
  readonly #keys: BackupKeys;

  constructor(target: Target, keys: BackupKeys, keyCheck: KeyCheck | null = null) {
    this.keyCheck = keyCheck;
    this.target = target;
    this.#keys = keys;
  }

  get isEncrypted(): boolean {
    return this.#keys !== null;
  }

  /** The ids of the given keys, of which the first encrypts. */
  get keyIds(): string[] {
    return this.#keys?.map(keyId) ?? [];
  }

  /** The ids of the keys that a restore of `backup` needs. Each process has written with one. */
  async neededKeyIds(backup: Backup): Promise<string[]> {
    const firstChanges = backup.runs.map(({ id }) => changesFile(backup, id, 1));
    const ids = new Set<string>();
    for (const name of [snapshotFile(backup, 1), ...firstChanges]) {
      const file = await this.target.get(name);
      const id = file && keyIdOf(file);
      if (id !== null) ids.add(id);
    }
    return [...ids];
  }

  /** Resolves with the size of the stored file. */
  async write(name: string, content: Uint8Array): Promise<number> {
    const file = await seal(name, content, this.#keys);
    await this.target.put(name, file);
    return file.length;
  }

  async read(name: string): Promise<Buffer> {
    const file = await this.target.get(name);
    if (file === null) throw new DamagedBackupError(`${name} is missing`);
    return unseal(name, file, this.#keys);
  }

  /** Yields the files in order. An error is thrown only when its file is due. */
  async *readEach(names: readonly string[]): AsyncGenerator<[string, Buffer], void, undefined> {
    const ahead: Promise<Buffer>[] = [];
    for (const [at, name] of names.entries()) {
      for (const next of names.slice(at + ahead.length, at + READ_AHEAD_FILES)) {
        ahead.push(this.read(next));
        ahead.at(-1)!.catch(() => {});
      }
      yield [name, await ahead.shift()!];
    }
  }

  /**
   * The catalog, with the files that its writer has stored since. Resolves with null if the target
   * has never had a backup.
   */
  async readCatalog(): Promise<Catalog | null> {
    const catalog = await this.#readStoredCatalog();
    if (catalog === null) return null;
    for (const backup of catalog.backups.slice(-GROWING_BACKUPS))
      await this.#extend(backup, catalog.writer);
    return catalog;
  }

  /**
   * Adds the run's files up to the highest number in the folder. So a missing or damaged one fails
   * each restore that needs it, and never makes the backup look shorter. Other runs are left out,
   * because their processes have lost the target.
   */
  async #extend(backup: Backup, runId: string): Promise<void> {
    const run = backup.runs.find(({ id }) => id === runId) ?? { id: runId, files: 0 };
    const numbers = (await this.target.files(backup.id, { includesEmpty: true }))
      .map((name) => /\/changes-(\w+)-(\d+)$/.exec(name))
      .flatMap((match) => (match?.[1] === runId ? Number(match[2]) : []))
      .filter((number) => number > run.files)
      .sort((a, b) => b - a);
    if (numbers.length === 0) return;
    for (const number of numbers) {
      const content = await this.read(changesFile(backup, runId, number)).catch(ifDamaged);
      if (content === null) continue;
      const state = decodeState(content);
      if (state === null) return;
      Object.assign(backup, state);
      break;
    }
    if (run.files === 0) backup.runs.push(run);
    run.files = numbers[0]!;
  }

  async #readStoredCatalog(): Promise<Catalog | null> {
    try {
      const catalog = JSON.parse((await this.read(CATALOG)).toString()) as Catalog;
      if (catalog.backups.every(({ hasChanges }) => hasChanges)) return catalog;
      throw new BackupError("these backups are from before Skein 0.1.0; use another target");
    } catch (error) {
      if (!(error instanceof DamagedBackupError)) throw error;
      const hasCopy = (await this.target.get(CATALOG_COPY)) !== null;
      if (!hasCopy && (await this.backupFolders()).length === 0) return null;
      const remedy = "run skeinutl backup rebuild-catalog";
      throw new DamagedBackupError(`${error.message}; ${remedy}`);
    }
  }

  /** The folders that are named as backups are, whether the catalog has them or not. */
  async backupFolders(): Promise<string[]> {
    return (await this.target.folders()).filter((name) => BACKUP_ID.test(name));
  }

  /**
   * Reads the files without which no revision of the backup can be restored. Resolves with the name
   * of one that is missing or damaged, or with null. @throws TargetError
   */
  async damagedBase(backup: Backup): Promise<string | null> {
    for (const name of snapshotFiles(backup)) {
      if (typeof (await probeFile(this.target, name)) === "string") return name;
    }
    // A snapshot of etcd can be older than the backup's start, and needs the changes up to there.
    for (const name of backup.isWatched ? changesFiles(backup) : []) {
      if (typeof (await probeFile(this.target, name)) === "string") return name;
      // Without the file's key, or the state that newer files record, all files are checked.
      const state = await this.read(name).then(decodeState, (error: unknown) => {
        if (error instanceof BackupError) return null;
        throw error;
      });
      if (state !== null && state.end.revision >= backup.start.revision) break;
    }
    return null;
  }

  /** The names of the backup's files that the target does not have. */
  async missingFiles(backup: Backup): Promise<string[]> {
    // A recorder may add files to `backup` while they are listed.
    const expected = [...snapshotFiles(backup), ...changesFiles(backup)];
    const present = new Set(await this.target.files(backup.id));
    return expected.filter((name) => !present.has(name));
  }
}

/**
 * Checks a file without its key, and resolves with its size in bytes. A file that fails twice while
 * the catalog can be read is damaged, as ZFS and btrfs report bit rot with EIO. @throws TargetError
 */
export async function probeFile(
  target: Target,
  name: string,
): Promise<number | "missing" | "damaged"> {
  const get = (): Promise<Uint8Array | null | "damaged"> =>
    target.get(name).catch((error: unknown) => {
      if (!(error instanceof TargetError)) throw error;
      return target.get(CATALOG).then(() => "damaged" as const);
    });
  let file = await get();
  if (file === "damaged") file = await get();
  if (file === null) return "missing";
  return file !== "damaged" && hasValidChecksum(name, file) ? file.length : "damaged";
}
