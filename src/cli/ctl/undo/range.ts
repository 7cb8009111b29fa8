// Selects the keys of an undo that names a key, a prefix or a range.

import { byteText } from "../../../base/text.ts";
import { prefixEnd } from "../../../client/index.ts";
import { isStoredObject } from "../../../kubernetes/recognize.ts";
import { atRevision, beforeDeletions, deletedObjects, type Past } from "../../../undo/past.ts";
import { firstOf } from "../../../remote-store/scan.ts";
import { type ByteString, isOneKey, type KeyRange, oneKey } from "../../../remote-store/store.ts";
import { takeBack } from "../../../undo/take-back.ts";
import { type Selection, UndoError } from "../../../undo/undo-types.ts";
import { checkRangeFlags, keyBytes } from "../command/key-args.ts";
import { word } from "../explore/scan.ts";
import type { Invocation } from "../io.ts";
import { isFile } from "../snapshot/flags.ts";
import { currentOf, prefixOf, refuse, type Selector, stateText } from "./selector.ts";
import {
  namesRevision,
  searchStartOf,
  type UndoContext,
  type UndoSource,
  warnOfUnseenDeletions,
  withHistory,
} from "./source.ts";

const NEEDS_GOAL =
  "give either --to-revision, or --from and --to-time, or --from and a snapshot file";

const YES_OR_NO = /^(?:true|false|y|yes|no|on|off|0|1)$/iu;

function rangeOf({ args, flags }: Invocation): KeyRange {
  const [start, end] = args;
  if (start === undefined || args.length > 2) {
    refuse("undo takes a key, a key and a range end, --prefix and a prefix, or --namespace");
  }
  // `undo --yes a z` is a usual way to name a range, and `undo a --yes z` is not.
  const stray = args.find((arg, at) => flags.followsSwitch(at) && (at > 0 || YES_OR_NO.test(arg)));
  if (end !== undefined && stray !== undefined) {
    refuse(
      `"${stray}" would be one end of a range, because the flag before it takes no separate ` +
        "value. Leave it out, or give the range before the flags",
    );
  }
  checkRangeFlags(flags);
  const { key, range } = keyBytes(args, flags);
  if (range.fromKey) return { start, end: "" };
  if (range.prefix) return { start, end: byteText(prefixEnd(key)).replace(/^\0$/, "") };
  if (start === "") refuse("the key is empty; for all keys, use --prefix ''");
  if (end !== undefined && end <= start) refuse("the range end must be greater than the key");
  return end === undefined ? oneKey(start) : { start, end };
}

/** One key as it was before its newest deletion began. Null if `source` shows no deletion. */
async function deletedKey(
  context: UndoContext,
  source: UndoSource,
  key: ByteString,
): Promise<Selection | null> {
  const { flags, io, store, warn } = context;
  const isFromFile = isFile(flags.text("from")) === true;
  const goal = await source.findDeletion(key, isFromFile ? undefined : await currentOf(store, key));
  if (goal === null || (isFromFile && goal.revision === Infinity)) return null;
  if (goal.revision === Infinity) {
    warn(`${source.name} ends before the deletion, and may lack changes.`);
  } else {
    io.out(`The deletion of this key began after revision ${goal.revision}.\n`);
    await warnOfUnseenDeletions(context, source, key, goal);
  }
  const past = await source.open(oneKey(key), goal.revision);
  return { ...atRevision(oneKey(key), past), goal: "undelete" };
}

/** A snapshot that was saved just after a mistake has the lost objects only in its history. */
async function warnOfDeletedObjects(
  { warn }: UndoContext,
  keys: KeyRange,
  past: Past,
): Promise<void> {
  const missing = new Set<ByteString>();
  for (const {
    kv: { key, value },
  } of await past.deletions(keys, searchStartOf(past))) {
    const isSelected = key >= keys.start && (keys.end === "" || key < keys.end);
    if (isSelected && isStoredObject(value) && !(await firstOf(past.scan(oneKey(key)))))
      missing.add(key);
  }
  if (missing.size === 0) return;
  warn(
    `objects that were deleted before the snapshot do not come back: ${missing.size}, the last ` +
      `being ${word([...missing].at(-1)!, false)}. For them, name one key, or add --to-revision.`,
  );
}

async function select(
  context: UndoContext,
  keys: KeyRange,
  prefix: ByteString,
  source: UndoSource,
): Promise<Selection> {
  const { flags, store } = context;
  if (namesRevision(flags)) return atRevision(keys, await source.open(keys));
  const deleted = isOneKey(keys) ? await deletedKey(context, source, keys.start) : null;
  if (deleted !== null) return deleted;
  if (isFile(flags.text("from")) === true) {
    const past = await source.open(keys);
    if (keys.start.startsWith(prefix) && !isOneKey(keys))
      await warnOfDeletedObjects(context, keys, past);
    return beforeDeletions(keys, withHistory(past, source), prefix);
  }
  if (isOneKey(keys)) {
    const current = await currentOf(store, keys.start);
    const state = current === undefined ? "does not exist" : stateText(current, prefix);
    const remedy =
      current === undefined
        ? "For all keys that begin with this one, add --prefix"
        : "To undo a change, add --to-revision";
    throw new UndoError(
      `the key ${state}, and ${source.name} shows no beginning of a deletion. ${remedy}. ` +
        "If the deletion is compacted, name an older backup or snapshot file with --from",
    );
  }
  return (
    (await deletedObjects(store, keys, prefix)) ??
    refuse(`${source.name} has no deleted Kubernetes object among these keys, so ${NEEDS_GOAL}`)
  );
}

/** @throws ToolError for a wrong command line. */
export function rangeSelector(invocation: Invocation): Selector {
  const { flags } = invocation;
  const keys = rangeOf(invocation);
  const from = flags.text("from");
  const isFromBackup = from.includes("://") || isFile(from) === false;
  if (from !== "" && isFromBackup && !isOneKey(keys) && !namesRevision(flags)) refuse(NEEDS_GOAL);
  return {
    prefix: prefixOf,
    select: (context, prefix, source) => select(context, keys, prefix, source),
    takeBack({ store }, _prefix, spans) {
      const scope = { keys, scan: (revision: number) => store.scan(keys, revision) };
      return takeBack(store, scope, spans, flags.flag("only-create"));
    },
  };
}
