import { checkWithProgress } from "../../../offline/check.ts";
import { ToolError, Exit } from "../../../base/terminal/exit.ts";
import { type Command, type Invocation, textFlag } from "../invocation.ts";
import { DAMAGE_REMEDY } from "../../../offline/failure.ts";
import { openSource } from "../../../offline/source/open-source.ts";
import { formatOf, reportText } from "../print/print.ts";

async function run({ args, flags, world }: Invocation): Promise<number> {
  const path = args[0]!;
  const format = formatOf(textFlag(flags, "write-out"));
  using source = await openSource(world, { path, lockTimeoutMs: flags.durationMs("timeout") });
  const report = checkWithProgress(world, source.file, path);
  world.out(reportText(path, report, format));
  const count = report.problems.length;
  if (count === 0) return Exit.ok;
  const what = count === 1 ? "1 problem" : `${count} problems`;
  const remedy = `use another snapshot, or another member. ${DAMAGE_REMEDY}`;
  throw new ToolError(Exit.error, `${path} has ${what}: ${remedy}`);
}

/** The command `check FILE`, which etcdutl does not have. */
export const CHECK: Command = {
  name: "check",
  args: "<filename>",
  summary: "Lists all problems in a snapshot or a database file",
  argCount: 1,
  run,
};
