/** What the preview of an undo lists, and what it only counts. */
import type { Change } from "../../../src/undo/undo-types.ts";
import type { ByteString, KeyRange } from "../lib/bytes.ts";

/** A listed change holds two values. `skeinctl undo` lists any number of keys. */
export const LISTED_MAX = 100;
/** For each kind of change. The keys of further folders are counted under the empty prefix. */
const PREFIXES_MAX = 20;
/** Changes that destroy data come first. */
const KINDS = ["update", "delete", "create", "leaseGone"] as const;

export class ChangeList {
  /** In the order of `KINDS`. */
  readonly listed: Change[] = [];
  /** The number of the other changes, by kind and folder. */
  readonly omitted = new Map(KINDS.map((kind) => [kind, new Map<ByteString, number>()]));
  /** The length of the prefix that all keys share. */
  readonly #shared: number;

  constructor({ start, end }: KeyRange) {
    let shared = 0;
    while (shared < start.length && start[shared] === end[shared]) shared++;
    this.#shared = shared;
  }

  add(change: Change): void {
    const rank = KINDS.indexOf(change.kind);
    const at = this.listed.findLastIndex(({ kind }) => KINDS.indexOf(kind) <= rank) + 1;
    this.listed.splice(at, 0, change);
    if (this.listed.length <= LISTED_MAX) return;
    const { kind, key } = this.listed.pop()!;
    const counts = this.omitted.get(kind)!;
    const slash = key.indexOf("/", this.#shared + 1);
    const folder = key.slice(0, (slash < 0 ? key.lastIndexOf("/") : slash) + 1);
    const prefix = counts.has(folder) || counts.size < PREFIXES_MAX ? folder : "";
    counts.set(prefix, (counts.get(prefix) ?? 0) + 1);
  }
}
