// `history` replays a watch, the only API that also reports deletions and a key's earlier lives.
import { type Client, WatchCompactedError, type WatchEvent } from "../../../client/index.ts";
import { Exit, ToolError } from "../../common/exit.ts";
import { ProgressBar } from "../../common/progress.ts";
import { boundedFlag, rawBytes } from "../command/key-args.ts";
import { type Session, withErrorTexts, withSession } from "../command/session.ts";
import type { Command, Invocation, Io } from "../io.ts";
import { keyValue } from "../print/json.ts";
import { wantsJson } from "../print/printer.ts";
import { byteText } from "../print/simple.ts";
import { SHOW_SECRETS_FLAG, ValuePrinter } from "./values.ts";
import { SNAPSHOT_FLAGS } from "../snapshot/flags.ts";

/**
 * Delay before each progress request, in ms. Old releases of etcd 3.4 and 3.5 answer one before the
 * watcher has caught up. They catch up every 100 ms.
 */
const PROGRESS_DELAY_MS = 300;

type Change = Pick<WatchEvent, "type" | "kv">;

/** The changes of `key` from `startRevision` to `endRevision`. */
interface Replay {
  readonly client: Client;
  readonly key: Uint8Array;
  readonly startRevision: number;
  readonly endRevision: number;
  /** True if `endRevision` changed the key. Otherwise a progress notification is needed. */
  readonly endsWithEvent: boolean;
}

async function* replay(wanted: Replay, io: Io): AsyncGenerator<Change> {
  const { client, key, startRevision, endRevision, endsWithEvent } = wanted;
  if (startRevision > endRevision) return;
  const over = new AbortController();
  const requestProgress = async (): Promise<void> => {
    await io.sleep(PROGRESS_DELAY_MS);
    if (!over.signal.aborted) client.requestWatchProgress();
  };
  let mayEnd = !endsWithEvent;
  try {
    for await (const batch of client.watch(key, { startRevision, createdNotify: true })) {
      yield* batch.events.filter(({ kv }) => kv.modRevision <= endRevision);
      const last = batch.events.at(-1);
      // The last change of a key that does not exist is a deletion.
      if (last !== undefined) mayEnd = !endsWithEvent && last.type === "delete";
      if (batch.revision >= endRevision && (last !== undefined || mayEnd)) return;
      if (last === undefined && !endsWithEvent) void requestProgress();
    }
  } finally {
    over.abort();
  }
}

function lineOf({ type, kv }: Change, isJson: boolean, values: ValuePrinter): string {
  if (isJson) return `{"type":"${type.toUpperCase()}","kv":${keyValue(kv)}}\n`;
  if (type === "delete") return `${kv.modRevision} DELETE\n`;
  const lease = kv.lease === 0n ? "" : ` lease=${kv.lease.toString(16)}`;
  const value = values.inline({ value: byteText(kv.value) });
  return `${kv.modRevision} PUT ${value} version=${kv.version}${lease}\n`;
}

async function printHistory({ args, flags, io }: Invocation, session: Session): Promise<number> {
  const { timeoutMs } = session;
  const key = rawBytes(args[0]!);
  const isJson = wantsJson(flags);
  const fromRevision = Math.max(1, boundedFlag(flags, "rev", 0));
  const client = await session.client();
  const { header, kvs } = await client.kv.range(key, { keysOnly: true, timeoutMs });
  const end = {
    endRevision: kvs[0]?.modRevision ?? header.revision,
    endsWithEvent: kvs.length > 0,
  };
  const progress = new ProgressBar(io);
  const values = new ValuePrinter(flags);
  let printed = 0;
  let before: { value: string } | undefined;
  const print = (change: Change): void => {
    progress.end();
    io.out(lineOf(change, isJson, values));
    const after = change.type === "put" ? { value: byteText(change.kv.value) } : undefined;
    if (!isJson && after !== undefined) io.out(values.changes(before, after));
    before = after;
    printed = change.kv.modRevision;
  };
  const printFrom = async (startRevision: number): Promise<void> => {
    try {
      for await (const change of replay({ client, key, startRevision, ...end }, io)) print(change);
    } catch (error) {
      if (!(error instanceof WatchCompactedError)) throw error;
      const revision = error.compactRevision;
      progress.end();
      io.err(`Changes before revision ${revision} were compacted.\n`);
      // A compaction keeps the value that was current, but a watch does not report it.
      const kept = await client.kv.get(key, { revision, timeoutMs });
      const isWanted = kept !== null && kept.modRevision >= Math.max(fromRevision, printed + 1);
      if (isWanted && kept.modRevision < revision) print({ type: "put", kv: kept });
      await printFrom(revision);
    }
  };
  await progress.during("reading history", printFrom(fromRevision));
  return Exit.ok;
}

/** The command `history`. */
export const HISTORY: Command = {
  name: "history",
  args: "<key>",
  summary: "Shows the changes of a key since the last compaction, oldest first",
  group: "Key-value commands",
  flags: [
    { name: "rev", type: "int64", fallback: "0", usage: "begin at this revision" },
    SHOW_SECRETS_FLAG,
    ...SNAPSHOT_FLAGS,
  ],
  run: (invocation) => {
    if (invocation.args.length !== 1) throw new ToolError(Exit.badArgs, "history takes one key");
    return withSession(invocation, (session) =>
      withErrorTexts(() => printHistory(invocation, session)),
    );
  },
};
