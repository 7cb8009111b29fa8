import { newProgress, type World } from "../../../offline/world.ts";
import { useHardwareCrc } from "../../../platform/node/hardware-crc.ts";
import { listGroupFiles } from "../../../storage/member-dirs.ts";
import { type DefragmentationStage, defragment } from "../../../storage/restore/defragment.ts";
import { ToolError, Exit } from "../../../base/terminal/exit.ts";
import { humanBytes } from "../../../base/units.ts";
import { refuseLoss } from "../../../offline/check.ts";
import { type Command, type Invocation, textFlag } from "../invocation.ts";
import { toolErrorOf } from "../../../offline/failure.ts";
import { logInfo } from "../log.ts";
import { refuseRootForOtherOwner } from "../other-owner.ts";
import { openLocked } from "../../../offline/open-database.ts";

/** How the progress of each stage is shown. */
const STAGE_TEXTS: Readonly<Record<DefragmentationStage, string>> = {
  original: "checking pages",
  copying: "copying",
  copy: "checking the copy",
};

async function defragDirectory(world: World, dataDir: string, timeoutMs: number): Promise<void> {
  const dir = dataDir.replace(/\/+$/, "");
  const isSharded = world.disk.existsSync(`${dir}/shards`);
  await defragFile(world, `${isSharded ? `${dir}/shards/control` : dir}/member/snap/db`, timeoutMs);
  const groups = isSharded ? listGroupFiles(world.disk, `${dir}/shards/groups`) : [];
  for (const { path } of groups) await defragFile(world, path, timeoutMs);
}

async function defragFile(world: World, path: string, timeoutMs: number): Promise<void> {
  const { disk } = world;
  refuseRootForOtherOwner(() => [path]);
  const file = await openLocked(world, { path, timeoutMs, write: true });
  const progress = newProgress(world);
  try {
    refuseLoss(world, file, path);
    const { bytesBefore, bytesAfter } = defragment({
      disk,
      file,
      path,
      onProgress: (stage, done, total) => progress.show(STAGE_TEXTS[stage], done, total),
    });
    progress.end();
    logInfo(world, "finished defragmenting directory", {
      path,
      "current-db-size-bytes-diff": bytesAfter - bytesBefore,
      "current-db-size-bytes": bytesAfter,
      "current-db-size": humanBytes(bytesAfter),
    });
  } finally {
    progress.end();
    disk.closeSync(file);
  }
}

async function run({ flags, world }: Invocation): Promise<number> {
  const dataDir = textFlag(flags, "data-dir");
  // Reading the WAL is much of the work, and does not count as load by itself.
  useHardwareCrc();
  try {
    await defragDirectory(world, dataDir, flags.durationMs("timeout"));
    return Exit.ok;
  } catch (error) {
    const { message, exitCode } = toolErrorOf(error);
    const exit = exitCode === Exit.inDoubt ? exitCode : Exit.error;
    throw new ToolError(exit, `Failed to defragment etcd data[${dataDir}] (${message})`);
  }
}

/** `defrag --data-dir DIR`. */
export const DEFRAG: Command = {
  name: "defrag",
  summary: "Returns free space in a stopped member's database to the file system",
  flags: [{ name: "data-dir", type: "string", fallback: "", usage: "the member's data directory" }],
  required: ["data-dir"],
  argsMax: 0,
  run,
};
