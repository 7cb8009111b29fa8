// The command line of an undo. `src/undo` plans and applies it.

import { trimAscii } from "../../../base/text.ts";
import { EtcdError } from "../../../client/index.ts";
import { type Span, writtenSpans } from "../../../undo/take-back.ts";
import { applyUndo } from "../../../undo/undo-apply.ts";
import { leftOutOf, planUndo, type UndoPlan } from "../../../undo/undo-plan.ts";
import { UndoError } from "../../../undo/undo-types.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import type { FlagSet, FlagSpec } from "../../common/flags.ts";
import { KEY_FLAGS } from "../../common/key-flags.ts";
import { ProgressBar } from "../../../base/terminal/progress.ts";
import { SOURCE_FLAGS } from "../../utl/backup/source.ts";
import { boundedFlag } from "../command/key-args.ts";
import { endpointsOfOneCluster } from "../command/one-cluster.ts";
import { type Session, withSession } from "../command/session.ts";
import { RESPONSE_BYTES_MAX } from "../explore/scan.ts";
import { SHOW_SECRETS_FLAG, ValuePrinter } from "../explore/values.ts";
import type { Command, Invocation } from "../io.ts";
import { unsupported } from "../print/printer.ts";
import { ALLOW_DAMAGED_FLAG, isFile } from "../snapshot/flags.ts";
import { clientStore } from "./client-store.ts";
import { NAMESPACE_FLAGS, namespaceSelector } from "./namespace.ts";
import { rangeSelector } from "./range.ts";
import { historySource, type UndoContext, type UndoSource } from "./source.ts";
import { refuse, type Selector, spansOf } from "./selector.ts";
import * as texts from "./texts.ts";

/** The exit code if the undo leaves out or skips some keys. `diff` uses it for differences. */
const EXIT_LEFT_OUT = 6;
const UNCHANGED = "Nothing was changed.";
/** The preview is printed in pieces of about this size, to save a system call for each key. */
const PIECE_BYTES = 16 * 1024;

const FROM_FLAGS: readonly FlagSpec[] = [
  {
    name: "from",
    type: "string",
    fallback: "",
    usage: "snapshot file, or a backup's directory or s3://BUCKET/PREFIX",
  },
  ...SOURCE_FLAGS.filter(({ name }) => name !== "from"),
  ...KEY_FLAGS,
  ALLOW_DAMAGED_FLAG,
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
    usage: "with --from: scratch directory with room for the database (default: the system's)",
  },
];

/** A plan that the user has seen. */
interface Previewed {
  readonly plan: UndoPlan;
  /** The API server's prefix that the plan has used. */
  readonly prefix: string;
}

function checkGoal(flags: FlagSet): void {
  const from = flags.text("from");
  const isFromFile = isFile(from) === true;
  if (isFromFile && (flags.changed("to-time") || flags.changed("backup"))) {
    refuse("--to-time and --backup need a backup; with a snapshot file, use --to-revision");
  }
  const goals = ["to-revision", "to-time", "take-back"].filter((name) =>
    flags.changed(name),
  ).length;
  if (goals === 0 && from !== "" && !from.includes("://") && isFile(from) === null) {
    throw new ToolError(
      Exit.error,
      `cannot find ${from}; --from takes a snapshot file or a backup`,
    );
  }
  if (goals > 1) refuse("give only one of --to-revision, --to-time and --take-back");
  if (spansOf(flags) !== null && from !== "") refuse("--take-back does not read --from");
  if (flags.changed("to-revision")) boundedFlag(flags, "to-revision", 1);
  const stray = FROM_FLAGS.find(({ name }) => flags.changed(name));
  if (stray !== undefined && !flags.changed("from")) {
    refuse(`--${stray.name} needs a backup: add --from, or use only --to-revision`);
  }
}

/** Stops waiting for `work` when `signal` aborts. The work goes on, so it must write nothing. */
function unlessAborted<T>(work: Promise<T>, signal: AbortSignal): Promise<T> {
  return new Promise((resolve, reject) => {
    work.then(resolve, reject);
    signal.throwIfAborted();
    signal.addEventListener("abort", () => reject(signal.reason as Error));
  });
}

