import { byteText, toByteString } from "../../../base/text.ts";
import {
  CODE_NAMES,
  GrpcCode,
  WatchCanceledError,
  WatchCompactedError,
} from "../../../client/index.ts";
import type { Client, WatchBatch, WatchEvent } from "../../../client/index.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import { goQuote } from "../../../base/go/go-text.ts";
import { errorText, withSession } from "../command/session.ts";
import type { Command, Invocation, Io } from "../io.ts";
import type { Printer, WatchAnswer } from "../print/printer.ts";
import { readWatchCommands } from "./interactive.ts";
import { WATCH_FLAGS, watchSpec, watchWords } from "./watch-args.ts";
import type { WatchSpec } from "./watch-args.ts";

/** etcdctl's exit code when a watch was cancelled. */
const EXIT_CANCELED = 5;

/** What all watches of one run share. */
interface WatchContext {
  readonly client: Client;
  readonly printer: Printer;
  readonly io: Io;
  /** Aborted when the tool ends; from then on the end of a watch is not reported. */
  readonly over: AbortSignal;
}

/** Runs the program of a watch for one event. @throws ToolError when the program fails. */
async function runFor(
  { type, kv }: WatchEvent,
  revision: number,
  command: readonly string[],
  io: Io,
): Promise<void> {
  const { error } = await io.runProgram(command, {
    ETCD_WATCH_REVISION: String(revision),
    ETCD_WATCH_EVENT_TYPE: goQuote(type.toUpperCase()),
    ETCD_WATCH_KEY: goQuote(byteText(kv.key)),
    ETCD_WATCH_VALUE: goQuote(byteText(kv.value)),
  });
  if (error === "") return;
  io.err(`command [${command.map(goQuote).join(" ")}] error (${error})\n`);
  throw new ToolError(Exit.error, "");
}

/** The events of a batch, for printing. */
function answerOf({ header, events }: WatchBatch): WatchAnswer {
  return { header, events, canceled: false, compactRevision: 0 };
}

/** The reason that the member has given, with the gRPC status if it had one. */
function cancelText(error: WatchCanceledError): string {
  const { grpcCode, message } = error;
  const isBare = error instanceof WatchCompactedError || grpcCode === GrpcCode.unknown;
  return toByteString(
    isBare ? message : `rpc error: code = ${CODE_NAMES[grpcCode]} desc = ${message}`,
  );
}

/** The end of a watch that the server has cancelled, for printing. */
function endOf(error: unknown): WatchAnswer {
  const compactRevision = error instanceof WatchCompactedError ? error.compactRevision : 0;
  const header = error instanceof WatchCanceledError ? error.header : undefined;
  return { header, events: [], canceled: true, compactRevision };
}

/** Prints everything that a watch reports; resolves when it is cancelled. @throws ToolError. */
async function show({ key, options, command }: WatchSpec, context: WatchContext): Promise<void> {
  if (command.length > 0) context.io.tolerateLostOutput?.();
  const { client, printer, io, over } = context;
  // etcdctl requires a leader too. Behind a load balancer, nothing else leaves a cut-off member.
  const batches = client.watch(key, { ...options, requireLeader: true, signal: over });
  for (;;) {
    let next: IteratorResult<WatchBatch, void>;
    try {
      next = await batches.next();
    } catch (error) {
      if (over.aborted) return;
      const reason = error instanceof WatchCanceledError ? cancelText(error) : errorText(error);
      io.err(`watch was canceled (${reason})\n`);
      printer.watch(endOf(error));
      return;
    }
    if (next.done === true) return;
    const batch = next.value;
    if (batch.events.length === 0) io.out(`progress notify: ${batch.revision}\n`);
    printer.watch(answerOf(batch));
    if (command.length === 0) continue;
    for (const event of batch.events) await runFor(event, batch.header.revision, command, io);
  }
}

function runWatch(invocation: Invocation): Promise<number> {
  const { args, flags, io } = invocation;
  const isInteractive = flags.flag("interactive");
  io.omitTextForms?.();
  const spec = isInteractive ? null : watchSpec(watchWords(args, flags, io), flags);
  return withSession(invocation, async ({ printer, client }) => {
    const over = new AbortController();
    const context = { client: await client(), printer, io, over: over.signal };
    try {
      if (spec === null) {
        const failure = Promise.withResolvers<never>();
        const begin = (next: WatchSpec): void => void show(next, context).catch(failure.reject);
        return await Promise.race([failure.promise, readWatchCommands(io, context.client, begin)]);
      }
      await show(spec, context);
      throw new ToolError(EXIT_CANCELED, "watch is canceled by the server");
    } finally {
      over.abort();
    }
  });
}

/** The command `watch`. */
export const WATCH: Command = {
  name: "watch",
  args: "[options] [key or prefix] [range_end] [-- program arg1 arg2 ...]",
  summary: "Shows changes of keys as they happen, and runs a program for each",
  examples: ["skeinctl watch color", "skeinctl watch app/ --prefix --prev-kv"],
  group: "Key-value commands",
  flags: WATCH_FLAGS,
  run: runWatch,
};
