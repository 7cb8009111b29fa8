// Takes back the writes of an earlier undo, and no others. An undo stores no state: the revisions
// of its transactions say which keys it has written.

import type { ByteString, KeyRange, Kv, Store } from "../remote-store/store.ts";
import type { UndoResult } from "./undo-apply.ts";
import { type Selection, UndoError } from "./undo-types.ts";

/** The revisions from `first` to `last`. `last` is Infinity if an outcome is not known. */
export interface Span {
  readonly first: number;
  readonly last: number;
}

/** The keys that the earlier undo has selected. */
export interface Scope {
  readonly keys: KeyRange;
  /** Yields them in ascending order. */
  readonly scan: (revision: number) => AsyncIterable<Kv>;
  /** The key of a Namespace that has all of them. It can go only with what was made in it. */
  readonly container?: ByteString;
}

/** The revisions that an undo, which began after the revision `start`, has or may have written. */
export function writtenSpans({ revisions, uncertain }: UndoResult, start: number): Span[] {
  const spans: Span[] = [];
  const add = (first: number, last: number): void => {
    const joins = spans.at(-1)?.last === first - 1;
    spans.push({ first: joins ? spans.pop()!.first : first, last });
  };
  for (const revision of revisions) add(revision, revision);
  if (uncertain > 0) add((revisions.at(-1) ?? start) + 1, Infinity);
  return spans;
}

/** Such as `7,9-12,20-`. */
export function spansText(spans: readonly Span[]): string {
  const textOf = ({ first, last }: Span) =>
    first === last ? `${first}` : `${first}-${last === Infinity ? "" : last}`;
  return spans.map(textOf).join(",");
}

/** The inverse of `spansText`. Null if the text is malformed, or not in ascending order. */
export function parseSpans(text: string): Span[] | null {
  const spans: Span[] = [];
  for (const part of text.split(",")) {
    const [, from, to = from] = /^(\d{1,15})(?:-(\d{0,15}))?$/.exec(part) ?? [];
    const span = { first: Number(from), last: to === "" ? Infinity : Number(to) };
    // No write has the revision 1.
    if (!(span.first > (spans.at(-1)?.last ?? 1) && span.last >= span.first)) return null;
    spans.push(span);
  }
  return spans;
}

async function* only(kvs: AsyncIterable<Kv>, wants: (kv: Kv) => boolean): AsyncGenerator<Kv> {
  for await (const kv of kvs) if (wants(kv)) yield kv;
}

/** The number of runs of revisions that the refusal of an open span lists. */
const LISTED_RUNS_MAX = 30;

/**
 * Nothing tells the writes of an undo from those of other clients, so only the user can say which
 * revisions of an open span are the undo's. `counts` has the number of keys that each has written.
 */
function openSpanError(counts: ReadonlyMap<number, number>): UndoError {
  const runs: { first: number; last: number; count: number }[] = [];
  for (const [revision, count] of [...counts].sort(([a], [b]) => a - b)) {
    const run = runs.at(-1);
    if (run?.last === revision - 1 && run.count === count) run.last = revision;
    else runs.push({ first: revision, last: revision, count });
  }
  const texts = runs.slice(0, LISTED_RUNS_MAX).map((run) => {
    const keys = run.count === 1 ? "1 key" : `${run.count} keys`;
    return `${spansText([run])} (${keys}${run.first === run.last ? "" : " each"})`;
  });
  if (runs.length > texts.length) texts.push("and later ones");
  return new UndoError(
    "an open range could also revert the writes of other clients. It covers the revisions " +
      `${texts.join(", ")}. Preview them with --dry-run, and give --take-back only the undo's`,
  );
}

/**
 * Selects the keys of `scope` that were written at `spans`, as they were before. With
 * `wereCreated`, it only deletes the keys that were created then, and so needs no history.
 * @throws UndoError if it needs a history that is compacted, or if an open span has any write; and
 * the errors of the store.
 */
export async function takeBack(
  store: Store,
  scope: Scope,
  spans: readonly Span[],
  wereCreated: boolean,
): Promise<Selection> {
  const { keys, container } = scope;
  const { first } = spans[0]!;
  const now = await store.revision(keys.start || "\0");
  const openFrom = spans.find(({ last }) => last === Infinity)?.first ?? Infinity;
  const isListed = (at: number): boolean =>
    at < openFrom && spans.some((span) => at >= span.first && at <= span.last);
  const openCounts = new Map<number, number>();
  const countIfOpen = (at: number): void => {
    if (at >= openFrom) openCounts.set(at, (openCounts.get(at) ?? 0) + 1);
  };
  const written = new Map<ByteString, "put" | "deleted">();
  if (!wereCreated) {
    const last = Math.min(spans.at(-1)!.last, now);
    const since = await store.history(keys, first, last, ({ key, modRevision, isDeletion }) => {
      if (isListed(modRevision)) written.set(key, isDeletion ? "deleted" : "put");
      countIfOpen(modRevision);
    });
    if (since > first) {
      throw new UndoError(
        `revision ${first - 1} is compacted. To delete only the keys that the undo has created, ` +
          "add --only-create. For the others, use --from with a backup and " +
          `--to-revision ${first - 1}`,
      );
    }
  } else if (openFrom !== Infinity) {
    for await (const { createRevision } of scope.scan(now)) countIfOpen(createRevision);
  }
  if (openCounts.size > 0) throw openSpanError(openCounts);
  let ownsContainer = false;
  if (container !== undefined) {
    for await (const kv of store.scan({ start: container, end: `${container}\0` }, now)) {
      ownsContainer = isListed(kv.createRevision);
    }
  }
  // A key that another client has deleted and created again is no longer the one that was written.
  const isOwn = ({ key, createRevision }: Kv): boolean =>
    createRevision < first ? written.has(key) : ownsContainer || isListed(createRevision);
  return {
    keys,
    goal: "takeBack",
    past: () => (wereCreated ? [] : only(scope.scan(first - 1), ({ key }) => written.has(key))),
    current: (revision) => only(scope.scan(revision), isOwn),
    laterWriteOf(key, current) {
      if (current === undefined) return written.get(key) === "put" ? "changed" : null;
      if (isListed(current.modRevision)) return null;
      const { createRevision } = current;
      return createRevision < first || isListed(createRevision) ? "changed" : "created";
    },
  };
}
