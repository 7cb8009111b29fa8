import { type Entry, EntryType, type HardState } from "../../raft/types.ts";
import type { LogStart } from "./recent-log.ts";

/**
 * Decides when the commit index has to be durable. Usually it is just written with the next
 * entries, since a member that forgets it is told again. But committed changes of membership have
 * to be remembered.
 *
 * A leader makes the next change once one is in force. A member that acknowledges the second, and
 * forgets in a power loss that the first is committed, would count votes as before both: by a
 * majority that need not have a member in common with the present one. (etcd saves the commit index
 * together with the entries.) For a power loss before the acknowledgement see `impliedCommit`.
 */
export class NotedCommit {
  #commit: number;
  /** Indexes of changes of which the disk may not know that they are committed, ascending. */
  readonly #changes: number[] = [];

  constructor({ hardState, entries }: LogStart) {
    this.#commit = hardState.commit;
    this.appended(entries);
    this.synced();
  }

  /** The oldest change that the disk may not know to be committed; Infinity: there is none. */
  get firstChange(): number {
    return this.#changes[0] ?? Number.POSITIVE_INFINITY;
  }

  /** `entries` are in the log, in place of those with their indexes. */
  appended(entries: readonly Entry[]): void {
    const changes = this.#changes;
    const first = entries[0]?.index ?? Number.POSITIVE_INFINITY;
    while (changes.length > 0 && changes.at(-1)! >= first) changes.pop();
    for (const { type, index } of entries) if (type !== EntryType.normal) changes.push(index);
  }

  /**
   * The hard state to save: without a commit index beyond `durableIndex`, up to which the disk has
   * entries. A start relies on that: a log that says an entry is committed, and does not have it,
   * was damaged.
   */
  saved({ term, vote, commit }: HardState, durableIndex: number): HardState {
    this.#commit = Math.max(this.#commit, Math.min(commit, durableIndex));
    return { term, vote, commit: this.#commit };
  }

  /** The last save is being synced; returns true when a change has to wait for that. */
  synced(): boolean {
    const { length } = this.#changes;
    while (this.firstChange <= this.#commit) this.#changes.shift();
    return this.#changes.length < length;
  }

  /** True when `commit` has to be durable before entries up to `last` are acknowledged. */
  isOwed(commit: number, last: number): boolean {
    const second = this.#changes[1];
    return second !== undefined && second <= last && this.firstChange <= commit;
  }
}
