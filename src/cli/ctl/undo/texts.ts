// What `undo` prints. All texts are byte strings.

import { goQuote, hexEscaped } from "../../../base/go/go-text.ts";
import { toByteString } from "../../../base/text.ts";
import { maskControls } from "../../../base/terminal/escape.ts";
import { EtcdError } from "../../../client/index.ts";
import { REGISTRY_PREFIX } from "../../../kubernetes/keys.ts";
import { isOneKey, type Kv } from "../../../remote-store/store.ts";
import { type Span, spansText } from "../../../undo/take-back.ts";
import type { SkipReason, UndoResult } from "../../../undo/undo-apply.ts";
import type { UndoPlan } from "../../../undo/undo-plan.ts";
import type { Change, LeftOut, UndoNotes } from "../../../undo/undo-types.ts";
import { errorText } from "../command/session.ts";
import { word } from "../explore/scan.ts";
import type { ValuePrinter } from "../explore/values.ts";
import type { Invocation } from "../io.ts";

/** Two values and a key should fit into a line or two. */
const SHOWN_VALUE_BYTES = 60;
/** A long value is shown from this many bytes before its first difference. */
const CONTEXT_BYTES = 20;

const SKIP_TEXTS: Readonly<Record<SkipReason, string>> = {
  changed: "changed meanwhile",
  leaseGone: "its lease is gone",
  tooLarge: "too large for a transaction; see --max-request-bytes of the server and of skeinctl",
  collected: "it was put back, but Kubernetes has deleted it again",
};

/** Freeing space needs a compaction, which discards the history that the undo reads. */
const FREE_SPACE =
  "First keep the history with skeinctl snapshot save FILE. Then free space as skeinctl doctor " +
  "says, and run the undo again, with --from FILE if it has no --from.";

const REMEDIES: Readonly<Record<string, string>> = {
  Compacted:
    "To undo to a revision before the compaction, use a backup with --from, or a snapshot file.",
  NoSpace: FREE_SPACE,
  PrefixQuotaExceeded: FREE_SPACE,
  FutureRev: "Choose an earlier revision; skeinctl history KEY lists those of a key.",
  PermissionDenied:
    "The user must be allowed to read, write and delete all of these keys, " +
    "and to read all of Kubernetes' keys if they are its objects.",
};

/** Printed before the user agrees to an undo that is not atomic. */
export const NOT_ATOMIC =
  "The change is too large for one transaction. It is written in several, " +
  "and clients can see the states between them.\n";

function keysText(count: number): string {
  return count === 1 ? "1 key" : `${count} keys`;
}

function valueText(
  { key, value, lease }: Kv,
  other: Kv | undefined,
  printer: ValuePrinter,
): string {
  const { isHex } = printer;
  const leaseText = lease === null ? "" : ` lease=${BigInt(lease).toString(16)}`;
  const label = printer.label({ key, value });
  if (label !== null) return label + leaseText;
  if (value.length <= SHOWN_VALUE_BYTES) return word(value, isHex) + leaseText;
  let same = 0;
  while (same < value.length && value[same] === other?.value[same]) same++;
  const start = Math.max(0, same - CONTEXT_BYTES);
  const end = start + SHOWN_VALUE_BYTES;
  const before = start > 0 ? "..." : "";
  const after = end < value.length ? "..." : "";
  const excerpt = before + word(value.slice(start, end), isHex) + after;
  return `${excerpt} (${value.length} bytes)${leaseText}`;
}

/** The line for a key that the undo leaves as it is. */
export function skipLine(key: string, reason: SkipReason, isHex: boolean): string {
  return `! ${word(key, isHex)} skipped: ${SKIP_TEXTS[reason]}\n`;
}

/** A line of the preview, with the signs of `diff --keys-only`. */
export function changeLine({ kind, key, current, past }: Change, printer: ValuePrinter): string {
  const { isHex } = printer;
  if (kind === "leaseGone") return skipLine(key, kind, isHex);
  const sign = { create: "+", update: "~", delete: "-" }[kind];
  const values = [
    current && valueText(current, past, printer),
    past && valueText(past, current, printer),
  ];
  return `${sign} ${word(key, isHex)} ${values.filter(Boolean).join(" -> ")}\n`;
}

/** A sentence with names from stored objects, as a byte string that is safe on a terminal. */
export function safeSentence(text: string): string {
  return toByteString(maskControls(text));
}

/** The line for a Kubernetes object that the undo does not put back. */
export function leftOutLine({ kv, reason }: LeftOut, isHex: boolean): string {
  return `! ${word(kv.key, isHex)} is left out: ${safeSentence(reason)}.\n`;
}