/** Names the endpoints, because a forgotten `ETCDCTL_ENDPOINTS` may point at another cluster. */
async function confirm(
  { flags, io }: Invocation,
  { endpoints }: Session,
  signal: AbortSignal,
): Promise<boolean> {
  if (flags.flag("yes")) return true;
  io.err(`Apply these changes to ${endpoints.join(", ")}? [y/N] `);
  const answer = (await unlessAborted(io.readLine(), signal)) ?? (await io.readAll());
  if (!io.isTerminal || !answer.endsWith("\n")) io.err("\n");
  return /^y(es)?$/i.test(trimAscii(answer));
}

async function sourceOf(context: UndoContext): Promise<UndoSource> {
  if (!context.flags.changed("from")) return historySource(context);
  const { backupSource, fileSource } = await import("./stored-sources.ts");
  return isFile(context.flags.text("from")) ? fileSource(context) : backupSource(context);
}

/** Plans the undo of the selected keys, and prints the plan. */
async function preview(context: UndoContext, selector: Selector): Promise<Previewed> {
  const { flags, io, store, signal, warn } = context;
  const prefix = await selector.prefix(context);
  const spans = spansOf(flags);
  const selection = await (spans === null
    ? selector.select(context, prefix, await sourceOf(context))
    : selector.takeBack(context, prefix, spans));
  const progress = new ProgressBar(io);
  const values = new ValuePrinter(flags);
  const showsObjects = flags.flag("show-objects") || flags.flag("show-secrets");
  // A namespace has many objects, so their changes are shown only if a flag asks for them.
  const showsChanges = showsObjects || !flags.changed("namespace");
  const options = {
    ...selection,
    store,
    signal,
    registryPrefix: prefix,
    onlyCreates: spans === null && flags.flag("only-create"),
    isForced: flags.flag("force"),
  };
  let lines = "";
  const flush = (): void => {
    progress.end();
    io.out(lines);
    lines = "";
  };
  const planning = planUndo(options, (change) => {
    lines += texts.changeLine(change, values);
    if (showsChanges) lines += values.changes(change.current, change.past);
    if (lines.length >= PIECE_BYTES) flush();
  });
  const plan = await progress.during("comparing keys", planning).finally(flush);
  for (const each of plan.notes.leftOut) {
    io.out(texts.leftOutLine(each, values.isHex) + (showsObjects ? values.block(each.kv) : ""));
  }
  io.out(texts.unwrittenText(plan.notes) + texts.planText(plan));
  for (const text of plan.notes.cautions) warn(texts.safeSentence(text));
  return { plan, prefix };
}

async function show(
  { args, flags, io }: Invocation,
  session: Session,
  selector: Selector,
  signal: AbortSignal,
): Promise<Previewed> {
  const { timeoutMs } = session;
  const client = await session.client(await endpointsOfOneCluster(session, io));
  const store = clientStore(client, timeoutMs);
  let warnings = "";
  const warn = (text: string): void => void (warnings += `Warning: ${text}\n`);
  const context = { args, flags, io, client, store, timeoutMs, signal, warn };
  const previewed = await preview(context, selector);
  // The warnings are printed last, because nobody would see them above a long preview.
  io.err(warnings);
  return previewed;
}

