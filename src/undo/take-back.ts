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

/**
 * Selects the keys of `scope` that were written at `spans`, as they were before. With
 * `wereCreated`, it only deletes the keys that were created then, and so needs no history.
 * @throws UndoError if it needs a history that is compacted, and the errors of the store.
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
  const isListed = (at: number): boolean =>
    spans.some((span) => at >= span.first && at <= span.last);
  const written = new Map<ByteString, "put" | "deleted">();
  if (!wereCreated) {
    const last = Math.min(spans.at(-1)!.last, now);
    const since = await store.history(keys, first, last, ({ key, modRevision, isDeletion }) => {
      if (isListed(modRevision)) written.set(key, isDeletion ? "deleted" : "put");
    });
    if (since > first) {
      throw new UndoError(
        `revision ${first - 1} is compacted. To delete only the keys that the undo has created, ` +
          "add --only-create. For the others, use --from with a backup and " +
          `--to-revision ${first - 1}`,
      );
    }
  }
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
