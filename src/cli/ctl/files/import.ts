// The command line of an import. `src/key-file` reads the file and writes the keys.

import type { FileHandle } from "node:fs/promises";
import { setV8Option } from "../../../platform/node/assets.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import { ProgressBar } from "../../../base/terminal/progress.ts";
import { byteBuffer, fromByteString, toByteString } from "../../../base/text.ts";
import { type Client, EtcdError, ops } from "../../../client/index.ts";
import { type Entry, KeyFileError } from "../../../key-file/fields.ts";
import {
  importKeys,
  type ImportResult,
  type ImportTarget,
  type Outcome,
} from "../../../key-file/import.ts";
import { type KeyFile, openKeyFile } from "../../../key-file/open.ts";
import { renamed } from "../../../key-file/rename.ts";
import { UncheckedPutError } from "../../../remote-store/write.ts";
import { endpointsOfOneCluster } from "../command/one-cluster.ts";
import { errorText, type Session, withErrorTexts, withSession } from "../command/session.ts";
import { RESPONSE_BYTES_MAX, word } from "../explore/scan.ts";
import { SHOW_SECRETS_FLAG, ValuePrinter } from "../explore/values.ts";
import type { Command, Invocation } from "../io.ts";
import { unsupported } from "../print/printer.ts";
import { clientStore, kvOf } from "../undo/client-store.ts";
import { openInput } from "./input.ts";

/** The exit code if some keys do not get the file's value, as for `undo`. */
const EXIT_LEFT_OUT = 6;
const UNCHANGED = "Nothing was changed.";
const POLICIES: readonly string[] = ["skip", "overwrite", "fail"];
const LEFT_OUT: Readonly<Partial<Record<Outcome, string>>> = {
  conflict: "exists with another value or a lease; see --on-conflict",
  leased: "had a lease; see --include-leased",
  tooLarge: "is above --max-request-bytes of the server or of skeinctl",
};

function clientTarget(client: Client, timeoutMs: number): ImportTarget {
  return {
    store: clientStore(client, timeoutMs),
    async read(keys, revision) {
      const success = keys.map((key) => ops.get(byteBuffer(key), { revision }));
      const { responses } = await client.kv.runTxn({ success }, { timeoutMs });
      return responses.map((each) => {
        const kv = each.kind === "range" ? each.result.kvs[0] : undefined;
        return kv && kvOf(kv);
      });
    },
  };
}

/** The text of an expected failure. It throws any other error again. */
function causeOf(error: unknown): string {
  if (error instanceof EtcdError) return errorText(error);
  if (error instanceof UncheckedPutError) return error.message;
  const isFromSystem = error instanceof Error && "syscall" in error;
  if (error instanceof KeyFileError || isFromSystem) return toByteString(error.message);
  throw error;
}

function leftOutOf({ counts }: ImportResult): number {
  return counts.conflict + counts.leased + counts.tooLarge;
}

function summaryOf(result: ImportResult): string {
  const { created, overwritten, unchanged } = result.counts;
  const written = `${created} created, ${overwritten} overwritten`;
  return `${written}, ${unchanged} unchanged, ${leftOutOf(result)} left out`;
}

async function checkedFile({ flags, io }: Invocation, input: FileHandle): Promise<KeyFile> {
  const opening = openKeyFile(async (offset, length) => {
    const { buffer, bytesRead } = await input.read(Buffer.allocUnsafe(length), 0, length, offset);
    return buffer.subarray(0, bytesRead);
  });
  const file = await new ProgressBar(io).during("checking the file", opening);
  if (!flags.changed("to-prefix")) return file;
  const from = flags.changed("from-prefix") ? flags.text("from-prefix") : null;
  return renamed(file, from, flags.text("to-prefix"));
}

