import { timeText } from "../../../offline/backup/times.ts";
import { type Backup, hasGap } from "../../../programs/backup/catalog.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import { renderTable } from "../../common/table.ts";
import { type Command, type Invocation, textFlag } from "../invocation.ts";
import { openSource, SOURCE_FLAGS } from "./source.ts";

const HEADER = ["BACKUP", "FROM", "TO", "REVISIONS", "SIZE"];
/** Missing files that are named for each backup. */
const MISSING_SHOWN_MAX = 10;

function rowOf({ id, start, end, storedBytes }: Backup): string[] {
  const size = `${(storedBytes / 1e6).toFixed(1)} MB`;
  if (end.revision < start.revision)
    return [id, timeText(start.timeMs), "snapshot only", `${end.revision}+`, size];
  const to = timeText(Math.max(start.timeMs, end.completeMs));
  return [id, timeText(start.timeMs), to, `${start.revision}-${end.revision}`, size];
}

function gapRow(previous: Backup, next: Backup): string[] {
  const { end } = previous;
  const first = end.revision + 1;
  const last = next.start.revision - 1;
  const unit = previous.isWatched || next.isWatched ? "revision" : "index";
  const isSame = previous.history === next.history && end[unit] <= next.start[unit];
  const revisions = !isSame ? "new history" : first <= last ? `${first}-${last}` : "-";
  return ["gap", timeText(end.completeMs), timeText(next.start.timeMs), revisions, "-"];
}

async function run(invocation: Invocation): Promise<number> {
  const { world, flags } = invocation;
  const { repository, backups } = await openSource(invocation);
  const isAfterGap = (at: number): boolean => at > 0 && hasGap(backups[at - 1]!, backups[at]!);
  const missing: string[][] = [];
  for (const backup of backups) missing.push(await repository.missingFiles(backup));
  if (textFlag(flags, "write-out") === "json") {
    const items = backups.map(({ id, clusterId, hasChanges, start, end, storedBytes }, at) => ({
      id,
      clusterId,
      hasChanges,
      followsGap: isAfterGap(at),
      storedBytes,
      from: { revision: start.revision, time: new Date(start.timeMs) },
      to: { revision: end.revision, time: new Date(Math.max(start.timeMs, end.completeMs)) },
      missingFiles: missing[at],
    }));
    world.out(`${JSON.stringify(items)}\n`);
  } else {
    const rows = backups.flatMap((backup, at) =>
      isAfterGap(at) ? [gapRow(backups[at - 1]!, backup), rowOf(backup)] : [rowOf(backup)],
    );
    world.out(renderTable({ header: HEADER, rows }));
  }
  const shown = missing.flatMap((names) => names.slice(0, MISSING_SHOWN_MAX));
  if (shown.length === 0) return Exit.ok;
  const more = missing.flat().length - shown.length;
  const names = shown.join(", ") + (more > 0 ? ` and ${more} more` : "");
  throw new ToolError(Exit.error, `files are missing: ${names}`);
}

/** The command `backup list`. */
export const LIST: Command = {
  name: "list",
  args: "--from <target>",
  summary: "Shows the revisions and times that can be restored, and gaps",
  flags: SOURCE_FLAGS,
  required: ["from"],
  argCount: 0,
  run,
};
