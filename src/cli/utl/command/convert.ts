import { isInside } from "../../../platform/node/system.ts";
import { resolved } from "../../../offline/creations.ts";
import { newProgress, type World } from "../../../offline/world.ts";
import { type Conversion, convertMember } from "../../../storage/encryption/convert.ts";
import { databasePathOf, listMember } from "../../../storage/encryption/directory.ts";
import { dataFolderOf, type MemberDirs, replicaDirsOf } from "../../../storage/member-dirs.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import { KEY_FLAGS } from "../../common/key-flags.ts";
import { masterKeysOf } from "../keys.ts";
import { logInfo } from "../log.ts";
import { lockFile } from "../../../offline/open-database.ts";
import { type Command, type Invocation, textFlag } from "../invocation.ts";

/** All files in `dirs` are converted. A key that is encrypted with itself is lost. */
function refuseKeyIn(world: World, dirs: readonly string[], keyFile: string): void {
  const dir = dirs.find(
    (each) => isInside(keyFile, each) || isInside(resolved(world, keyFile), resolved(world, each)),
  );
  if (keyFile === "" || dir === undefined) return;
  const message = `the key file is inside ${dir}, whose files are all converted; move it out first`;
  throw new ToolError(Exit.error, message);
}

/** The names that a member makes in its WAL directory. */
const WAL_ENTRY = /^(.*\.(wal|tmp|broken)|damaged|\.converting|lost\+found)$/u;

/**
 * A conversion rewrites every file that it lists. So it must not follow a link out of the member,
 * which the member's user could plant for root, nor take other files in `--wal-dir` for its own.
 */
function refuseForeignFiles(world: World, member: MemberDirs): void {
  const { disk } = world;
  const { dataDir, walDir } = replicaDirsOf(disk, member);
  const refuse = (path: string, why: string): never => {
    const remedy = "Move it away, and run this command again";
    throw new ToolError(Exit.error, `${path} ${why}, and must not be converted. ${remedy}`);
  };
  const names = disk.existsSync(walDir) ? disk.listSync(walDir) : [];
  const foreign = names.find((name) => !WAL_ENTRY.test(name));
  if (foreign !== undefined && names.some((name) => name.endsWith(".wal")))
    refuse(`${walDir}/${foreign}`, "is no file of a WAL");
  // These three may be links to other volumes.
  const roots = [dataFolderOf(disk, member), `${dataDir}/member/snap`, walDir];
  const places = roots.map((root) => resolved(world, root));
  const { dirs, files } = listMember(disk, member);
  for (const path of [...dirs, ...files]) {
    const real = resolved(world, path);
    if (!places.some((place) => isInside(real, place))) refuse(path, `is a link to ${real}`);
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
  const path = databasePathOf(world.disk, { dataDir, walDir });
  const lock = await lockFile(world, { path, timeoutMs: flags.durationMs("timeout"), write: true });
  const progress = newProgress(world);
  try {
    refuseForeignFiles(world, { dataDir, walDir });
    const files = convertMember({
      disk: world.disk,
      keys,
      direction,
      dataDir,
      walDir,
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
