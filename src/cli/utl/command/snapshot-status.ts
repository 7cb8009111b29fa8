import { newProgress, type World } from "../../../offline/world.ts";
import { checkDatabase } from "../../../storage/bolt/pages/check.ts";
import { ScannedPages } from "../../../storage/restore/counted-pages.ts";
import {
  digestProblem,
  lengthProblem,
  scanSnapshot,
  SnapshotFileError,
  snapshotShape,
} from "../../../storage/restore/snapshot-file.ts";
import { readSnapshotStatus, type SnapshotStatus } from "../../../offline/snapshot-status.ts";
import { useHardwareCrcUnderLoad } from "../../../platform/node/hardware-crc.ts";
import { ToolError, Exit } from "../../../base/terminal/exit.ts";
import { warnOfLoss } from "../../../offline/check.ts";
import { type Command, type Invocation, textFlag } from "../invocation.ts";
import { refuseSharded } from "../../../offline/open-database.ts";
import { warnOfQueue } from "../../../offline/standby-queue.ts";
import { openSource } from "../../../offline/source/open-source.ts";
import { formatOf, statusText } from "../print/print.ts";

/** Reads the status. @throws SnapshotFileError for a damaged page or a wrong SHA-256. */
function statusOf(world: World, file: number, path: string): SnapshotStatus {
  const progress = newProgress(world);
  const pagesOf = (what: string): ScannedPages =>
    new ScannedPages(world.disk, file, path, (done, total) => progress.show(what, done, total));
  try {
    const { problems } = checkDatabase(pagesOf("checking pages"));
    if (problems.length > 0) {
      const found = `${problems.length} errors found.\n${problems.join("\n")}`;
      throw new SnapshotFileError(`snapshot file integrity check failed. ${found}`);
    }
    const { disk, newDigest } = world;
    const shape = snapshotShape(disk, file);
    const onProgress = (done: number, total: number) => progress.show("hashing", done, total);
    const scan = { disk, file, path, newDigest, onProgress };
    const problem =
      shape.digest === null
        ? lengthProblem(shape)
        : digestProblem(shape.digest, scanSnapshot(scan, shape.snapshotBytes, null));
    if (problem !== null) {
      throw new SnapshotFileError(`snapshot file integrity check failed. ${problem}`);
    }
    useHardwareCrcUnderLoad(world.clock);
    return readSnapshotStatus(pagesOf("reading pages"), world.hashSeed);
  } finally {
    progress.end();
  }
}

async function run({ args, flags, world }: Invocation): Promise<number> {
  const [path] = args;
  if (path === undefined || args.length !== 1) {
    throw new ToolError(Exit.badArgs, "snapshot status requires exactly one argument");
  }
  refuseSharded(world, path);
  using source = await openSource(world, { path, lockTimeoutMs: flags.durationMs("timeout") });
  // After opening the file, as etcdutl reports a missing file first.
  const format = formatOf(textFlag(flags, "write-out"));
  world.out(statusText(statusOf(world, source.file, path), format));
  warnOfLoss(world, source.file, path);
  warnOfQueue(world, source.file, path);
  return Exit.ok;
}

/** The command `snapshot status FILE`. */
export const STATUS: Command = {
  name: "status",
  args: "<filename>",
  summary: "Shows hash, revision, number of keys, size and version of a snapshot",
  run,
};
