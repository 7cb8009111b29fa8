// The findings about quota, history and free space.

import { type Database, quotaShare } from "./facts.ts";
import type { Space } from "./space/tally.ts";
import { totalBytes } from "./space/usage.ts";
import { critical, type Finding, type Step, warning } from "./texts.ts";

/** Above these shares of the quota, there is little time left, and almost none. */
const QUOTA_SHARE = { warning: 0.8, critical: 0.9 } as const;
/** Less waste is not worth a pause of each member, unless it is this share of a small quota. */
const WASTE_BYTES_MIN = 50_000_000;
const WASTE_QUOTA_SHARE = 0.25;
/** etcd's default, for a database whose quota is unknown or turned off. */
const DEFAULT_QUOTA_BYTES = 2 ** 31;
/** A store with this many old versions and no compaction at all has none configured. */
const OLD_VERSIONS_MIN = 100_000;
/** etcd's periodic compaction runs at least once an hour, and that of Kubernetes more often. */
const COMPACTION_AGE_MS_MAX = 2 * 3_600_000;
/** What the database stores with each version, besides its key and value. */
const VERSION_BYTES = 50;
/** Partly filled pages make a database up to this many times as large as its content. */
const PAGE_SLACK_FACTOR = 3;
/** The default of 5 s is too short to compact or defragment a large database. */
const PATIENT = { "command-timeout": "10m" } as const;

/** What the rules need to know of a cluster or a file. */
export interface Storage {
  /** At least one, the fullest first. */
  readonly databases: readonly (Database & { readonly name: string })[];
  /** Where to take a snapshot. */
  readonly endpoint: string;
  /** Each database has only a part of the keys. */
  readonly isSharded: boolean;
  readonly hasAlarm: boolean;
  readonly revision: number;
  /** The time since the last compaction; null if it is unknown. */
  readonly compactionAgeMs: number | null;
  readonly space: Space | null;
}

/** The bytes in use that belong to no key that was found; 0 if slack could explain them. */
export function unexplainedBytes({ databases, space, isSharded }: Storage): number {
  if (space === null || isSharded || space.coverage.isExact || !space.coverage.hasAllKeys) return 0;
  const { total } = space;
  const found = totalBytes(total) + VERSION_BYTES * (total.keys + total.oldVersions);
  const inUse = Math.min(...databases.map(({ inUseBytes }) => inUseBytes));
  return inUse > PAGE_SLACK_FACTOR * found ? inUse - found : 0;
}

function isWorthFreeing(bytes: number, { quotaBytes }: Database): boolean {
  return bytes >= WASTE_BYTES_MIN || (quotaBytes > 0 && bytes >= WASTE_QUOTA_SHARE * quotaBytes);
}

/** The findings, in no order. */
export function spaceFindings(storage: Storage): Finding[] {
  const { databases, space } = storage;
  const revision = Math.max(space?.coverage.revision ?? 0, storage.revision);
  const defrag = { words: ["defrag", "--cluster"], flags: PATIENT };
  const compact = { words: ["compaction", String(revision), "--physical"], flags: PATIENT };
  const save = {
    words: ["snapshot", "save", `before-compaction-${revision}.db`],
    flags: { endpoints: storage.endpoint },
  };
  // While there is time, the history is saved for `undo --from`.
  const isUrgent = storage.hasAlarm || quotaShare(databases[0]!) >= QUOTA_SHARE.critical;
  const discard = isUrgent ? [compact] : [save, { ...compact, needsPrevious: true }];
  // A second compaction at the same revision would fail.
  const shrink = space?.coverage.oldestRevision === revision ? [defrag] : [...discard, defrag];
  const findings = [...quota(storage, shrink), ...history(storage, shrink)];
  const freeOf = ({ fileBytes, inUseBytes }: Database): number => fileBytes - inUseBytes;
  const loose = databases.find(
    (each) => freeOf(each) >= each.inUseBytes && isWorthFreeing(freeOf(each), each),
  );
  if (loose !== undefined) {
    const [name, bytes] = [loose.name, freeOf(loose)];
    const values = { name, percent: Math.floor((100 * bytes) / loose.fileBytes), size: { bytes } };
    findings.push(warning("fragmentation", values, defrag));
  }
  return findings;
}

function quota(storage: Storage, shrink: readonly Step[]): Finding[] {
  const fullest = storage.databases[0]!;
  const share = quotaShare(fullest);
  const findings = storage.hasAlarm
    ? [critical("no-space", {}, ...shrink, { words: ["alarm", "disarm"] })]
    : [];
  if (share < QUOTA_SHARE.warning) return findings;
  const finding = share < QUOTA_SHARE.critical ? warning : critical;
  const { name, fileBytes, inUseBytes, quotaBytes } = fullest;
  const values = { name, percent: 100 * share, quota: { bytes: quotaBytes } };
  findings.push(finding("quota", { ...values, size: { bytes: fileBytes } }, ...shrink));
  if (storage.space?.coverage.hasAllKeys) {
    const { total } = storage.space;
    const bytes = (inUseBytes * total.liveBytes) / (totalBytes(total) + unexplainedBytes(storage));
    if (bytes >= QUOTA_SHARE.warning * quotaBytes) {
      findings.push(finding("quota-live", { ...values, size: { bytes } }, { words: ["tree"] }));
    }
  }
  return findings;
}

function history(storage: Storage, shrink: readonly Step[]): Finding[] {
  const { space, databases, compactionAgeMs } = storage;
  if (space === null) return [];
  const { total, coverage } = space;
  const bytes = total.historyBytes + unexplainedBytes(storage);
  const isLarge = bytes >= total.liveBytes && isWorthFreeing(bytes, databases[0]!);
  const values = { size: { bytes }, revisions: coverage.revision - coverage.oldestRevision };
  const isNever = coverage.oldestRevision === 1;
  if (isNever || (compactionAgeMs ?? 0) > COMPACTION_AGE_MS_MAX) {
    const isLong = total.oldVersions >= OLD_VERSIONS_MIN;
    return isLarge || isLong ? [warning("no-compaction", values, ...shrink)] : [];
  }
  // A busy cluster always has some minutes of history. It matters only beside the quota.
  const quotaBytes = Math.max(0, databases[0]!.quotaBytes) || DEFAULT_QUOTA_BYTES;
  return isLarge && bytes >= WASTE_QUOTA_SHARE * quotaBytes
    ? [warning("fast-history", values, ...shrink)]
    : [];
}
