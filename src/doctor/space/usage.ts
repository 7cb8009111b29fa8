// Works out the space of a key from the few of its versions that were read.
//
// A key's version counts its puts. If version 3 and version 400 were read, the store also has the
// 396 versions between them. Only their size is an estimate: that of version 400.

import type { Version } from "./source.ts";

/** The space of a key, or of several. Bytes are those of keys and values. */
export interface Usage {
  /** The keys that exist now. */
  keys: number;
  liveBytes: number;
  /** Replaced versions and deletions, which a compaction removes. */
  oldVersions: number;
  historyBytes: number;
  /** The live keys whose values were not read. If this is present, all bytes are estimates. */
  unreadValues?: number;
}

/** Versions that were not read, before the version `next`. */
export interface Gap {
  readonly next: Version;
  readonly versions: number;
  /** False if a compaction may have removed any number of them. */
  readonly isCertain: boolean;
  /** The revision at which a read of the key tells the most about them. */
  readonly revision: number;
}

/** The usage of no key. */
export function noUsage(): Usage {
  return { keys: 0, liveBytes: 0, oldVersions: 0, historyBytes: 0 };
}

/** Adds `usage` to `sum`. */
export function addUsage(sum: Usage, usage: Usage): void {
  sum.keys += usage.keys;
  sum.liveBytes += usage.liveBytes;
  sum.oldVersions += usage.oldVersions;
  sum.historyBytes += usage.historyBytes;
  if (usage.unreadValues) sum.unreadValues = (sum.unreadValues ?? 0) + usage.unreadValues;
}

/** Live bytes and history. */
export function totalBytes({ liveBytes, historyBytes }: Usage): number {
  return liveBytes + historyBytes;
}

/** The gap before each distinct version of one key, oldest first. A gap can be empty. */
export function gapsOf(seen: readonly Version[], oldestRevision: number): Gap[] {
  const sorted = seen.toSorted((a, b) => a.modRevision - b.modRevision);
  const gaps: Gap[] = [];
  for (const next of sorted) {
    const previous = gaps.at(-1)?.next;
    if (previous?.modRevision === next.modRevision) continue;
    const before = previous?.createRevision === next.createRevision ? previous : undefined;
    const hasNone = next.version === 0 || next.modRevision <= oldestRevision;
    const versions = hasNone ? 0 : next.version - (before?.version ?? 0) - 1;
    const isCertain =
      versions <= 1 || before !== undefined || next.createRevision >= oldestRevision;
    const from = Math.max(before?.modRevision ?? next.createRevision, oldestRevision);
    const revision = isCertain ? Math.floor((from + next.modRevision) / 2) : oldestRevision;
    gaps.push({ next, versions, isCertain, revision });
  }
  return gaps;
}

/** `live` is the current version, if the key exists. It is the `next` of one of the gaps. */
export function usageOf(gaps: readonly Gap[], live: Version | undefined): Usage {
  const usage = noUsage();
  usage.keys = live ? 1 : 0;
  usage.liveBytes = live?.bytes ?? 0;
  if (live?.isEstimated) usage.unreadValues = 1;
  for (const { next, versions, isCertain } of gaps) {
    // A compaction keeps at least the version that was current at its revision.
    const old = (isCertain ? versions : 1) + (next.modRevision === live?.modRevision ? 0 : 1);
    usage.oldVersions += old;
    usage.historyBytes += old * next.bytes;
  }
  return usage;
}
