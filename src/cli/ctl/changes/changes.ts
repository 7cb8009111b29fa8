// `changes` lists the puts and deletions of a span, from a cluster, a snapshot file or a backup.

import { WatchCompactedError } from "../../../client/index.ts";
import { Exit } from "../../../base/terminal/exit.ts";
import { ProgressBar } from "../../../base/terminal/progress.ts";
import { applyEnvironment } from "../command/environment.ts";
import { rawBytes } from "../../../base/text.ts";
import { type Session, withErrorTexts, withSession } from "../command/session.ts";
import type { Command, Invocation } from "../io.ts";
import { wantsJson } from "../print/printer.ts";
import { SNAPSHOT_FLAGS } from "../snapshot/flags.ts";
import { type Change, changesInBackup, FROM_FLAGS, readsBackup } from "./from-backup.ts";
import { Listing, LISTING_FLAGS } from "./listing.ts";
import { type Selection, SELECTION_FLAGS, selectionOf } from "./selection.ts";
import { localTime } from "./times.ts";

/** Only a progress notification shows that no more events follow. Watches catch up every 100 ms. */
const PROGRESS_INTERVAL_MS = 300;

/** Replays a watch up to the span's end, or up to the revision at which the command began. */
async function changesInCluster(
  { io }: Invocation,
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
    prevKv: true,
    progressIntervalMs: PROGRESS_INTERVAL_MS,
    requireProgress: true,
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

async function readChanges(invocation: Invocation, print: (change: Change) => void): Promise<void> {
  const { args, flags, io } = invocation;
  const selection = selectionOf(args, flags, io.wallMs());
  const { span, wants } = selection;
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
}

async function run(invocation: Invocation): Promise<number> {
  const listing = new Listing(invocation.io, invocation.flags);
  try {
    await readChanges(invocation, (change) => listing.add(change));
  } finally {
    listing.finish();
  }
  if (listing.isEmpty && !wantsJson(invocation.flags))
    invocation.io.err("No changes were found.\n");
  return Exit.ok;
}

/** The command `changes`. */
export const CHANGES: Command = {
  name: "changes",
  args: "[prefix]",
  summary: "Lists changes by revision, or by time with a backup",
  group: "Key-value commands",
  flags: [...SELECTION_FLAGS, ...LISTING_FLAGS, ...FROM_FLAGS, ...SNAPSHOT_FLAGS],
  run,
};
