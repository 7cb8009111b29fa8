// The one judge of whether a member can complete writes and linearizable reads
// (docs/design/failover.md#redirects).
//
//   ticks of an obstacle:   0 ..... 3 .................... 1.5 election timeouts ......
//                                   proposals stay queued   clients are sent elsewhere
//
// It counts ticks, and a tick follows the input of its event-loop iteration. So a pause of this
// process is neither a silent peer nor a slow disk.
import { type Message, MessageType } from "../../raft/message.ts";
import { quorumOf } from "../../raft/quorum/vote-result.ts";
import type { RawNode } from "../../raft/raw-node.ts";
import { NONE, StateType } from "../../raft/types.ts";

/** A peer or a disk is late after this many ticks. A healthy leader sends a heartbeat in each. */
const LATE_TICKS = 3;
/** An obstacle lasts after this many election timeouts. An early election is over before. */
const LASTING_TIMEOUTS = 1.5;
/** Commits have stalled after this many election timeouts. A write times out after seven. */
const STALLED_TIMEOUTS = 10;
/**
 * A member stops forwarding when it has used this part of the room in which it can apply without
 * its disk. The rest is for the entries that commit before its last forwarded ones.
 */
const ROOM_FRACTION = 3 / 4;

/**
 * Why a member cannot serve.
 * - `no-quorum`: it has no contact with a quorum.
 * - `own-disk`: its own disk holds apply up, while the others go on.
 * - `needed-disk`: the quorum waits for its hung disk, so no other member can write either.
 */
export type Obstacle = "no-quorum" | "own-disk" | "needed-disk";

/**
 * How a member's disk keeps up with the cluster.
 * - `behind`: its syncs are slow, and the others have committed entries that it lacks.
 * - `hung`: an operation has been running for longer than load can explain.
 */
type DiskState = "keeps-up" | "behind" | "hung";

/**
 * Whether a member can go on applying without its disk. The first state that holds counts.
 * - `lags`: an entry is not applied although it was committed several ticks ago.
 * - `gets-no-appends`: the leader has stopped sending, so the member would not learn of commits.
 * - `awaits-commit`: the disk hangs and nothing commits, because another member has failed too.
 * - `short-of-room`: the member has used `ROOM_FRACTION` of the room for unsynced entries.
 * - `in-new-term`: it may have to reject the leader's first append, and that answer needs its disk.
 */
type ApplyState =
  | "lags"
  | "gets-no-appends"
  | "awaits-commit"
  | "short-of-room"
  | "in-new-term"
  | "proceeds";

/** What the judge is told at each tick. */
export interface Observation {
  readonly applied: { readonly index: number; readonly term: number };
  /** False if a message to the leader would be lost. */
  readonly reachesLeader: boolean;
  /** Ticks since the current write of the WAL began. */
  readonly walWaitTicks: number;
  /** True if any operation of the disk has been running for longer than load can explain. */
  readonly isDiskHung: boolean;
  /** The used part of the tightest bound on what is applied and not on the disk, from 0 to 1. */
  readonly usedRoom: number;
}

/** Finds the obstacle of one member. Load alone is never one, and an only voter has none. */
export class Availability {
  readonly #node: RawNode;
  #silentTicks = 0;
  /** The other voters that have answered this leader since a quorum was last complete. */
  readonly #answered = new Set<bigint>();
  #unreachedTicks = 0;
  /** Ticks for which this member has had unsynced entries, and has received no append. */
  #ticksWithoutAppend = 0;
  /** The highest commit index that a leader has announced. It can be beyond this member's log. */
  #announced = 0;
  /** `#announced` at each of the last ticks, oldest first. */
  readonly #earlierAnnounced = new Array<number>(LATE_TICKS).fill(0);
  /** For this many further ticks the disk counts as slow. They bridge the gap between two syncs. */
  #slowTicksLeft = 0;
  /** Ticks for which this log has had uncommitted entries, and nothing was committed. */
  #ticksWithoutCommit = 0;
  #diskObstacle: Obstacle | null = null;
  #obstacleTicks = 0;
  #ticksWithoutObstacle = 0;
  /** True if an entry is not applied although it was committed several ticks ago. */
  isLagging = false;

  constructor(node: RawNode) {
    this.#node = node;
  }

  /** The ticks since the election timer was reset, and its shortest and its random timeout. */
  get electionTimer(): Readonly<Record<"elapsed" | "shortest" | "randomized", number>> {
    const { electionElapsed, settings, randomizedElectionTicks } = this.#node.core;
    return {
      elapsed: electionElapsed,
      shortest: settings.electionTicks,
      randomized: randomizedElectionTicks,
    };
  }