/** Applies the plan and prints the result. Resolves with true if all its writes were made. */
async function apply(
  invocation: Invocation,
  session: Session,
  { plan, prefix }: Previewed,
): Promise<boolean> {
  const { flags, io } = invocation;
  const progress = new ProgressBar(io);
  const print = (text: string): void => {
    progress.end();
    io.out(text);
  };
  const onlyCreates = plan.counts.create === plan.writes;
  const printWayBack = (heading: string, spans: readonly Span[]): void => {
    const command = texts.takeBackCommand(invocation, { prefix, onlyCreates }, spans);
    const isOpen = spans.at(-1)!.last === Infinity;
    const how = isOpen ? "list their possible revisions" : "run";
    print(`${heading}, ${how} with the same connection flags:\n  ${command}\n`);
  };
  let start = 0;
  // Prints, before the writes, a command that finds them. If the process is killed between two
  // transactions, it can no longer print the revisions that it has written.
  const printForKill = (): void =>
    printWayBack("If this undo is killed: to take back its writes", [
      { first: start + 1, last: Infinity },
    ]);
  const result = await applyUndo(plan, {
    onStart(revision) {
      start = revision;
      if (!plan.isAtomic) printForKill();
    },
    onProgress: (written) => progress.show("writing keys", written, plan.writes),
    onSkip: (key, reason) => print(texts.skipLine(key, reason, flags.flag("hex"))),
    async confirmSplit() {
      print(texts.NOT_ATOMIC);
      if (!(await confirm(invocation, session, plan.signal))) return false;
      printForKill();
      return true;
    },
  });
  const spans = writtenSpans(result, start);
  if (spans.length > 0) printWayBack("To take back these writes", spans);
  print(texts.resultText(result) + texts.leftOutText(plan.notes));
  if (result.error === null) return Object.values(result.skipped).every((count) => count === 0);
  // An age such as `--to-time 10m` would select a later time when the command runs again.
  const how = flags.changed("to-time") ? " with the backup's revision as --to-revision" : "";
  const remedy = `To continue, run the command again${how}.`;
  throw new ToolError(Exit.error, texts.failureText(result.error, remedy));
}

async function undo(invocation: Invocation, session: Session, selector: Selector): Promise<number> {
  const { flags, io } = invocation;
  if (flags.text("write-out") !== "simple") unsupported(flags.text("write-out"));
  io.omitTextForms?.();
  const stop = new AbortController();
  const { signal } = stop;
  io.interruption().addEventListener("abort", () => stop.abort(new Error("interrupted")));
  try {
    const previewed = await unlessAborted(show(invocation, session, selector, signal), signal);
    const { plan } = previewed;
    const exitCode = leftOutOf(plan) === 0 ? Exit.ok : EXIT_LEFT_OUT;
    if (plan.writes === 0 || flags.flag("dry-run")) {
      if (plan.writes > 0) io.out(`This was a dry run. ${UNCHANGED}\n`);
      io.out(texts.leftOutText(plan.notes));
      return exitCode;
    }
    if (!(await confirm(invocation, session, signal))) {
      throw new ToolError(Exit.error, `not confirmed. ${UNCHANGED} Answer y, or add --yes.`);
    }
    return (await apply(invocation, session, previewed)) ? exitCode : EXIT_LEFT_OUT;
  } catch (error) {
    const isExpected = error instanceof EtcdError || error instanceof UndoError;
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
  summary: "Reverts keys or a Kubernetes namespace to an earlier state, as new writes",
  group: "Key-value commands",
  flags: [
    { name: "prefix", type: "bool", fallback: "false", usage: "all keys that begin with the key" },
    { name: "from-key", type: "bool", fallback: "false", usage: "all keys from the key on" },
    {
      name: "to-revision",
      type: "int64",
      fallback: "0",
      usage: "the revision to go back to (default: before the deletion)",
    },
    {
      name: "take-back",
      type: "string",
      fallback: "",
      usage: "revert an earlier undo, given the revisions that it printed",
    },
    { name: "dry-run", type: "bool", fallback: "false", usage: "only show the changes" },
    { name: "yes", type: "bool", fallback: "false", usage: "apply the changes without asking" },
    SHOW_SECRETS_FLAG,
    {
      name: "only-create",
      type: "bool",
      fallback: "false",
      usage: "only bring back deleted keys; change and delete nothing",
    },
    {
      name: "force",
      type: "bool",
      fallback: "false",
      usage: "also write the leased keys and Kubernetes objects that the checks leave out",
    },
    ...NAMESPACE_FLAGS,
    ...FROM_FLAGS,
  ],
  run: (invocation) => {
    const isNamespace = invocation.flags.changed("namespace");
    const selector = isNamespace ? namespaceSelector(invocation) : rangeSelector(invocation);
    checkGoal(invocation.flags);
    const limit = { maxReceiveBytes: RESPONSE_BYTES_MAX };
    return withSession(invocation, (session) => undo(invocation, session, selector), limit);
  },
};
