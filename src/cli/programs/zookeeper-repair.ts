// `skein zookeeper repair`: makes a prefix usable again after another program has changed it.

import { EtcdError } from "../../client/index.ts";
import { explain } from "../../programs/zookeeper/instance.ts";
import { ZkDataError } from "../../programs/zookeeper/store/formats.ts";
import { StoreLink } from "../../programs/zookeeper/store/link.ts";
import { repair } from "../../programs/zookeeper/store/repair.ts";
import { Exit, ToolError } from "../../base/terminal/exit.ts";
import { type FlagSet, UsageError } from "../common/flags.ts";
import { writeOut } from "../common/output.ts";
import { CLIENT_FLAGS } from "./client-flags.ts";
import { flag, type ProgramCommand } from "./command.ts";
import { clientOptions, connect } from "./connect.ts";
import { PROCESS_FLAGS, runUntilSignal } from "./run-program.ts";
import { PREFIX_FLAG, prefixOf } from "./zookeeper-flags.ts";

const STDOUT = 1;
const STDERR = 2;

/** The subcommand. */
export const REPAIR_COMMAND: ProgramCommand = {
  name: "repair",
  summary: "Rolls the tree back to a revision, or salvages what is readable.",
  flags: [
    flag("to-revision", "int64", "0", "revision whose tree is kept; later writes are lost"),
    flag("accept-damage", "bool", "false", "keep what can be read, and drop the rest"),
    PREFIX_FLAG,
    ...CLIENT_FLAGS,
    ...PROCESS_FLAGS,
  ],
  argCount: 0,
  run: ({ flags }) =>
    runUntilSignal(flags, async (context) => {
      const client = connect(context, clientOptions(flags));
      const link = new StoreLink(client.namespace(prefixOf(flags)), context.platform.clock);
      context.signal.addEventListener("abort", link.end);
      const warn = (text: string): void => writeOut(STDERR, Buffer.from(`Warning: ${text}\n`));
      writeOut(STDOUT, Buffer.from(await runRepair(flags, link, warn)));
    }),
};

/** Returns the report. @throws UsageError, ToolError */
export async function runRepair(
  flags: FlagSet,
  link: StoreLink,
  warn: (text: string) => void,
): Promise<string> {
  const prefix = prefixOf(flags);
  const revision = Number(flags.number("to-revision"));
  const onDamage = flags.flag("accept-damage") ? warn : undefined;
  if (revision < 0 || (revision === 0 && !onDamage)) {
    throw new UsageError("give a positive --to-revision, or --accept-damage");
  }
  const result = await repair(link, { revision, onDamage }).catch((error: unknown) => {
    if (!(error instanceof ZkDataError || error instanceof EtcdError)) throw error;
    throw new ToolError(Exit.error, `cannot repair ${prefix}: ${explain(error)}`);
  });
  return (
    `Repaired ${prefix} with ${result.nodes} nodes. All sessions will expire.\n` +
    `Revision ${result.revision} has the keys as they were before.\n`
  );
}
