// A restore file is a sequence of parts, each a length and a sealed envelope of a backup. The first
// part is the plan, and the others are the database (docs/design/restore.md#the-format).

import { Exit, ToolError } from "../../base/terminal/exit.ts";
import type { Disk, FileId } from "../../platform/disk.ts";
import {
  type BackupKeys,
  DamagedBackupError,
  isSealed,
  seal,
  unseal,
} from "../../programs/backup/envelope.ts";
import { FILE_BYTES } from "../../programs/backup/repository.ts";
import type { RestoreSource } from "../../storage/restore/restore-source.ts";
import type { MemberRecord } from "../../storage/schema/members.ts";

const VERSION = 1;
const LENGTH_BYTES = 4;
/** Enough of an envelope to recognize it. */
const MAGIC_BYTES = 8;
/** A part is FILE_BYTES before compression, so a greater length is damage. */
const PART_BYTES_MAX = 2 * FILE_BYTES;
/** The name that the plan is sealed under. It appears in errors about the key. */
const PLAN_NAME = "the restore file";

/** All that must be equal on the hosts of a restored cluster, besides the database. */
export interface RestorePlan {
  /** In ms since 1970. */
  readonly createdMs: number;
  /** The revision at which the restored cluster begins. */
  readonly revision: number;
  readonly clusterId: bigint;
  /** The voters, by id ascending. */
  readonly members: readonly MemberRecord[];
  /** The cluster that the restore replaces. */
  readonly source: RestoreSource;
}

/** An open file, and the keys that seal its parts. */
export interface SealedFile {
  readonly disk: Disk;
  readonly file: FileId;
  readonly path: string;
  readonly keys: BackupKeys;
}

/** A restore file whose plan has been read. */
export interface RestoreFile {
  readonly plan: RestorePlan;
  readonly databaseBytes: number;
  /** Checks the rest of the file while it writes the database. @throws ToolError, DiskError */
  unpack(disk: Disk, path: string): Promise<void>;
}

/** Binds a part to its position and its plan, so that parts cannot be swapped. */
function partName({ clusterId, revision }: RestorePlan, offset: number): string {
  return `${clusterId.toString(16)} ${revision} ${offset}`;
}

/** Fills the empty file `target` durably, with the open database `from`. @throws DiskError */
export async function writeRestoreFile(
  target: SealedFile,
  plan: RestorePlan,
  from: { readonly disk: Disk; readonly file: FileId },
): Promise<void> {
  let end = 0;
  const append = async (name: string, content: Uint8Array): Promise<void> => {
    const sealed = await seal(name, content, target.keys);
    const part = Buffer.concat([Buffer.alloc(LENGTH_BYTES), sealed]);
    part.writeUInt32LE(sealed.length);
    target.disk.writeSync(target.file, part, end);
    end += part.length;
  };
  const databaseBytes = from.disk.sizeSync(from.file);
  const json = JSON.stringify({ version: VERSION, databaseBytes, plan }, (_, value: unknown) =>
    typeof value === "bigint" ? value.toString(16) : value,
  );
  await append(PLAN_NAME, Buffer.from(json));
  for (let offset = 0; offset < databaseBytes; offset += FILE_BYTES) {
    const pages = new Uint8Array(Math.min(FILE_BYTES, databaseBytes - offset));
    from.disk.readSync(from.file, pages, offset);
    await append(partName(plan, offset), pages);
  }
  target.disk.syncSync(target.file);
}

/** Reads the plan. @throws ToolError, DiskError; BackupError if the keys are not the file's. */
export async function readRestoreFile(source: SealedFile): Promise<RestoreFile> {
  const head = new Uint8Array(LENGTH_BYTES + MAGIC_BYTES);
  source.disk.readSync(source.file, head, 0);
  if (!isSealed(head.subarray(LENGTH_BYTES))) {
    const remedy = "Make one from a backup or a snapshot with skeinutl restore prepare.";
    throw new ToolError(Exit.error, `${source.path} is not a restore file. ${remedy}`);
  }
  const first = await readPart(source, PLAN_NAME, 0);
  const { version, databaseBytes, plan } = JSON.parse(first.content.toString(), parseIds) as {
    version: number;
    databaseBytes: number;
    plan: RestorePlan;
  };
  if (version !== VERSION) {
    const remedy = "Apply it with the version of Skein that has made it.";
    throw new ToolError(Exit.error, `${source.path} has an unknown format. ${remedy}`);
  }
  const unpack = async (disk: Disk, path: string): Promise<void> => {
    using files = new DisposableStack();
    const file = disk.openSync(path, { write: true, create: true, exclusive: true });
    files.defer(() => disk.closeSync(file));
    let part = first;
    for (let offset = 0; offset < databaseBytes; offset += part.content.length) {
      part = await readPart(source, partName(plan, offset), part.end);
      disk.writeSync(file, part.content, offset);
    }
    if (part.end !== source.disk.sizeSync(source.file)) throw damaged(source);
  };
  return { plan, databaseBytes, unpack };
}

/** The source's cluster id stays text, as in `member/restored-from`. */
function parseIds(this: object, key: string, value: unknown): unknown {
  const isId = key === "id" || (key === "clusterId" && "revision" in this);
  return isId ? BigInt(`0x${value as string}`) : value;
}

async function readPart(source: SealedFile, name: string, start: number) {
  const { disk, file, keys } = source;
  const length = Buffer.alloc(LENGTH_BYTES);
  disk.readSync(file, length, start);
  const sealed = new Uint8Array(Math.min(length.readUInt32LE(), PART_BYTES_MAX));
  disk.readSync(file, sealed, start + LENGTH_BYTES);
  try {
    return { content: await unseal(name, sealed, keys), end: start + LENGTH_BYTES + sealed.length };
  } catch (error) {
    throw error instanceof DamagedBackupError ? damaged(source) : error;
  }
}

function damaged({ path }: SealedFile): ToolError {
  const remedy = "Copy it again from the machine that has prepared it.";
  return new ToolError(Exit.error, `${path} is truncated or altered. ${remedy}`);
}
