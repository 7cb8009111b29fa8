import { assert } from "../../base/assert.ts";
import type { Raft } from "../core/raft.ts";
import { beginReadRound } from "../leader/read-index.ts";
import type { Message } from "../message.ts";
import { type HardState, NONE, type SoftState, type StateType } from "../types.ts";
import { Gathered } from "./gathered.ts";
import type { ReadState, Ready } from "./ready.ts";
import {
  storageAppend,
  storageAppendResponse,
  storageApply,
  storageApplyResponse,
} from "./storage-messages.ts";

const NO_MESSAGES: readonly Message[] = [];
const NO_READS: readonly ReadState[] = [];

/** Builds Readys from the core's pending output. Each item is handed out once. */
export class Outbox {
  readonly #raft: Raft;
  readonly #isAsync: boolean;
  readonly #appliesUnstable: boolean;
  /** The soft and hard state as of the last Ready. */
  #lead: bigint;
  #state: StateType;
  #term: number;
  #vote: bigint;
  #commit: number;
  /** Synchronous mode: the messages that `advance` steps, as if storage had answered. */
  readonly #acknowledgements: Gathered<Message> = new Gathered();

  constructor(raft: Raft, isAsync: boolean, appliesUnstable = false) {
    this.#raft = raft;
    this.#isAsync = isAsync;
    this.#appliesUnstable = appliesUnstable || !isAsync;
    this.#lead = raft.lead;
    this.#state = raft.state;
    this.#term = raft.term;
    this.#vote = raft.vote;
    this.#commit = raft.log.committed;
  }

  /**
   * Makes the next Ready contain the whole hard state, for a new group whose storage does not have
   * it.
   */
  forgetHardState(): void {
    this.#term = 0;
    this.#vote = NONE;
    this.#commit = 0;
  }

  /** True when a Ready would have anything in it. */
  hasReady(): boolean {
    const { messages, messagesAfterAppend, readStates, reads, log } = this.#raft;
    return (
      messages.length > 0 ||
      messagesAfterAppend.length > 0 ||
      log.unstable.hasNextEntries ||
      log.hasNextCommitted(this.#appliesUnstable) ||
      this.#hardStateChanged() ||
      this.#softStateChanged() ||
      readStates.length > 0 ||
      reads.needsRound ||
      log.unstable.nextSnapshot() !== null
    );
  }

  /**
   * Takes the next Ready. @throws AssertionError in synchronous mode, if `advance` was not called
   * for the last one.
   */
  take(): Ready {
    const { log, readStates } = this.#raft;
    const { unstable } = log;
    assert(
      this.#acknowledgements.length === 0,
      "two accepted Ready structs without call to Advance",
    );
    beginReadRound(this.#raft);
    const entries = unstable.nextEntries();
    const mustSync = entries.length > 0 || this.#termOrVoteChanged();
    const ready: Writable<Ready> = {
      softState: this.#takeSoftState(),
      hardState: this.#takeHardState(),
      readStates: readStates.length > 0 ? readStates.take() : NO_READS,
      entries,
      snapshot: unstable.nextSnapshot(),
      committedEntries: log.nextCommitted(this.#appliesUnstable),
      messages: NO_MESSAGES,
      mustSync,
    };
    if (this.#isAsync) this.#addStorageWork(ready);
    else this.#addAnswers(ready);
    if (this.#raft.messages.length > 0) ready.messages = this.#raft.messages.take();
    unstable.acceptInProgress();
    const { committedEntries } = ready;
    if (committedEntries.length > 0) log.acceptApplying(committedEntries, this.#appliesUnstable);
    return ready;
  }

  /** The messages that `advance` has to step when the last Ready is done. */
  takeAcknowledgements(): readonly Message[] {
    return this.#acknowledgements.length > 0 ? this.#acknowledgements.take() : NO_MESSAGES;
  }

  /**
   * Synchronous mode: appends responses to peers after all other messages, and holds self-addressed
   * responses until `advance`.
   */
  #addAnswers({ snapshot, committedEntries }: Ready): void {
    const raft = this.#raft;
    const acknowledgements = this.#acknowledgements;
    if (raft.messagesAfterAppend.length > 0) {
      for (const message of raft.messagesAfterAppend.take()) {
        if (message.to === raft.id) acknowledgements.push(message);
        else raft.messages.push(message);
      }
    }
    if (raft.log.unstable.length > 0 || snapshot !== null) {
      acknowledgements.push(storageAppendResponse(raft, snapshot));
    }
    if (committedEntries.length > 0) {
      acknowledgements.push(storageApplyResponse(raft, committedEntries));
    }
  }

  /** Asynchronous mode: adds the work for storage, as the last messages. */
  #addStorageWork(ready: Ready): void {
    const raft = this.#raft;
    const { entries, hardState, snapshot, committedEntries } = ready;
    const hasAppend =
      entries.length > 0 ||
      hardState !== null ||
      snapshot !== null ||
      raft.messagesAfterAppend.length > 0;
    if (hasAppend) raft.messages.push(storageAppend(raft, ready));
    if (committedEntries.length > 0) raft.messages.push(storageApply(raft, committedEntries));
  }

  #softStateChanged(): boolean {
    return this.#raft.state !== this.#state || this.#raft.lead !== this.#lead;
  }

  #takeSoftState(): SoftState | null {
    if (!this.#softStateChanged()) return null;
    const { lead, state } = this.#raft;
    this.#lead = lead;
    this.#state = state;
    return { lead, state };
  }

  #termOrVoteChanged(): boolean {
    return this.#raft.term !== this.#term || this.#raft.vote !== this.#vote;
  }

  #hardStateChanged(): boolean {
    return this.#raft.log.committed !== this.#commit || this.#termOrVoteChanged();
  }

  #takeHardState(): HardState | null {
    if (!this.#hardStateChanged()) return null;
    const { term, vote } = this.#raft;
    const commit = this.#raft.log.committed;
    this.#term = term;
    this.#vote = vote;
    this.#commit = commit;
    return { term, vote, commit };
  }
}

type Writable<T> = { -readonly [Key in keyof T]: T[Key] };
