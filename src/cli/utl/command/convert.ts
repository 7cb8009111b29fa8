import { byteText } from "../../../base/text.ts";
import { isLink } from "../../../platform/node/disk/file-status.ts";
import { isInside } from "../../../platform/node/system.ts";
import { resolved } from "../../../offline/creations.ts";
import { newProgress, type World } from "../../../offline/world.ts";
import { type Conversion, convertMember } from "../../../storage/encryption/convert.ts";
import { databasePathOf } from "../../../storage/encryption/directory.ts";
import { EncryptedDisk } from "../../../storage/encryption/encrypted-disk.ts";
import type { MasterKeys } from "../../../storage/encryption/header.ts";
import { listOwnFiles } from "../../../storage/encryption/own-files.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import { KEY_FLAGS } from "../../common/key-flags.ts";
import { masterKeysOf } from "../keys.ts";
import { refuseRootForOtherOwner } from "../other-owner.ts";
import { refuseOtherWal } from "../other-wal.ts";
import { logInfo } from "../log.ts";
import { lockFile } from "../../../offline/open-database.ts";
import { type Command, type Invocation, textFlag } from "../invocation.ts";

const KEY_LINE = /^[A-Za-z0-9+/]{43}/gmu;
/** Enough for a hundred keys. */
const KEY_FILE_BYTES_MAX = 8 * 1024;

/** All files in `dirs` are converted. A key that is encrypted with itself is lost. */
function refuseKeyIn(world: World, dirs: readonly string[], keyFile: string): void {
  const dir = dirs.find(
    (each) => isInside(keyFile, each) || isInside(resolved(world, keyFile), resolved(world, each)),
  );
  if (keyFile === "" || dir === undefined) return;
  const message = `the key file is inside ${dir}, whose files are all converted; move it out first`;
  throw new ToolError(Exit.error, message);
}

/** A key file that was given through a pipe or a command shows only by its content. */
function refuseKeyAmong({ disk }: World, files: readonly string[], keys: MasterKeys): void {
  const isKey = (text: string): boolean =>
    keys.ids.includes(keys.ciphers.keyId(Buffer.from(text, "base64")));
  for (const path of files) {
    const file = disk.openSync(path, {});
    const bytes = disk.sizeSync(file);
    const content = Buffer.alloc(bytes > KEY_FILE_BYTES_MAX ? 0 : bytes);
    disk.readSync(file, content, 0);
    disk.closeSync(file);
    if (byteText(content).match(KEY_LINE)?.some(isKey) === true)
      throw new ToolError(Exit.error, `${path} has the key, and would be converted; move it out`);
  }
}

async function run(direction: Conversion["direction"], { flags, world }: Invocation) {
  const keys = await masterKeysOf(flags);
  if (keys === null) {
    const needed = "--encryption-key-file or --encryption-key-command";
    throw new ToolError(Exit.badArgs, `${direction} requires ${needed}`);
  }
  const dataDir = textFlag(flags, "data-dir").replace(/\/+$/, "");
  const walDir = textFlag(flags, "wal-dir").replace(/\/+$/, "") || `${dataDir}/member/wal`;
  const dirs = [`${dataDir}/member`, `${dataDir}/shards`, walDir];
  refuseKeyIn(world, dirs, textFlag(flags, "encryption-key-file"));
  refuseRootForOtherOwner(() => {
    const own = listOwnFiles(world.disk, { dataDir, walDir, isLink });
    return [dataDir, ...own.dirs, ...own.files];
  });
  refuseKeyAmong(world, listOwnFiles(world.disk, { dataDir, walDir, isLink }).files, keys);
  const path = databasePathOf(world.disk, { dataDir, walDir });
  const lock = await lockFile(world, { path, timeoutMs: flags.durationMs("timeout"), write: true });
  const progress = newProgress(world);
  try {
    const readable = new EncryptedDisk(world.disk, keys, { readsPlainFiles: true });
    refuseOtherWal(readable, { dataDir, walDir });
    const files = convertMember({
      disk: world.disk,
      keys,
      direction,
      dataDir,
      walDir,
      isLink,
      onProgress: (file, done, total) => progress.show(file.split("/").at(-1)!, done, total),
    });
    progress.end();
    logInfo(world, `${direction}ed directory`, { "data-dir": dataDir, "converted-files": files });
    return Exit.ok;
  } finally {
    progress.end();
    world.disk.closeSync(lock);
  }
}

function conversion(name: Conversion["direction"], summary: string): Command {
  return {
    name,
    summary,
    flags: [
      { name: "data-dir", type: "string", fallback: "", usage: "the member's data directory" },
      {
        name: "wal-dir",
        type: "string",
        fallback: "",
        usage: "WAL directory, if outside the data directory",
      },
      ...KEY_FLAGS,
    ],
    required: ["data-dir"],
    argCount: 0,
    run: (invocation) => run(name, invocation),
  };
}

/** The command `encrypt --data-dir DIR`, which etcdutl does not have. */
export const ENCRYPT = conversion("encrypt", "Encrypts the files of a stopped member");
/** The command `decrypt --data-dir DIR`, which etcdutl does not have. */
export const DECRYPT = conversion("decrypt", "Decrypts a stopped member's files to etcd's format");
