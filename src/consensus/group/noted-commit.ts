import { type Entry, EntryType, type HardState } from "../../raft/types.ts";
import type { LogStart } from "./recent-log.ts";

/**
 * Decides when the commit index has to be durable. Usually it is only written with the next
 * entries, because the leader repeats it. But the commit of a membership change must not be lost.
 *
 * A leader proposes a second change once the first is applied. Suppose that a member acknowledges
 * the second, and forgets in a power loss that the first is committed. It would count votes in the
 * configuration before both changes, whose quorum need not overlap the current one. (etcd saves the
 * commit index together with the entries.) For a power loss before the acknowledgement, see
 * `impliedCommit`.
 */
export class NotedCommit {
  #commit: number;
  /** Indexes of membership changes whose commit may not be durable, ascending. */
  readonly #changes: number[] = [];

  constructor({ hardState, entries }: LogStart) {
    this.#commit = hardState.commit;
    this.appended(entries);
    this.synced();
  }

  /** The oldest change whose commit may not be durable; Infinity if there is none. */
  get firstChange(): number {
    return this.#changes[0] ?? Number.POSITIVE_INFINITY;
  }

  /** Records that `entries` were appended, replacing any entries with the same indexes. */
  appended(entries: readonly Entry[]): void {
    const changes = this.#changes;
    const first = entries[0]?.index ?? Number.POSITIVE_INFINITY;
    while (changes.length > 0 && changes.at(-1)! >= first) changes.pop();
    for (const { type, index } of entries) if (type !== EntryType.normal) changes.push(index);
  }

  /**
   * The hard state to save, with its commit index capped at `durableIndex`. Recovery relies on the
   * cap: a log that lacks an entry that it marks as committed is damaged.
   */
  saved({ term, vote, commit }: HardState, durableIndex: number): HardState {
    this.#commit = Math.max(this.#commit, Math.min(commit, durableIndex));
    return { term, vote, commit: this.#commit };
  }

  /** Call when the last save is being synced. Returns true if it records the commit of a change. */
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
