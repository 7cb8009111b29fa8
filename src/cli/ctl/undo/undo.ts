// The command line of an undo. `programs/keyspace` plans and applies it.

import { EtcdError, prefixEnd } from "../../../client/index.ts";
import { NamespaceError } from "../../../programs/keyspace/namespace/deletion.ts";
import type { KeyRange } from "../../../programs/keyspace/store.ts";
import { applyUndo } from "../../../programs/keyspace/undo-apply.ts";
import { planUndo } from "../../../programs/keyspace/undo-plan.ts";
import { Exit, ToolError } from "../../common/exit.ts";
import type { FlagSet, FlagSpec } from "../../common/flags.ts";
import { KEY_FLAGS } from "../../common/key-flags.ts";
import { ProgressBar } from "../../common/progress.ts";
import { SOURCE_FLAGS } from "../../utl/backup/source.ts";
import { boundedFlag, checkRangeFlags, keyBytes } from "../command/key-args.ts";
import { type Session, withSession } from "../command/session.ts";
import { RESPONSE_BYTES_MAX } from "../explore/scan.ts";
import type { Command, Invocation } from "../io.ts";
import { unsupported } from "../print/printer.ts";
import { byteText } from "../print/simple.ts";
import { clientStore } from "./client-store.ts";
import { isFile } from "../snapshot/flags.ts";
import { NAMESPACE_FLAGS, namespacePreview } from "./namespace.ts";
import {
  historySource,
  type Preview,
  type Previewed,
  type UndoContext,
  type UndoSource,
} from "./source.ts";
import * as texts from "./texts.ts";
import { SHOW_SECRETS_FLAG, ValuePrinter } from "../explore/values.ts";

/** The result differs from the preview. `diff` has the same exit code for differences. */
const EXIT_SKIPPED = 6;
const UNCHANGED = "Nothing was changed.";

const FROM_FLAGS: readonly FlagSpec[] = [
  {
    name: "from",
    type: "string",
    fallback: "",
    usage: "snapshot file, or a backup's directory or s3://BUCKET/PREFIX",
  },
  ...SOURCE_FLAGS.filter(({ name }) => name !== "from"),
  ...KEY_FLAGS,
  {
    name: "other-cluster",
    type: "bool",
    fallback: "false",
    usage: "with --from: accept a source of another cluster or history",
  },
  {
    name: "to-time",
    type: "string",
    fallback: "",
    usage: "with --from: an age such as 10m, or a time such as 2026-01-02T15:04:05Z",
  },
  {
    name: "temp-dir",
    type: "string",
    fallback: "",
    usage: "with --from: directory with capacity for the database (default: the system's)",
  },
];

function refuse(text: string): never {
  throw new ToolError(Exit.badArgs, text);
}

function checkGoal(flags: FlagSet): void {
  const from = flags.text("from");
  const isFromFile = isFile(from) === true;
  if (isFromFile && (flags.changed("to-time") || flags.changed("backup"))) {
    refuse("--to-time and --backup need a backup; with a snapshot file, use --to-revision");
  }
  const goals = ["to-revision", "to-time"].filter((name) => flags.changed(name)).length;
  if (goals === 0 && from !== "" && !from.includes("://") && isFile(from) === null) {
    throw new ToolError(
      Exit.error,
      `cannot find ${from}; --from takes a snapshot file or a backup`,
    );
  }
  if (goals === 2 || (goals === 0 && !isFromFile && !flags.changed("namespace"))) {
    refuse("give either --to-revision, or --from and --to-time, or --from and a snapshot file");
  }
  if (flags.changed("to-revision")) boundedFlag(flags, "to-revision", 1);
  const stray = FROM_FLAGS.find(({ name }) => flags.changed(name));
  if (stray !== undefined && !flags.changed("from")) {
    refuse(`--${stray.name} needs a backup: add --from, or use only --to-revision`);
  }
}

function rangeOf({ args, flags }: Invocation): KeyRange {
  const [start, end] = args;
  if (start === undefined || args.length > 2) {
    refuse("undo takes a key, a key and a range end, --prefix and a prefix, or --namespace");
  }
  const stray = NAMESPACE_FLAGS.find(({ name }) => flags.changed(name));
  if (stray !== undefined) refuse(`--${stray.name} needs --namespace`);
  checkRangeFlags(flags);
  const { key, range } = keyBytes(args, flags);
  if (range.fromKey) return { start, end: "" };
  if (range.prefix) return { start, end: byteText(prefixEnd(key)).replace(/^\0$/, "") };
  if (start === "") refuse("the key is empty; for all keys, use --prefix ''");
  if (end !== undefined && end <= start) refuse("the range end must be greater than the key");
  return { start, end: end ?? `${start}\0` };
}

/** Stops waiting for `work` when `signal` aborts. Only for work that writes nothing. */
function unlessAborted<T>(work: Promise<T>, signal: AbortSignal): Promise<T> {
  return new Promise((resolve, reject) => {
    work.then(resolve, reject);
    signal.throwIfAborted();
    signal.addEventListener("abort", () => reject(signal.reason as Error));
  });
}

async function confirm({ flags, io }: Invocation, signal: AbortSignal): Promise<boolean> {
  if (flags.flag("yes")) return true;
  io.err("Apply these changes? [y/N] ");
  const answer = (await unlessAborted(io.readLine(), signal)) ?? (await io.readAll());
  if (!io.isTerminal || !answer.endsWith("\n")) io.err("\n");
  return /^y(es)?$/i.test(answer.trim());
}

