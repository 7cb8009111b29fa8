// A member with a damaged leaf hashes all that it can read, and names what it has left out. An
// intact member then leaves out the same changes, so that the two hashes can be compared.

/** The most gaps in one hash. Their text then fits in a header of about 2 KB. */
export const HASH_GAPS_MAX = 32;

/** The revision of one change. */
export interface ChangePosition {
  readonly main: number;
  readonly sub: number;
}

/** All changes between two positions, without those two. */
export interface HashGap {
  readonly after: ChangePosition;
  readonly before: ChangePosition;
}

/** What a hash leaves out: the given gaps, or whatever this member cannot read. */
export type HashGaps = readonly HashGap[] | "unreadable";

/** Whether `change` lies in one of `gaps`. */
export function isInGap(gaps: readonly HashGap[], change: ChangePosition): boolean {
  return gaps.some(({ after, before }) => isBelow(after, change) && isBelow(change, before));
}

function isBelow(a: ChangePosition, b: ChangePosition): boolean {
  return (a.main - b.main || a.sub - b.sub) < 0;
}

/** The text of `gaps` in a header, such as `5.0-9.0,20.3-22.0`. */
export function gapsText(gaps: HashGaps): string {
  if (gaps === "unreadable") return gaps;
  const text = ({ main, sub }: ChangePosition): string => `${main}.${sub}`;
  return gaps.map(({ after, before }) => `${text(after)}-${text(before)}`).join(",");
}

/** Parses the `gapsText` of a list. Returns null if it is malformed or too long. */
export function readGaps(text = ""): readonly HashGap[] | null {
  const gaps: HashGap[] = [];
  for (const part of text === "" ? [] : text.split(",")) {
    const numbers = /^(\d{1,16})\.(\d{1,10})-(\d{1,16})\.(\d{1,10})$/u.exec(part)?.map(Number);
    if (numbers === undefined || gaps.length === HASH_GAPS_MAX) return null;
    const after = { main: numbers[1]!, sub: numbers[2]! };
    gaps.push({ after, before: { main: numbers[3]!, sub: numbers[4]! } });
  }
  return gaps;
}
