// The command line of an export. `src/key-file` has the format.

import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import { ProgressBar } from "../../../base/terminal/progress.ts";
import { fromByteString, rawBytes, toByteString } from "../../../base/text.ts";
import { writeKeyFile } from "../../../key-file/lines.ts";
import type { Kv } from "../../../remote-store/store.ts";
import { boundedFlag } from "../command/key-args.ts";
import { endpointsOfOneCluster } from "../command/one-cluster.ts";
import { type Session, withErrorTexts, withSession } from "../command/session.ts";
import { type KeySet, pinKeys, RESPONSE_BYTES_MAX, scan } from "../explore/scan.ts";
import type { Command, Invocation } from "../io.ts";
import { kvOf } from "../undo/client-store.ts";

async function* kvsOf(keys: KeySet): AsyncGenerator<Kv> {
  for await (const each of scan(keys)) yield kvOf(each);
}

/** Turns the failure of a file operation into a ToolError. */
function onFile<T>(operation: () => T): T {
  try {
    return operation();
  } catch (error) {
    throw new ToolError(Exit.error, toByteString((error as Error).message));
  }
}

async function exportKeys({ args, flags, io }: Invocation, session: Session): Promise<number> {
  const [prefix = ""] = args;
  const revision = boundedFlag(flags, "rev", 0);
  const path = fromByteString(flags.text("output"));
  const { kv } = await session.client(await endpointsOfOneCluster(session, io));
  const { timeoutMs } = session;
  io.omitTextForms?.();
  const keys = await pinKeys({ kv, prefix: rawBytes(prefix), revision, timeoutMs });
  const file = path === "-" ? null : onFile(() => io.newFile(path));
  const progress = new ProgressBar(io);
  try {
    const count = await writeKeyFile(prefix, kvsOf(keys), (text, done) => {
      if (file === null) {
        // Standard output may be the same terminal.
        progress.end();
        io.out(toByteString(text));
      } else onFile(() => file.write(Buffer.from(text)));
      progress.show("exporting keys", done, keys.count);
    });
    if (count === 0 && onFile(() => file?.wouldReplace()) === true) {
      const remedy = "Check the prefix, or delete the file first";
      throw new ToolError(Exit.error, `found no keys, so the output file was kept. ${remedy}`);
    }
    onFile(() => file?.finish());
    progress.end();
    io.err(`Exported ${count} ${count === 1 ? "key" : "keys"} at revision ${keys.revision}.\n`);
    return Exit.ok;
  } finally {
    progress.end();
    file?.discard();
  }
}

function runExport({ args, flags, io }: Invocation): Promise<number> {
  if (args.length > 1) {
    throw new ToolError(Exit.badArgs, "export takes one prefix. Name the file with --output FILE");
  }
  // The prompt would otherwise go to standard output, and so into the export.
  const promptSecret = (prompt: string): Promise<string> => {
    io.err(prompt);
    return io.promptSecret("").finally(() => io.err("\n"));
  };
  const invocation = { args, flags, io: { ...io, promptSecret } };
  const body = (session: Session) => withErrorTexts(() => exportKeys(invocation, session));
  return withSession(invocation, body, { maxReceiveBytes: RESPONSE_BYTES_MAX });
}

/** The command `export`. `--output` replaces its file only on success, and never with no keys. */
export const EXPORT: Command = {
  name: "export",
  args: "[prefix]",
  summary: "Writes the keys of a prefix, at one revision, as JSON Lines",
  group: "Key-value commands",
  flags: [
    {
      name: "output",
      short: "o",
      type: "string",
      fallback: "-",
      usage: "file to write, readable only by you; - is standard output",
    },
    { name: "rev", type: "int64", fallback: "0", usage: "revision to export (0: current)" },
    { name: "prefix", type: "bool", fallback: "true", usage: "accepted as in get; has no effect" },
  ],
  run: runExport,
};