async function importFile(
  { flags, io }: Invocation,
  file: KeyFile,
  target: ImportTarget,
): Promise<number> {
  const policy = flags.text("on-conflict");
  const showsAll = flags.flag("dry-run");
  const values = new ValuePrinter(flags);
  const signal = io.interruption();
  const lineOf = (entry: Entry, outcome: Outcome): string => {
    const reason = LEFT_OUT[outcome];
    if (reason !== undefined) return `! ${word(entry.key, values.isHex)} ${reason}\n`;
    if (!showsAll || outcome === "unchanged") return "";
    const sign = outcome === "created" ? "+" : "~";
    return `${sign} ${word(entry.key, values.isHex)} ${values.inline(entry)}\n`;
  };
  const pass = async (isDryRun: boolean, only?: Outcome): Promise<ImportResult> => {
    const progress = new ProgressBar(io);
    let done = 0;
    const result = await importKeys(file, {
      target,
      overwrites: policy === "overwrite",
      includesLeased: flags.flag("include-leased"),
      isDryRun,
      signal,
      onKey(entry, outcome) {
        progress.show(isDryRun ? "comparing keys" : "importing keys", ++done, file.count);
        const line = (only ?? outcome) === outcome ? lineOf(entry, outcome) : "";
        if (line === "") return;
        progress.end();
        io.out(line);
      },
    });
    progress.end();
    const { error, uncertain } = result;
    if (error === null) return result;
    const doubt = uncertain === 0 ? "" : ` ${uncertain} more may have been written.`;
    const state = `So far: ${summaryOf(result)}.${doubt} To continue, run the command again.`;
    const cause = error === signal.reason ? "interrupted" : causeOf(error);
    throw new ToolError(Exit.error, `${cause}. ${isDryRun ? UNCHANGED : state}`);
  };
  if (policy === "fail" && (await pass(true, "conflict")).counts.conflict > 0) {
    throw new ToolError(Exit.error, `some keys are in conflict. ${UNCHANGED}`);
  }
  const result = await pass(showsAll);
  io.out(`${showsAll ? "Dry run" : "Imported"}: ${summaryOf(result)}.\n`);
  return leftOutOf(result) === 0 ? Exit.ok : EXIT_LEFT_OUT;
}

async function openAndImport(invocation: Invocation, session: Session): Promise<number> {
  const { args, flags, io } = invocation;
  if (flags.text("write-out") !== "simple") unsupported(flags.text("write-out"));
  const refuse = (error: unknown): never => {
    throw new ToolError(Exit.badInput, `cannot import ${args[0]}: ${causeOf(error)}. ${UNCHANGED}`);
  };
  await using input = await openInput(fromByteString(args[0]!), io).catch(refuse);
  const file = await checkedFile(invocation, input).catch(refuse);
  const client = await session.client(await endpointsOfOneCluster(session, io));
  if (!flags.flag("dry-run")) io.tolerateLostOutput?.();
  return await importFile(invocation, file, clientTarget(client, session.timeoutMs));
}

function runImport(invocation: Invocation): Promise<number> {
  const { args, flags } = invocation;
  if (args.length !== 1) {
    throw new ToolError(Exit.badArgs, "import takes one file, or - for standard input");
  }
  if (!POLICIES.includes(flags.text("on-conflict"))) {
    throw new ToolError(Exit.badArgs, `--on-conflict must be one of ${POLICIES.join(", ")}`);
  }
  if (flags.changed("from-prefix") && !flags.changed("to-prefix")) {
    throw new ToolError(Exit.badArgs, "--from-prefix needs --to-prefix");
  }
  // An import keeps little, but allocates so fast that V8 would keep growing its young generation.
  setV8Option("--semi-space-growth-factor=1");
  const body = (session: Session) => withErrorTexts(() => openAndImport(invocation, session));
  return withSession(invocation, body, { maxReceiveBytes: RESPONSE_BYTES_MAX });
}

/**
 * The command `import`. It needs read and write permission. Formats other than an export must fit
 * in memory. Overwriting a key also replaces its lease.
 */
export const IMPORT: Command = {
  name: "import",
  args: "<file>",
  summary: "Writes the keys of an export, of get -w json, or of a flat JSON object",
  group: "Key-value commands",
  flags: [
    { name: "dry-run", type: "bool", fallback: "false", usage: "only show the keys and values" },
    {
      name: "on-conflict",
      type: "string",
      fallback: "skip",
      usage: "for a key that has another value: skip, overwrite, or fail before any write",
    },
    { name: "to-prefix", type: "string", fallback: "", usage: "new prefix of the keys" },
    {
      name: "from-prefix",
      type: "string",
      fallback: "",
      usage: "prefix that --to-prefix replaces (default: the one that was exported)",
    },
    {
      name: "include-leased",
      type: "bool",
      fallback: "false",
      usage: "also write keys that had a lease, as permanent keys",
    },
    SHOW_SECRETS_FLAG,
  ],
  run: runImport,
};