/** The lines for the Kubernetes objects that need no write. */
export function unwrittenText({ existing, managed }: UndoNotes): string {
  const line = (heading: string, counts: ReadonlyMap<string, number>): string => {
    const parts = Array.from(counts, ([resource, count]) => `${word(resource, false)} (${count})`);
    return parts.length === 0 ? "" : `${heading}: ${parts.sort().join(", ")}.\n`;
  };
  return line("Already there", existing) + line("Left to Kubernetes' controllers", managed);
}

/** The last line of an undo that has left out objects; otherwise empty. */
export function leftOutText({ leftOut }: UndoNotes): string {
  const { length } = leftOut;
  const noun = leftOut.every(({ kv }) => kv.value === "") ? "key" : "object";
  const count = length === 1 ? `1 ${noun} is` : `${length} ${noun}s are`;
  return length === 0 ? "" : `${count} left out; see the lines with "!".\n`;
}

/** The end of the preview. */
export function planText({ keys, counts, writes, leased, isAtomic, notes }: UndoPlan): string {
  const lost =
    counts.leaseGone === 0 ? "" : ` Skipping ${keysText(counts.leaseGone)} whose lease is gone.`;
  if (writes === 0) {
    if (notes.leftOut.length > 0) return `Nothing can be written.${lost}\n`;
    if (!isOneKey(keys) || lost !== "" || notes.existing.size > 0)
      return `Nothing to undo.${lost}\n`;
    const hint =
      notes.managed.size > 0
        ? "To write it anyway, add --force."
        : "For all keys that begin with this one, add --prefix.";
    return `Nothing to undo. ${hint}\n`;
  }
  const warning =
    leased === 0
      ? ""
      : `Warning: this takes ${keysText(leased)} from a live lease. ` +
        "A lock could get a second holder, and a service could lose its registration.\n";
  const { create, update, delete: remove } = counts;
  const totals = `${create} to create, ${update} to update, ${remove} to delete`;
  return `${keysText(writes)}: ${totals}.${lost}\n${warning}${isAtomic ? "" : NOT_ATOMIC}`;
}

/** What was written, and what was not. */
export function resultText({ written, deleted, uncertain, skipped, error }: UndoResult): string {
  const putBack = written - deleted;
  const sentences = [
    error !== null && `Stopped after ${keysText(written)}.`,
    error === null && (putBack > 0 || deleted === 0) && `Put back ${keysText(putBack)}.`,
    error === null && deleted > 0 && `Deleted ${keysText(deleted)}.`,
    uncertain > 0 &&
      `The outcome of the last transaction, with ${keysText(uncertain)}, is unknown.`,
    skipped.changed > 0 && `Skipped ${keysText(skipped.changed)} that changed meanwhile.`,
    skipped.leaseGone > 0 && `Skipped ${keysText(skipped.leaseGone)} whose lease is gone.`,
    skipped.tooLarge > 0 && `Skipped ${keysText(skipped.tooLarge)} whose value is too large.`,
    skipped.collected > 0 &&
      `Kubernetes has deleted ${skipped.collected} of them again. Run the undo once more.`,
  ];
  return `${sentences.filter(Boolean).join(" ")}\n`;
}

/** An error with its own remedy, or else with `fallback`. */
export function failureText(error: Error, fallback: string): string {
  if (error.cause instanceof EtcdError && error.name === "UndoError") {
    return failureText(error.cause, fallback);
  }
  if (!(error instanceof EtcdError)) return `${safeSentence(error.message)}. ${fallback}`;
  return `${errorText(error)}. ${REMEDIES[error.code] ?? fallback}`;
}

function shellWord(bytes: string): string {
  if (/^[\w/.:@%+,-]+$/.test(bytes)) return bytes;
  const isPrintable = !goQuote(bytes.replaceAll(/["\\]/g, "")).includes("\\");
  return isPrintable ? `'${bytes.replaceAll("'", "'\\''")}'` : `$'${hexEscaped(bytes)}'`;
}

/**
 * The command that takes back the writes at `spans`, quoted for a shell. `prefix` is the one that
 * the undo has used, and `onlyCreates` is true if all of its writes create keys.
 */
export function takeBackCommand(
  { args, flags }: Invocation,
  { prefix, onlyCreates }: { readonly prefix: string; readonly onlyCreates: boolean },
  spans: readonly Span[],
): string {
  const range = ["prefix", "from-key"]
    .filter((name) => flags.flag(name))
    .map((name) => `--${name}`);
  if (flags.changed("namespace")) range.push(`--namespace ${flags.text("namespace")}`);
  const goal = [`--take-back ${spansText(spans)}`];
  if (onlyCreates) goal.push("--only-create");
  else if (flags.flag("force")) goal.push("--force");
  if (prefix !== REGISTRY_PREFIX) goal.push(`--registry-prefix ${shellWord(prefix)}`);
  const keys = args.map(shellWord);
  const rest = args.some((each) => each.startsWith("-"))
    ? [...goal, "--", ...keys]
    : [...keys, ...goal];
  return ["skeinctl undo", ...range, ...rest].join(" ");
}
