// Compares the members' revisions at equal positions of the log.
//
// Members that have applied the same entries have the same revision. But the revision and the
// indexes in one answer to Status may not belong together: etcd reads the revision, then the commit
// index, and then the applied index, while it applies further entries. After a Raft snapshot, its
// applied index even stays old for a while. So two answers in a row give a span of the log, and the
// revision belongs to some index in that span:
//
//   first answer:   applied 70
//   second answer:  revision 52, committed 73     revision 52 is that of an index from 70 to 73
//
// Revisions never fall along the log. If one span ends where another begins, or before, and has the
// higher revision, the two members have different data. This holds at any lag and under any load.

/** What one answer to Status says about the log. */
export interface Reading {
  readonly revision: number;
  readonly commitIndex: number;
  readonly appliedIndex: number;
  readonly errors: readonly string[];
}

/**
 * A difference between two members. At the same log index, the revision of `behind` is lower than
 * the revision of `ahead` by at least `revisions`.
 */
export interface RevisionGap {
  readonly ahead: string;
  readonly behind: string;
  readonly revisions: number;
}

/** The result of a comparison. Members are named by their ids. */
export interface Revisions {
  readonly gaps: readonly RevisionGap[];
  /** The members that agree with another member: both had the same revision at the same index. */
  readonly matched: readonly string[];
}

/** Reads the Status of the members of a cluster. */
export interface StatusSource {
  /** Asks all members at once. Returns the answers that arrived, by the member id in each. */
  read(): Promise<ReadonlyMap<string, Reading>>;
  /** Returns the time of a monotonic clock. */
  nowMs(): number;
  /** Waits between the comparison that finds a gap and the comparison that confirms it. */
  pause(): Promise<void>;
}

/**
 * The most rounds of Status calls in one sample. While clients write, it takes several rounds to
 * see all members at the same index.
 */
const ROUNDS_MAX = 20;
/** The time after which no extra round starts, so that a slow member causes little delay. */
const ROUNDS_MS_MAX = 500;
/** The fewest rounds in one sample. A member's first span needs two answers. */
const ROUNDS_MIN = 2;

/** A member has had `revision` at an index from `first` to `last`. */
interface Span {
  readonly id: string;
  readonly revision: number;
  readonly first: number;
  readonly last: number;
}

/** The result if no member was asked. */
export const NO_REVISIONS: Revisions = { gaps: [], matched: [] };

/** True if this error in a Status answer is one of Skein's own reasons to refuse requests. */
export function isRefusal(error: string): boolean {
  return /^[A-Z_]+: /u.test(error);
}

/** True for the error of a Skein member that may have the only copy of some writes. */
export function hasOwnWrites(error: string): boolean {
  return error.startsWith("OWN_WRITES:");
}

/** True for a refusal under which the member may replace its data, which spoils a comparison. */
export function mayReplaceData(error: string): boolean {
  return isRefusal(error) && !hasOwnWrites(error);
}

/** Compares the members' revisions. Reports a gap only if it is seen again after a pause. */
export async function compareRevisions(source: StatusSource): Promise<Revisions> {
  const first = await sample(source);
  if (first.gaps.length === 0) return first;
  await source.pause();
  const second = await sample(source);
  const gaps = second.gaps.filter((gap) => first.gaps.some((each) => isSamePair(each, gap)));
  const suspects = [...first.gaps, ...second.gaps].flatMap(({ ahead, behind }) => [ahead, behind]);
  return { gaps, matched: second.matched.filter((id) => !suspects.includes(id)) };
}

function isSamePair(a: RevisionGap, b: RevisionGap): boolean {
  return a.ahead === b.ahead && a.behind === b.behind;
}

async function sample(source: StatusSource): Promise<Revisions> {
  const endMs = source.nowMs() + ROUNDS_MS_MAX;
  const spans: Span[] = [];
  let before: ReadonlyMap<string, Reading> = new Map();
  for (let round = 1; round <= ROUNDS_MAX; round++) {
    const readings = await source.read();
    const latest = [...readings].flatMap(([id, reading]) => spanOf(id, before.get(id), reading));
    spans.push(...latest);
    before = readings;
    const isAtRest = latest.every((span) => isAtSameIndex(span, latest[0]!));
    if (round >= ROUNDS_MIN && (isAtRest || source.nowMs() > endMs)) break;
  }
  const matched = spans.filter((a) =>
    spans.some((b) => a.id !== b.id && isAtSameIndex(a, b) && a.revision === b.revision),
  );
  return { gaps: gapsOf(spans), matched: [...new Set(matched.map(({ id }) => id))] };
}

function spanOf(id: string, before: Reading | undefined, now: Reading): Span[] {
  // A Skein member refuses requests while it replaces its database, as a new standby does.
  if (before === undefined || [...before.errors, ...now.errors].some(mayReplaceData)) return [];
  // The applied index falls if the member has restarted between the answers.
  const first = Math.min(before.appliedIndex, now.appliedIndex);
  const last = Math.max(now.commitIndex, now.appliedIndex);
  return [{ id, revision: now.revision, first, last }];
}

function isAtSameIndex(a: Span, b: Span): boolean {
  return a.last <= b.first && b.last <= a.first;
}

/** The largest gap of each pair of members. */
function gapsOf(spans: readonly Span[]): RevisionGap[] {
  const gaps = spans.flatMap((early) =>
    spans
      .filter((late) => late.id !== early.id && early.last <= late.first)
      .filter((late) => early.revision > late.revision)
      .map((late) => ({
        ahead: early.id,
        behind: late.id,
        revisions: early.revision - late.revision,
      })),
  );
  const pairs = Map.groupBy(gaps, ({ ahead, behind }) => `${ahead} ${behind}`);
  return [...pairs.values()].map((same) =>
    same.reduce((a, b) => (b.revisions > a.revisions ? b : a)),
  );
}