/** The preview of an undo of the key or range in the arguments. @throws ToolError */
function rangePreview(invocation: Invocation): Preview {
  const keys = rangeOf(invocation);
  return async ({ flags, io, store, signal }, source) => {
    const { scan, isForeign } = await source.open(keys);
    const onlyCreates = flags.flag("only-create");
    const undo = { store, keys, signal, past: () => scan(keys), isForeign, onlyCreates };
    const [progress, values] = [new ProgressBar(io), new ValuePrinter(flags)];
    const planning = planUndo(undo, (change) => {
      progress.end();
      io.out(texts.changeLine(change, values) + values.changes(change.current, change.past));
    });
    const plan = await progress.during("comparing keys", planning);
    io.out(texts.planText(plan));
    return { plan, epilogue: "" };
  };
}

async function sourceOf(context: UndoContext): Promise<UndoSource> {
  if (!context.flags.changed("from")) return historySource(context);
  const { backupSource, fileSource } = await import("./stored-sources.ts");
  return isFile(context.flags.text("from")) ? fileSource(context) : backupSource(context);
}

async function show(
  { args, flags, io }: Invocation,
  session: Session,
  preview: Preview,
  signal: AbortSignal,
): Promise<Previewed> {
  const { timeoutMs } = session;
  const client = await session.client();
  const store = clientStore(client, timeoutMs);
  let warnings = "";
  const warn = (text: string): void => void (warnings += `Warning: ${text}\n`);
  const context = { args, flags, io, client, store, timeoutMs, signal, warn };
  const previewed = await preview(context, await sourceOf(context));
  // Above a long preview, nobody would see them.
  io.err(warnings);
  return previewed;
}

async function apply(invocation: Invocation, { plan, epilogue }: Previewed): Promise<number> {
  const { flags, io } = invocation;
  const progress = new ProgressBar(io);
  const print = (text: string): void => {
    progress.end();
    io.out(text);
  };
  const result = await applyUndo(plan, {
    // Before the first write, so that a process that is killed has printed it too.
    onStart(revision) {
      if (flags.changed("namespace")) return;
      const command = texts.undoCommand(invocation, revision);
      print(`To undo this undo, run with the same connection flags:\n  ${command}\n`);
    },
    onProgress: (written) => progress.show("writing keys", written, plan.writes),
    onSkip: (key, reason) => print(texts.skipLine(key, reason, flags.flag("hex"))),
    confirmSplit() {
      print(texts.NOT_ATOMIC);
      return confirm(invocation, plan.signal);
    },
  });
  print(texts.resultText(result) + epilogue);
  if (result.error === null) {
    return result.written === plan.writes && result.skipped.changed === 0 ? Exit.ok : EXIT_SKIPPED;
  }
  // An age means a later time in each run.
  const how = flags.changed("to-time") ? " with the backup's revision as --to-revision" : "";
  const remedy = `To continue, run the command again${how}.`;
  throw new ToolError(Exit.error, texts.failureText(result.error, remedy));
}

async function undo(invocation: Invocation, session: Session, preview: Preview): Promise<number> {
  const { flags, io } = invocation;
  if (flags.text("write-out") !== "simple") unsupported(flags.text("write-out"));
  const stop = new AbortController();
  const { signal } = stop;
  io.interruption().addEventListener("abort", () => stop.abort(new Error("interrupted")));
  try {
    const previewed = await unlessAborted(show(invocation, session, preview, signal), signal);
    if (previewed.plan.writes === 0) return Exit.ok;
    if (flags.flag("dry-run")) {
      io.out(`This was a dry run. ${UNCHANGED}\n`);
      return Exit.ok;
    }
    if (await confirm(invocation, signal)) return await apply(invocation, previewed);
    throw new ToolError(Exit.error, `not confirmed. ${UNCHANGED} Answer y, or add --yes.`);
  } catch (error) {
    const isExpected = error instanceof EtcdError || error instanceof NamespaceError;
    if (!isExpected && error !== signal.reason) throw error;
    throw new ToolError(Exit.error, texts.failureText(error as Error, UNCHANGED));
  } finally {
    stop.abort();
  }
}

/** The command `undo`. */
export const UNDO: Command = {
  name: "undo",
  args: "[options] <key> [range_end]",
  summary: "Puts keys or a Kubernetes namespace back as they were, as new writes",
  group: "Key-value commands",
  flags: [
    { name: "prefix", type: "bool", fallback: "false", usage: "all keys that begin with the key" },
    { name: "from-key", type: "bool", fallback: "false", usage: "all keys from the key on" },
    { name: "to-revision", type: "int64", fallback: "0", usage: "the revision to go back to" },
    { name: "dry-run", type: "bool", fallback: "false", usage: "only show the changes" },
    { name: "yes", type: "bool", fallback: "false", usage: "apply the changes without asking" },
    SHOW_SECRETS_FLAG,
    {
      name: "only-create",
      type: "bool",
      fallback: "false",
      usage: "only bring back deleted keys; change and delete nothing",
    },
    ...NAMESPACE_FLAGS,
    ...FROM_FLAGS,
  ],
  run: (invocation) => {
    const isNamespace = invocation.flags.changed("namespace");
    const preview = isNamespace ? namespacePreview(invocation) : rangePreview(invocation);
    checkGoal(invocation.flags);
    const limit = { maxReceiveBytes: RESPONSE_BYTES_MAX };
    return withSession(invocation, (session) => undo(invocation, session, preview), limit);
  },
};
