import { assert } from "../base/assert.ts";
import { bootstrapRaft, type Peer } from "./bootstrap.ts";
import type { ConfChangeV2 } from "./conf-change.ts";
import type { EncodedConfChange } from "./conf-change-codec.ts";
import type { RaftConfig } from "./config.ts";
import { applyConfChange } from "./core/membership.ts";
import { openRaft } from "./core/open.ts";
import type { Raft } from "./core/raft.ts";
import { becomeFollower } from "./core/roles.ts";
import { step } from "./core/step.ts";
import { tick } from "./core/ticks.ts";
import { sendAppend } from "./leader/replication.ts";
import { type Status, statusOf } from "./status.ts";
import { sendTimeoutNow } from "./leader/transfer.ts";
import { isLocalMessage, isResponseMessage, Message, MessageType } from "./message.ts";
import { Outbox } from "./output/outbox.ts";
import type { Ready } from "./output/ready.ts";
import {
  type ConfState,
  type Entry,
  EntryType,
  isLocalThread,
  NONE,
  RaftError,
  StateType,
} from "./types.ts";

/**
 * One member of a Raft group, without I/O, clock or threads. The application calls its methods and
 * then processes the resulting Readys one at a time. It acknowledges a Ready with `advance`, or in
 * asynchronous mode by stepping the responses of the storage messages.
 *
 * docs/reference/raft-library.md lists the rules for the application. These are their reasons:
 * - Sync before sending: a vote or acknowledgement that a crash loses can cause a double vote or a
 *   lost write. For the same reason, an id must never return with an empty disk.
 * - A write removes later entries, because the core replaces conflicting uncommitted entries.
 * - The core acknowledges a snapshot as durable, and cannot start with a commit index below it.
 * - Without `impliedCommit`, a crash between two writes can leave a member two configurations
 *   behind, and an old majority could elect a second leader.
 * - Quorums change when an entry is applied, not when it is appended. Changes up to `applied` are
 *   not delivered again, so a restart needs the complete `ConfState` at that index, including a
 *   joint one. With `MemoryStorage`, call `createSnapshot` first.
 * - A member rejects a snapshot that was taken before it was added, and replication to it is paused
 *   until `reportSnapshot`. A received snapshot already has the configuration that it covers.
 * - The core commits invalid changes too, and `applyConfChange` would then throw at every startup.
 * - Without `checkQuorum`, `preVote` or `answersOldLeaders`, a member that campaigned in an old
 *   configuration ignores the leader forever, as in etcd-io/raft.
 */
export class RawNode {
  /** The state, for inspection only: nobody but the core may change it. */
  readonly core: Raft;
  readonly #outbox: Outbox;
  readonly #isAsync: boolean;

  /** @throws AssertionError for impossible options or an impossible storage. */
  constructor(config: RaftConfig) {
    this.core = openRaft(config);
    this.#isAsync = config.asyncStorageWrites ?? false;
    this.#outbox = new Outbox(this.core, this.#isAsync, config.applyUnstableEntries);
  }

  get id(): bigint {
    return this.core.id;
  }

  /**
   * Begins a new group instead of opening an existing one. Call once, before anything else.
   * @throws AssertionError when there are no peers, or the log is not empty.
   */
  bootstrap(peers: readonly Peer[]): void {
    this.#outbox.forgetHardState();
    bootstrapRaft(this.core, peers);
  }

  status(): Status {
    return statusOf(this.core);
  }

  /** Advances the logical clock by one tick. */
  tick(): void {
    tick(this.core);
  }

  /** Like `tick`, but begins no election. The application then decides when to `campaign`. */
  tickWithoutCampaign(): void {
    if (this.core.state === StateType.leader) tick(this.core);
    else this.core.electionElapsed += 1;
  }

  /** Lets at least `ticks` of the election timeout count as passed, unless a leader is known. */
  advanceElection(ticks: number): void {
    const { core } = this;
    if (core.lead === NONE) core.electionElapsed = Math.max(core.electionElapsed, ticks);
  }

  /** Starts an election, unless this member already leads or must not campaign. */
  campaign(): RaftError | null {
    return step(this.core, new Message(MessageType.hup, NONE));
  }

  /** Proposes `data`, which must not be changed afterwards. It may be lost without notice. */
  propose(data: Uint8Array): RaftError | null {
    return this.#propose({ type: EntryType.normal, data }, this.id);
  }

  /**
   * Proposes all of `entries` or none. Their terms and indexes are ignored. Neither the list nor
   * the data may be changed afterwards.
   */
  proposeAll(entries: readonly Entry[]): RaftError | null {
    const proposal = new Message(MessageType.prop, NONE);
    proposal.from = this.id;
    proposal.entries = entries;
    return step(this.core, proposal);
  }

  /**
   * Proposes a membership change. If the leader does not allow it now, an empty entry is
   * appended instead.
   */
  proposeConfChange(change: EncodedConfChange): RaftError | null {
    return this.#propose(change, NONE);
  }

