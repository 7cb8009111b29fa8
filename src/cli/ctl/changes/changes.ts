// `changes` lists the puts and deletions of a span, from a cluster, a snapshot file or a backup.

import { WatchCompactedError } from "../../../client/index.ts";
import { Exit } from "../../common/exit.ts";
import type { FlagSet } from "../../common/flags.ts";
import { ProgressBar } from "../../common/progress.ts";
import { applyEnvironment } from "../command/environment.ts";
import { rawBytes } from "../command/key-args.ts";
import { type Session, withErrorTexts, withSession } from "../command/session.ts";
import { word } from "../explore/scan.ts";
import { SHOW_SECRETS_FLAG, ValuePrinter } from "../explore/values.ts";
import type { Command, Invocation } from "../io.ts";
import { keyValue, object } from "../print/json.ts";
import { wantsJson } from "../print/printer.ts";
import { byteText } from "../print/simple.ts";
import { SNAPSHOT_FLAGS } from "../snapshot/flags.ts";
import { type Change, changesInBackup, FROM_FLAGS, readsBackup } from "./from-backup.ts";
import { type Selection, SELECTION_FLAGS, selectionOf } from "./selection.ts";
import { localTime, timeFields, timeWord } from "./times.ts";

/** Only a progress notification shows that no more events follow. Watches catch up every 100 ms. */
const PROGRESS_INTERVAL_MS = 300;

function textOf({ type, kv, prevKv, time }: Change, flags: FlagSet): string {
  const hasValues = !flags.flag("keys-only");
  if (wantsJson(flags)) {
    return `${object([
      ["type", `"${type.toUpperCase()}"`],
      ["kv", keyValue(kv, hasValues)],
      ["prev_kv", prevKv && hasValues ? keyValue(prevKv) : null],
      ...timeFields(time),
    ])}\n`;
  }
  const values = new ValuePrinter(flags);
  const key = word(byteText(kv.key), values.isHex);
  const line = `${time ? `${timeWord(time)} ` : ""}${kv.modRevision} ${type.toUpperCase()} ${key}`;
  if (!hasValues || type === "delete") return `${line}\n`;
  const [before, after] = [prevKv, kv].map((each) => each && { value: byteText(each.value) });
  return `${line} ${values.inline(after!)}\n${values.changes(before, after)}`;
}

/** Replays a watch up to the span's end, or up to the revision at which the command began. */
async function changesInCluster(
  { io, flags }: Invocation,
  session: Session,
  { span, prefix, wants }: Selection,
  print: (change: Change) => void,
): Promise<void> {
  const client = await session.client();
  const read = { countOnly: true, timeoutMs: session.timeoutMs };
  const newest = (await client.kv.range(rawBytes(prefix || "\0"), read)).header.revision;
  if (span.fromRevision > newest) return io.err(`The newest revision is ${newest}.\n`);
  const last = Math.min(span.toRevision, newest);
  const how = {
    prefix: true,
    prevKv: !flags.flag("keys-only"),
    progressIntervalMs: PROGRESS_INTERVAL_MS,
  };
  const progress = new ProgressBar(io);
  for (let startRevision = Math.max(1, span.fromRevision); startRevision <= last;) {
    try {
      for await (const batch of client.watch(rawBytes(prefix), { ...how, startRevision })) {
        progress.end();
        for (const event of batch.events)
          if (event.kv.modRevision <= last && wants(event.kv.key)) print(event);
        if (batch.revision >= last) break;
        progress.show("reading history", batch.revision - startRevision, last - startRevision);
      }
      return;
    } catch (error) {
      progress.end();
      if (!(error instanceof WatchCompactedError)) throw error;
      startRevision = error.compactRevision;
      const remedy = "A backup may have them: see --from.";
      io.err(`Changes before revision ${startRevision} were compacted. ${remedy}\n`);
    }
  }
}

async function run(invocation: Invocation): Promise<number> {
  const { args, flags, io } = invocation;
  const selection = selectionOf(args, flags, io.wallMs());
  const { span, wants } = selection;
  let isEmpty = true;
  const print = (change: Change): void => {
    isEmpty = false;
    io.out(textOf(change, flags));
  };
  if (readsBackup(flags)) {
    applyEnvironment(flags, io);
    const since = span.sinceMs > 0 ? ` from ${localTime(span.sinceMs)}` : "";
    const until = span.untilMs < Infinity ? ` up to ${localTime(span.untilMs)}` : "";
    if (!wantsJson(flags) && since + until !== "") io.err(`Changes${since}${until}:\n`);
    await changesInBackup(invocation, span, wants, print);
  } else {
    await withSession(invocation, async (session) => {
      await withErrorTexts(() => changesInCluster(invocation, session, selection, print));
      return Exit.ok;
    });
  }
  if (isEmpty && !wantsJson(flags)) io.err("No changes were found.\n");
  return Exit.ok;
}

/** The command `changes`. */
export const CHANGES: Command = {
  name: "changes",
  args: "[prefix]",
  summary: "Lists what changed in a span of revisions or, with a backup, of time",
  group: "Key-value commands",
  flags: [
    ...SELECTION_FLAGS,
    { name: "keys-only", type: "bool", fallback: "false", usage: "do not show values" },
    SHOW_SECRETS_FLAG,
    ...FROM_FLAGS,
    ...SNAPSHOT_FLAGS,
  ],
  run,
};
