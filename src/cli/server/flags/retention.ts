import type { AutoCompaction } from "../../../replica/compactor/auto-compactor.ts";
import { parseFlagDurationMs, type Parsed, parseInt64 } from "../../../base/go/go-number.ts";
import { goQuote } from "../../../base/go/go-text.ts";
import { toByteString } from "../../../base/text.ts";

const MS_PER_HOUR = 3_600_000;
const NS_PER_MS = 1e6;

/**
 * The value of `--auto-compaction-retention`, as etcd reads it. A number that is not negative means
 * hours or revisions. Anything else is a duration; with mode `revision` its nanoseconds are the
 * number of revisions.
 */
export function parseRetention(mode: string, text: string): Parsed<AutoCompaction> {
  const isRevision = mode === "revision";
  const count = parseInt64(text === "" ? "0" : text, 10, text);
  if ("value" in count && count.value >= 0n) {
    const amount = Number(count.value);
    if (amount === 0) return { value: { mode: "off" } };
    if (isRevision) return { value: { mode: "revision", retentionRevisions: amount } };
    return { value: { mode: "periodic", retentionMs: amount * MS_PER_HOUR } };
  }
  const duration = parseFlagDurationMs(toByteString(text), goQuote(text));
  if ("error" in duration) return { error: `error parsing CompactionRetention: ${duration.error}` };
  const ms = duration.value;
  // etcd accepts a negative value, and then compacts continuously or to future revisions.
  if (ms < 0) return { error: `--auto-compaction-retention must not be negative (set to ${text})` };
  if (ms === 0) return { value: { mode: "off" } };
  if (!isRevision) return { value: { mode: "periodic", retentionMs: ms } };
  return { value: { mode: "revision", retentionRevisions: Math.round(ms * NS_PER_MS) } };
}