  #propose({ type, data }: Pick<Entry, "type" | "data">, from: bigint): RaftError | null {
    const proposal = new Message(MessageType.prop, NONE);
    proposal.from = from;
    proposal.entries = [{ type, term: 0, index: 0, data }];
    return step(this.core, proposal);
  }

  /**
   * Call for every configuration entry when it is applied. If the application refuses the
   * change, pass one that does nothing. Returns the configuration that snapshots must contain.
   * A leader may call `Storage.snapshot` meanwhile, so count the entry as applied only afterwards.
   * @throws AssertionError for a change that is not possible.
   */
  applyConfChange(change: ConfChangeV2): ConfState {
    return applyConfChange(this.core, change);
  }

  /** Handles a message from another member, or a response of a storage message. */
  step(message: Message): RaftError | null {
    const { type, from } = message;
    if (!isLocalThread(from)) {
      if (isLocalMessage(type)) return RaftError.stepLocalMessage;
      if (isResponseMessage(type) && this.core.tracker.progress(from) === undefined) {
        return RaftError.stepPeerNotFound;
      }
    }
    return step(this.core, message);
  }

  /**
   * Removes from an append the entries that this member has committed, if new ones follow them.
   * Call it before `step`, which would ignore the whole append. The rest is an append that the
   * leader could have sent, and `step` checks its previous entry as usual.
   */
  dropCommittedPrefix(message: Message): void {
    const { type, index, entries } = message;
    const count = this.core.log.committed - index;
    if (type !== MessageType.app || count <= 0 || count >= entries.length) return;
    message.index = index + count;
    message.logTerm = entries[count - 1]!.term;
    message.entries = entries.slice(count);
  }

  /** True when a Ready would have anything in it. */
  hasReady(): boolean {
    return this.#outbox.hasReady();
  }

  /**
   * Takes the next Ready; nothing is handed out twice.
   * @throws AssertionError in synchronous mode, if `advance` was not called for the last one.
   */
  ready(): Ready {
    return this.#outbox.take();
  }

  /**
   * Synchronous mode: says that everything in the last Ready is persisted, sent and applied.
   * @throws AssertionError in asynchronous mode.
   */
  advance(): void {
    assert(!this.#isAsync, "Advance must not be called when using AsyncStorageWrites");
    for (const message of this.#outbox.takeAcknowledgements()) step(this.core, message);
  }

  /** Reports that the last message to `id` was lost. */
  reportUnreachable(id: bigint): void {
    this.#report(MessageType.unreachable, id, false);
  }

  /**
   * Reports that another member has committed the entry with this index and term. A leader ignores
   * the report, and so does a member that lacks that entry. A candidate that learns of a
   * configuration change becomes a follower, because it has asked the former voters.
   */
  reportCommitted(index: number, term: number): void {
    const { core } = this;
    if (core.state === StateType.leader || !core.log.maybeCommit(index, term)) return;
    if (core.state !== StateType.follower && core.log.hasUnappliedConfChange()) {
      becomeFollower(core, core.term, NONE);
    }
  }

  /**
   * Reports that the application sends peer `id` a snapshot at `index` that the core did not ask
   * for. If the peer is behind it, the leader sends no entries and no other snapshot meanwhile.
   * Call `reportSnapshot` when the transfer ends.
   * @throws AssertionError if `index` is not committed.
   */
  reportSnapshotStarted(id: bigint, index: number): void {
    const { state, tracker, log } = this.core;
    assert(index <= log.committed, "a snapshot contains an uncommitted entry");
    const peer = tracker.progress(id);
    if (state !== StateType.leader || peer === undefined || id === this.id) return;
    if (peer.match < index) peer.becomeSnapshot(index);
  }

  /** Reports whether the snapshot that was sent to `id` has arrived. */
  reportSnapshot(id: bigint, isDelivered: boolean): void {
    this.#report(MessageType.snapStatus, id, !isDelivered);
  }

  /** Reports that storage has fetched the entries that peer `id` needs; see `Storage.entries`. */
  fetched(id: bigint): void {
    const peer = this.core.tracker.progress(id);
    if (this.core.state !== StateType.leader || peer === undefined) return;
    while (sendAppend(this.core, peer, false));
  }

  /** Asks the leader to hand leadership to `to`. */
  transferLeader(to: bigint): void {
    this.#report(MessageType.transferLeader, to, false);
  }

  /**
   * If a transfer to member `to` is running, tells that member to campaign, although it has not
   * acknowledged the whole log. If it lacks entries, it may lose. etcd lacks this method.
   */
  hurryTransfer(to: bigint): void {
    const { state, transferee } = this.core;
    if (state === StateType.leader && transferee === to) sendTimeoutNow(this.core, to);
  }

  #report(type: MessageType, id: bigint, reject: boolean): void {
    const message = new Message(type, NONE);
    message.from = id;
    message.reject = reject;
    step(this.core, message);
  }

  /** Makes a follower forget its leader, so that it may vote at once; its term and vote stay. */
  forgetLeader(): void {
    step(this.core, new Message(MessageType.forgetLeader, NONE));
  }

  /**
   * Requests a read index, which arrives as a ReadState with the same `context`. The caller must
   * retry: the request is dropped if there is no leader, a message is lost, or a single voter has
   * only just been elected.
   */
  readIndex(context: Uint8Array): void {
    const request = new Message(MessageType.readIndex, NONE);
    request.entries = [{ type: EntryType.normal, term: 0, index: 0, data: context }];
    step(this.core, request);
  }
}
