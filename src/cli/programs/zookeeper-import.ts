// `skein zookeeper import`: copies the nodes of a stopped ZooKeeper into a cluster.

import type { Client } from "../../client/index.ts";
import { convert } from "../../programs/zookeeper/import/convert.ts";
import { readDirectories } from "../../programs/zookeeper/import/directories.ts";
import { ZkImportError } from "../../programs/zookeeper/import/files.ts";
import { zxidText } from "../../programs/zookeeper/import/recover.ts";
import { writeTree } from "../../programs/zookeeper/import/write.ts";
import { Exit, ToolError } from "../../base/terminal/exit.ts";
import { writeOut } from "../common/output.ts";
import { CLIENT_FLAGS } from "./client-flags.ts";
import { flag, type Invocation, type ProgramCommand } from "./command.ts";
import { clientOptions, connect } from "./connect.ts";
import { PROCESS_FLAGS, runUntilSignal } from "./run-program.ts";
import { PREFIX_FLAG, prefixOf } from "./zookeeper-flags.ts";

const STDOUT = 1;
const STDERR = 2;

/** The subcommand. */
export const IMPORT_COMMAND: ProgramCommand = {
  name: "import",
  args: "<dataDir>",
  summary: "Copies the nodes of a stopped ZooKeeper to an empty prefix.",
  flags: [
    flag("log-dir", "string", "", "the dataLogDir of zoo.cfg, if it has one"),
    flag("zxid", "int64", "0", "the Zxid that srvr showed last; refuses files that end before it"),
    flag("dry-run", "bool", "false", "only read and check the files"),
    PREFIX_FLAG,
    ...CLIENT_FLAGS,
    flag("command-timeout", "duration", "30s", "how long one request to the cluster may take"),
    ...PROCESS_FLAGS,
  ],
  argCount: 1,
  run: ({ args, flags }) =>
    runUntilSignal(flags, async (context) => {
      const timeoutMs = flags.durationMs("command-timeout");
      const client = connect(context, { ...clientOptions(flags), timeoutMs });
      const warn = (text: string): void => writeOut(STDERR, Buffer.from(`Warning: ${text}\n`));
      try {
        writeOut(
          STDOUT,
          Buffer.from(await runImport({ args, flags }, client, warn, context.signal)),
        );
      } catch (error) {
        throw error instanceof ZkImportError ? new ToolError(Exit.error, error.message) : error;
      }
    }),
};

/** Returns the report. @throws ZkImportError for the files, ToolError for the cluster. */
export async function runImport(
  { args, flags }: Invocation,
  client: Client,
  warn: (text: string) => void,
  signal: AbortSignal,
): Promise<string> {
  const prefix = prefixOf(flags);
  const isDry = flags.flag("dry-run");
  const recovered = readDirectories(args[0], flags.text("log-dir") || args[0], (text, doubt) => {
    if (doubt === undefined || flags.changed("zxid")) return warn(text);
    const remedy = "If all files are complete, pass the Zxid that srvr showed last as --zxid";
    throw new ZkImportError(`${text}. ${remedy}`);
  });
  if (recovered.zxid < flags.number("zxid")) {
    const ends = `the files end at zxid ${zxidText(recovered.zxid)}, before --zxid`;
    throw new ZkImportError(`${ends}. Copy the leader's newest log too`);
  }
  const tree = convert(recovered, warn);
  if (!isDry) {
    await writeTree(client, prefix, tree, signal).catch((error: Error) => {
      throw new ToolError(Exit.error, `cannot import: ${error.message}`);
    });
  }
  const time = new Date(recovered.timeMs).toISOString();
  return (
    `${isDry ? "Would import" : "Imported"} ${tree.records.length} nodes to ${prefix}\n` +
    `Ephemeral nodes left out: ${tree.ephemerals}\n` +
    `Last write: zxid ${zxidText(recovered.zxid)}, at ${time}\n`
  );
}
