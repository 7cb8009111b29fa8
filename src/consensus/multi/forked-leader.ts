// A leader has every committed entry (Raft paper, section 5.4), unless a majority of its group was
// rolled back. A replica that still has those entries may then hold their only copy.

import { TERM_UNKNOWN } from "../../raft/log/storage.ts";
import type { Message } from "../../raft/message.ts";
import type { RawNode } from "../../raft/raw-node.ts";

/**
 * A deposed leader may contradict a commit too, but it steps down within two election timeouts. A
 * leader repeats an unanswered append about once a tick.
 */
const TIMEOUTS_UNTIL_REPORT = 3;

/** Recognizes a leader whose log contradicts the committed entries of one replica. */
export class ForkedLeader {
  /** The term of the last such leader, or 0. Its entries and snapshots must be refused. */
  term = 0;
  readonly #onFork: () => void;
  #refused = 0;

  /** `onFork` is called every few election timeouts while that leader stays. */
  constructor(onFork: () => void) {
    this.#onFork = onFork;
  }

  /** True if the MsgApp `append` comes from such a leader. */
  hasSent({ core }: RawNode, append: Message): boolean {
    if (append.term < core.term) return false;
    if (append.term !== this.term) {
      if (!contradicts(core.log, append)) return false;
      this.term = append.term;
      this.#refused = 0;
    }
    const period = TIMEOUTS_UNTIL_REPORT * core.settings.electionTicks;
    if (++this.#refused % period === 0) this.#onFork();
    return true;
  }
}

/** By log matching, it is enough to compare the last of the entries that are committed here. */
function contradicts(log: RawNode["core"]["log"], { index, logTerm, entries }: Message): boolean {
  if (index > log.committed) return false;
  const last = Math.min(index + entries.length, log.committed);
  const theirs = last === index ? logTerm : entries[last - index - 1]!.term;
  const ours = log.term(last);
  return ours === TERM_UNKNOWN ? theirs > log.term(log.firstIndex() - 1) : theirs !== ours;
}