  /** While there is one, proposals should stay in the queue, where their fate is known. */
  get obstacle(): Obstacle | null {
    const { id, tracker } = this.#node.core;
    if (Math.max(this.#silentTicks, this.#unreachedTicks) > LATE_TICKS) {
      return tracker.decidesAlone(id) ? null : "no-quorum";
    }
    return this.#diskObstacle;
  }

  /**
   * True if proposals must stay in the queue. A member that does not apply unsynced entries always
   * lags behind a slow disk and redirects nobody, so its disk is no reason.
   */
  holdsProposals(appliesUnsynced: () => boolean): boolean {
    const { obstacle } = this;
    return obstacle === "no-quorum" || (obstacle !== null && appliesUnsynced());
  }

  /** The obstacle, once it has lasted for so long that clients should use another member. */
  get lasting(): Obstacle | null {
    const { electionTicks } = this.#node.core.settings;
    const hasLasted = LATE_TICKS + this.#obstacleTicks >= LASTING_TIMEOUTS * electionTicks;
    return hasLasted ? this.obstacle : null;
  }

  /**
   * True if a quorum answers, but has stored nothing for long. Unlike etcd, a member with a hung
   * disk answers heartbeats, so the leader does not step down.
   */
  get isCommitStalled(): boolean {
    const { log, settings, term } = this.#node.core;
    const stalledTicks = Math.min(this.#ticksWithoutCommit, this.#ticksWithoutObstacle);
    const isLate = stalledTicks > STALLED_TIMEOUTS * settings.electionTicks;
    // Entries of an earlier term may just wait to be replaced by a Raft snapshot.
    return isLate && this.obstacle === null && log.lastTerm() === term;
  }

  /** Ticks since the leader was last heard or, on a leader, since a quorum was. 1 is usual. */
  get silentTicks(): number {
    return this.#silentTicks;
  }

  /** True if the other voters can commit entries while this member's disk completes nothing. */
  get isDiskOptional(): boolean {
    const { id, tracker } = this.#node.core;
    const others = tracker.voterIds.filter((voter) => voter !== id);
    return others.length >= quorumOf(tracker.voterIds.length);
  }

  /** Call for each message of another member, after the Raft core has handled it. */
  heard({ type, from, term, commit }: Message): void {
    const { core } = this.#node;
    if (term !== core.term) return;
    if (type === MessageType.app) this.#ticksWithoutAppend = 0;
    if (type === MessageType.app || type === MessageType.heartbeat) {
      this.#silentTicks = 0;
      this.#announced = Math.max(this.#announced, commit);
    } else if (this.#silentTicks > 0 && core.state === StateType.leader && isAnswer(type)) {
      const { voterIds } = core.tracker;
      if (voterIds.includes(from)) this.#answered.add(from);
      if (this.#answered.size + 1 < quorumOf(voterIds.length)) return;
      this.#answered.clear();
      this.#silentTicks = 0;
    }
  }

  /** Call once per tick. */
  tick(seen: Observation): void {
    const { id, lead, tracker } = this.#node.core;
    this.#silentTicks = tracker.decidesAlone(id) ? 0 : this.#silentTicks + 1;
    const isUnreached = lead !== id && lead !== NONE && !seen.reachesLeader;
    this.#unreachedTicks = isUnreached ? this.#unreachedTicks + 1 : 0;
    this.#diskObstacle = this.#judgeDisk(seen);
    this.#obstacleTicks = this.obstacle === null ? 0 : this.#obstacleTicks + 1;
    this.#ticksWithoutObstacle = this.obstacle === null ? this.#ticksWithoutObstacle + 1 : 0;
  }

  #judgeDisk(seen: Observation): Obstacle | null {
    const { log, state } = this.#node.core;
    // The others had committed this index several ticks ago.
    const overdueIndex = this.#earlierAnnounced.shift()!;
    this.#earlierAnnounced.push(Math.max(this.#announced, log.committed));
    const disk = this.#observeDisk(seen, overdueIndex);
    const apply = this.#observeApply(seen, overdueIndex, disk);
    this.isLagging = apply === "lags";
    if (disk === "keeps-up" || apply === "proceeds") return null;
    // A leader's queue has the writes of all members. It hands over instead of holding them.
    if (state === StateType.leader || !this.isDiskOptional) return null;
    return apply === "awaits-commit" ? "needed-disk" : "own-disk";
  }

  #observeDisk({ walWaitTicks, isDiskHung }: Observation, overdueIndex: number): DiskState {
    const { log, settings } = this.#node.core;
    if (walWaitTicks >= LATE_TICKS) this.#slowTicksLeft = settings.electionTicks;
    else if (this.#slowTicksLeft > 0) this.#slowTicksLeft -= 1;
    if (isDiskHung) return "hung";
    // The WAL is idle while a member that it has held up waits for a Raft snapshot.
    const wasSlow = this.#slowTicksLeft > 0 || this.#diskObstacle !== null;
    // If all disks are equally slow, nothing is committed long before this disk has it.
    return wasSlow && log.stableIndex < overdueIndex ? "behind" : "keeps-up";
  }

  #observeApply(seen: Observation, overdueIndex: number, disk: DiskState): ApplyState {
    const { log, settings, term } = this.#node.core;
    // A leader sends a lagging follower an append in each tick, unless it needs a Raft snapshot.
    this.#ticksWithoutAppend = log.stableIndex < log.lastIndex() ? this.#ticksWithoutAppend + 1 : 0;
    const isUncommitted = log.committed === overdueIndex && log.committed < log.lastIndex();
    this.#ticksWithoutCommit = isUncommitted ? this.#ticksWithoutCommit + 1 : 0;
    if (seen.applied.index < overdueIndex) return "lags";
    if (this.#ticksWithoutAppend > LATE_TICKS) return "gets-no-appends";
    if (disk === "hung" && this.#ticksWithoutCommit > settings.electionTicks)
      return "awaits-commit";
    if (seen.usedRoom > ROOM_FRACTION) return "short-of-room";
    return seen.applied.term < term ? "in-new-term" : "proceeds";
  }
}

function isAnswer(type: Message["type"]): boolean {
  return (
    type === MessageType.heartbeatResp ||
    type === MessageType.appResp ||
    type === MessageType.voteResp
  );
}
