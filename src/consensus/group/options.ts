import type { Clock } from "../../platform/clock.ts";
import type { Random } from "../../platform/random.ts";
import type { Resources } from "../../platform/sched/resources.ts";
import type { RaftLogger } from "../../raft/logger.ts";
import type { Message } from "../../raft/message.ts";
import type { LogStorage, StateMachine } from "../state-machine.ts";
import type { LogStart } from "./recent-log.ts";
import type { ProposalOwner } from "./sent-proposals.ts";
import type { TermHistory } from "./term-history.ts";

export interface GroupOptions extends Resources {
  readonly id: bigint;
  readonly start: LogStart;
  readonly log: LogStorage;
  readonly stateMachine: StateMachine;
  /**
   * True while entries may be applied before `log` has synced them
   * (docs/design/consensus.md#apply-ahead). Default: never.
   */
  readonly appliesUnsynced?: () => boolean;
  /**
   * Null unless the disk is hung. Then it is the used part, from 0 to 1, of the memory in which the
   * state machine keeps changes that it cannot write. Default: always null.
   */
  readonly hungDiskRoom?: () => number | null;
  readonly owner: ProposalOwner;
  /** Gets each applied entry. */
  readonly history?: TermHistory;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: RaftLogger;
  /** Length of a tick of logical time: a heartbeat. */
  readonly tickMs: number;
  /** Ticks without a leader before a member campaigns. */
  readonly electionTicks: number;
  readonly preVote: boolean;
  /** Applied entries that are kept for slow followers. */
  readonly keptEntriesMax: number;
  /** Callers give up a proposal after this time. */
  readonly proposalTimeoutMs: number;
  /** Sends messages to other members; may drop some. */
  readonly send: (messages: readonly Message[]) => void;
  /** False when a message to member `id` would be dropped. */
  readonly canReach: (id: bigint) => boolean;
  /** Bytes queued for member `id` ahead of a new proposal. */
  readonly queuedBytes: (id: bigint) => number;
  /** Called when this member gains or loses leadership. */
  readonly onRole: (isLeader: boolean) => void;
  /** The reads of `round`, and of all earlier rounds, can be answered now. */
  readonly onReadable: (round: number) => void;
  /** Once a tick, after the core ticked. */
  readonly onTick: () => void;
  /**
   * Applying failed: the state can no longer be trusted to follow the log. The group has stopped.
   */
  readonly onFatal: (error: Error) => void;
}
