import type { Raft } from "./core/raft.ts";
import type { TrackerConfig } from "./tracker/config.ts";
import type { Progress } from "./tracker/progress.ts";
import type { ProgressMap } from "./tracker/tracker.ts";
import { type HardState, type SoftState, StateType } from "./types.ts";

/** What a member knows of itself and of its group. */
export interface Status extends SoftState, HardState {
  readonly id: bigint;
  readonly applied: number;
  /** The member to which leadership is being transferred; `NONE` when there is none. */
  readonly transferee: bigint;
  readonly config: TrackerConfig;
  /** The progress of all members; empty unless this one leads. It must not be changed. */
  readonly progress: ProgressMap;
}

const NO_PROGRESS: ReadonlyMap<bigint, Progress> = new Map<bigint, Progress>();

/** The current state. Only `progress` goes on changing afterwards. */
export function statusOf(raft: Raft): Status {
  const { id, term, vote, lead, state, transferee, log, tracker } = raft;
  return {
    id,
    term,
    vote,
    lead,
    state,
    transferee,
    commit: log.committed,
    applied: log.applied,
    config: tracker.config,
    progress: state === StateType.leader ? tracker.progressMap : NO_PROGRESS,
  };
}
