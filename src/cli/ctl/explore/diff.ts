import { byteText, compareBytes, rawBytes } from "../../../base/text.ts";
import type { Client, KeyValue } from "../../../client/index.ts";
import { join } from "../../../remote-store/scan.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import type { FlagSet } from "../../common/flags.ts";
import { ProgressBar } from "../../../base/terminal/progress.ts";
import { DESTINATION_FLAGS, destinationClient } from "../destination.ts";
import { boundedFlag } from "../command/key-args.ts";
import {
  type Session,
  logConnectionErrors,
  withErrorTexts,
  withSession,
} from "../command/session.ts";
import type { Command, Invocation } from "../io.ts";
import { keyValue, object } from "../print/json.ts";
import { wantsJson } from "../print/printer.ts";
import { type KeySet, pinKeys, RESPONSE_BYTES_MAX, scan, word } from "./scan.ts";
import { SNAPSHOT_FLAGS } from "../snapshot/flags.ts";
import { SHOW_SECRETS_FLAG, ValuePrinter } from "./values.ts";

/** Not 1 as in diff(1), because that is skeinctl's exit code for a failed request. */
const EXIT_DIFFERENT = 6;

/** One key on both sides; undefined where it does not exist. */
type Pair = readonly [source: KeyValue | undefined, dest: KeyValue | undefined];

/** Joins two scans by the part of the key after the prefix. */
function pairs(source: KeySet, dest: KeySet): AsyncGenerator<Pair> {
  return join(scan(source), scan(dest), (a, b) =>
    compareBytes(a.key.subarray(source.prefix.length), b.key.subarray(dest.prefix.length)),
  );
}

function simpleText([a, b]: Pair, flags: FlagSet): string {
  const show = (bytes: Uint8Array): string => word(byteText(bytes), flags.flag("hex"));
  if (flags.flag("keys-only")) {
    if (b === undefined) return `- ${show(a!.key)}\n`;
    return `${a === undefined ? "+" : "~"} ${show(b.key)}\n`;
  }
  const values = new ValuePrinter(flags);
  const textOf = (kv: typeof a) => kv && { key: byteText(kv.key), value: byteText(kv.value) };
  const before = textOf(a);
  const after = textOf(b);
  const line = (sign: string, kv: typeof before): string =>
    kv === undefined ? "" : `${sign} ${word(kv.key, values.isHex)} ${values.inline(kv)}\n`;
  return line("-", before) + line("+", after) + values.changes(before, after);
}

function jsonText([a, b]: Pair, flags: FlagSet): string {
  const side = (kv: KeyValue | undefined): string | null =>
    kv === undefined ? null : keyValue(kv, !flags.flag("keys-only"));
  return `${object([
    ["source", side(a)],
    ["dest", side(b)],
  ])}\n`;
}

/** `other` is the client of the second cluster, if there is one. */
async function printDiff(invocation: Invocation, session: Session, other: Client | null) {
  const { args, flags, io } = invocation;
  const textOf = wantsJson(flags) ? jsonText : simpleText;
  const [prefix = "", destPrefix = prefix] = args;
  const revision = boundedFlag(flags, "rev", 0);
  const destRevision = boundedFlag(flags, "dest-rev", 0);
  const { timeoutMs } = session;
  const { kv } = await session.client();
  const source = await pinKeys({ kv, prefix: rawBytes(prefix), revision, timeoutMs });
  // Two current prefixes of one cluster are read at the same revision.
  const isSameRevision = other === null && revision === 0 && destRevision === 0;
  const dest = await pinKeys({
    kv: other?.kv ?? kv,
    prefix: rawBytes(destPrefix),
    revision: isSameRevision ? source.revision : destRevision,
    timeoutMs,
  });
  const progress = new ProgressBar(io);
  let read = 0;
  let isDifferent = false;
  try {
    for await (const pair of pairs(source, dest)) {
      const [a, b] = pair;
      const isInBoth = a !== undefined && b !== undefined;
      read += isInBoth ? 2 : 1;
      progress.show("comparing keys", read, source.count + dest.count);
      if (isInBoth && compareBytes(a.value, b.value) === 0) continue;
      isDifferent = true;
      progress.end();
      io.out(textOf(pair, flags));
    }
  } finally {
    progress.end();
  }
  return isDifferent ? EXIT_DIFFERENT : Exit.ok;
}

function runDiff(invocation: Invocation): Promise<number> {
  const { args, flags } = invocation;
  const endpoints = flags.list("dest-endpoints");
  if (args.length > 2) throw new ToolError(Exit.badArgs, "diff takes at most two prefixes");
  if (
    args.length < 2 &&
    endpoints.length === 0 &&
    flags.number("rev") === flags.number("dest-rev")
  ) {
    const remedy = "give a second prefix, --rev or --dest-endpoints";
    throw new ToolError(Exit.badArgs, `both sides are the same: ${remedy}`);
  }
  const limit = { maxReceiveBytes: RESPONSE_BYTES_MAX };
  const compare = async (session: Session): Promise<number> => {
    const maxReceiveBytes = Number(flags.number("max-recv-bytes")) || RESPONSE_BYTES_MAX;
    const other =
      endpoints.length === 0
        ? null
        : await destinationClient(invocation, endpoints, { maxReceiveBytes });
    try {
      return await printDiff(invocation, session, other);
    } finally {
      if (other !== null) logConnectionErrors(other, invocation.io);
      other?.close();
    }
  };
  return withSession(invocation, (session) => withErrorTexts(() => compare(session)), limit);
}

/** The command `diff`. */
export const DIFF: Command = {
  name: "diff",
  args: "[prefix] [dest_prefix]",
  summary: "Compares the keys of two revisions, prefixes or clusters",
  group: "Key-value commands",
  flags: [
    { name: "rev", type: "int64", fallback: "0", usage: "revision of the source (0: current)" },
    {
      name: "dest-rev",
      type: "int64",
      fallback: "0",
      usage: "revision of the destination (0: current)",
    },
    {
      name: "keys-only",
      type: "bool",
      fallback: "false",
      usage: "compare values, but do not show them",
    },
    {
      name: "dest-endpoints",
      type: "strings",
      fallback: "",
      usage: "--endpoints for the destination",
    },
    SHOW_SECRETS_FLAG,
    ...DESTINATION_FLAGS,
    ...SNAPSHOT_FLAGS,
  ],
  run: runDiff,
};
