import {
  dataDirOf,
  findingBesideLog,
  judgeWithProgress,
  recoverCommandFor,
  snapshotIndexIn,
} from "../../../offline/check.ts";
import { ToolError, Exit } from "../../../base/terminal/exit.ts";
import { type Command, type Invocation, textFlag } from "../invocation.ts";
import { resolved } from "../../../offline/creations.ts";
import { DAMAGE_REMEDY } from "../../../offline/failure.ts";
import { openSource } from "../../../offline/source/open-source.ts";
import { formatOf, reportText } from "../print/print.ts";
import { doubtedCopyOf, hasStandingDoubt } from "../../../storage/member-dirs.ts";
import { keyFlagsOf } from "./recover.ts";

const COPIED_SNAPSHOT =
  "it is a snapshot that was copied here without a restore, so it may not fit the WAL";

async function run({ args, flags, world }: Invocation): Promise<number> {
  const path = args[0]!;
  const format = formatOf(textFlag(flags, "write-out"));
  using source = await openSource(world, { path, lockTimeoutMs: flags.durationMs("timeout") });
  const dataDir = dataDirOf(path) ?? dataDirOf(resolved(world, path));
  const found = judgeWithProgress(world, source.file, path, snapshotIndexIn(world, dataDir));
  const isCopied = dataDir !== null && found.digest === "right";
  const isWhole = dataDir !== null && found.problems.length === 0;
  const lost = isWhole ? findingBesideLog(world, source.file, dataDir) : null;
  const unread = lost?.kind === "warning" ? lost.text : null;
  const isDoubted = lost?.kind === "doubt" || lost?.kind === "doubted value";
  const judged = {
    ...found,
    problems: lost?.kind === "problem" ? [lost.text] : found.problems,
    doubt: found.doubt ?? (isDoubted ? lost.text : null),
    warning: isCopied ? COPIED_SNAPSHOT : (found.warning ?? unread),
  };
  // The writes after such a start have overwritten the evidence, and have not undone the loss.
  const hasCopy = dataDir !== null && hasStandingDoubt(world.disk, dataDir);
  const copy = hasCopy ? doubtedCopyOf(dataDir) : null;
  const earlier = `it has probably lost keys, so a server made the copy ${copy} at startup`;
  const report = hasCopy ? { ...judged, doubt: earlier } : judged;
  if (report.warning !== null) {
    const advice =
      report.warning === unread
        ? `If no server starts on it, run: ${recoverCommandFor(dataDir!, keyFlagsOf(flags))}`
        : "Compare its keys with another member or a backup.";
    world.err(`Warning: ${path}: ${report.warning}. ${advice}\n`);
  }
  world.out(reportText(path, report, format));
  const count = report.problems.length;
  if (count === 0 && report.doubt === null) {
    return report.warning === null ? Exit.ok : Exit.inconclusive;
  }
  if (count === 0) {
    const command = recoverCommandFor(copy ?? dataDir ?? path, keyFlagsOf(flags));
    const advice = hasCopy
      ? "To dismiss this warning, move the copy out of the data directory"
      : "Do not start etcd on it, because each write can overwrite them";
    const isOnlyValue = !hasCopy && found.doubt === null && lost?.kind === "doubted value";
    const finding = isOnlyValue
      ? "lost a part of a value, and a server would not notice that. To get it back"
      : `lost keys. ${advice}. To get them back`;
    throw new ToolError(Exit.inDoubt, `${path} has probably ${finding}, run: ${command}`);
  }
  const what = count === 1 ? "1 problem" : `${count} problems`;
  const remedy = `use another snapshot, or another member. ${DAMAGE_REMEDY}`;
  const command = recoverCommandFor(dataDir ?? path, keyFlagsOf(flags));
  const isDatabase = dataDir !== null || report.digest === "absent";
  const last = isDatabase ? ` Without either, get the data out with: ${command}` : "";
  throw new ToolError(Exit.error, `${path} has ${what}: ${remedy}${last}`);
}

/** The command `check FILE`, which etcdutl does not have. */
export const CHECK: Command = {
  name: "check",
  args: "<filename>",
  summary: "Lists all problems in a snapshot or a database file",
  argCount: 1,
  run,
};
