import type { WatchResponse } from "../../../src/proto/gen/etcdserverpb.ts";
import { hashEvent, hashKeyValue, type LedgerEvent, type WatchLedger } from "./ledger.ts";

/** etcd's limits: revisions in a batch of history, and responses that wait for a slow client. */
const BATCH_REVISIONS = 1000;
const BUFFERED_RESPONSES = 128;

/** The events that a watcher has requested. */
export interface Watched {
  readonly key: string;
  /** Null for the single key `key`; otherwise the end of the range, which is not included. */
  readonly end: string | null;
  readonly prevKv: boolean;
  readonly without: "put" | "delete" | null;
}

/** True when a watcher must receive the event. */
export function isWanted({ key, end, without }: Watched, event: LedgerEvent): boolean {
  if (without === (event.isDelete ? "delete" : "put")) return false;
  return end === null ? event.key === key : event.key >= key && event.key < end;
}

/**
 * Revisions without a gap whose events the watcher must receive. A gap arises when events are
 * compacted before it receives them.
 */
interface Stretch {
  readonly from: number;
  /** The last revision, included. */
  to: number;
}

/**
 * Checks what one watcher receives, over several calls. It finds events out of order, duplicates,
 * split revisions and false progress reports at once. `check` finds missing and wrong events when
 * all changes are known.
 */
export class WatchChecker {
  /** Descriptions of everything that was wrong. */
  readonly problems: string[] = [];
  readonly watched: Watched;
  /** The revision from which the next call continues; 0 for the next event. */
  next: number;
  reports = 0;
  compactions = 0;
  readonly #stretches: Stretch[] = [];
  readonly #revisions: number[] = [];
  readonly #hashes: number[] = [];
  readonly #prevHashes: number[] = [];
  #isCreated = false;
  /** The revision of the last event, and that of the last progress report. */
  #received = 0;
  #reported = 0;
  /**
   * The header of the last response with events. Some clients resume after it, so only a full batch
   * may have a header beyond events that are still to come, as in etcd.
   */
  #headerRevision = 0;
  readonly #isUndisturbed: boolean;
  /** True until the first response with events, if the call has begun in the past. */
  #isReplaying = false;
  /** So many further responses are those of a synced watcher, however slow the client is. */
  #syncedResponses = 0;
  #fragments: WatchResponse[] = [];

  /**
   * `isUndisturbed` says that the member has free memory and a fast disk, and installs no snapshot.
   * It must then cut its responses as etcd does.
   */
  constructor(watched: Watched, from: number, isUndisturbed = false) {
    this.#isUndisturbed = isUndisturbed;
    this.watched = watched;
    this.next = from;
  }

  /** Number of events so far. */
  get events(): number {
    return this.#revisions.length;
  }

  /** To be called when a new call begins. */
  began(): void {
    this.#isCreated = false;
    this.#fragments = [];
  }

  /**
   * Takes a response. Returns "compacted" when this watcher was cancelled; a new one may continue
   * from `next`.
   */
  take(response: WatchResponse): "compacted" | null {
    const revision = response.header?.revision ?? 0;
    if (response.canceled) return this.#canceled(response);
    if (response.created) {
      if (this.#isCreated) this.#wrong("it was created twice");
      this.#isCreated = true;
      if (this.next === 0) this.next = revision + 1;
      this.#isReplaying = this.next <= revision;
      this.#syncedResponses = this.#isReplaying ? 0 : BUFFERED_RESPONSES;
      if (this.#stretches.length === 0) this.#stretches.push({ from: this.next, to: Infinity });
      return null;
    }
    if (!this.#isCreated) this.#wrong("it received something before it was created");
    if (response.events.length === 0) this.#progress(revision);
    else if (response.fragment || this.#fragments.length > 0) this.#fragment(response);
    else this.#events([response]);
    return null;
  }

  /**
   * Compares all events with the changes up to `last`, which the watcher must have reached. Returns
   * the problems.
   */
  check(ledger: WatchLedger, last: number): string[] {
    const wanted = this.#wanted(ledger, last);
    const received = this.#revisions;
    for (let at = 0; at < Math.max(wanted.length, received.length); at += 1) {
      const event = wanted[at];
      const revision = received[at];
      const shown = event === undefined ? "nothing" : `${event.key} at ${event.revision}`;
      if (event === undefined || revision !== event.revision) {
        this.#wrong(`event ${at} is of ${revision ?? "no revision"}, should be ${shown}`);
      } else if (event.hash !== this.#hashes[at]) this.#wrong(`${shown} is not as written`);
      else if (!this.#isPrevRight(event, this.#prevHashes[at]!, ledger.compacted)) {
        this.#wrong(`${shown}: what was there before is not as it was`);
      } else continue;
      break;
    }
    return this.problems;
  }

  /** The previous value may be missing when its revision is compacted. */
  #isPrevRight({ revision, prevHash }: LedgerEvent, received: number, compacted: number): boolean {
    if (!this.watched.prevKv) return received === 0;
    return received === prevHash || (received === 0 && revision - 1 < compacted);
  }

  #wanted(ledger: WatchLedger, last: number): LedgerEvent[] {
    return this.#stretches.flatMap(({ from, to }) => {
      const end = ledger.startOf(Math.min(to, last) + 1);
      const events = ledger.events.slice(ledger.startOf(from), end);
      return events.filter((event) => isWanted(this.watched, event));
    });
  }

  #canceled({ compactRevision, cancelReason }: WatchResponse): "compacted" {
    if (compactRevision === 0) this.#wrong(`it was cancelled: ${cancelReason}`);
    else if (compactRevision <= this.next) {
      this.#wrong(`it was cancelled at ${compactRevision}, which has all from ${this.next} on`);
    }
    this.compactions += 1;
    this.#stretches.at(-1)!.to = this.next - 1;
    this.#stretches.push({ from: compactRevision, to: Infinity });
    this.next = compactRevision;
    return "compacted";
  }

  #progress(revision: number): void {
    this.reports += 1;
    if (revision < this.#received)
      this.#wrong(`progress of ${revision} after ${this.#received} was received`);
    if (revision < this.#reported) this.#wrong(`progress went back to ${revision}`);
    this.#reported = revision;
    this.next = Math.max(this.next, revision + 1);
  }

  /** Fragments are only checked when the last one has arrived. */
  #fragment(response: WatchResponse): void {
    this.#fragments.push(response);
    if (response.fragment) return;
    const all = this.#fragments;
    this.#fragments = [];
    this.#events(all);
  }

  #events(responses: readonly WatchResponse[]): void {
    const first = responses[0]!.events[0]!.kv!.modRevision;
    if (first === this.#received) this.#wrong(`revision ${first} came in two responses`);
    else if (first <= this.#reported) {
      this.#wrong(`revision ${first} was received after progress of ${this.#reported}`);
    } else if (first < this.next) {
      this.#wrong(`revision ${first} was received where ${this.next} is next`);
    } else if (first <= this.#headerRevision) {
      this.#wrong(`revision ${first} was received after a header with ${this.#headerRevision}`);
    }
    this.#checkShape(responses);
    for (const { events } of responses) {
      for (const event of events) {
        const { modRevision } = event.kv!;
        if (modRevision < this.#received)
          this.#wrong(`${modRevision} was received after ${this.#received}`);
        this.#received = modRevision;
        this.#revisions.push(modRevision);
        this.#hashes.push(hashEvent(event));
        this.#prevHashes.push(hashKeyValue(event.prevKv));
      }
    }
    this.next = Math.max(this.next, this.#received + 1);
  }

  /** Checks the header and the number of revisions of one response, or of its fragments. */
  #checkShape(responses: readonly WatchResponse[]): void {
    const header = responses[0]!.header?.revision ?? 0;
    const revisions = responses.flatMap(({ events }) => events.map(({ kv }) => kv!.modRevision));
    const { size } = new Set(revisions);
    const last = revisions.at(-1)!;
    if (header < last) this.#wrong(`revision ${last} came with the header ${header}`);
    if (size > BATCH_REVISIONS) this.#wrong(`${size} revisions came in one response`);
    this.#headerRevision = size === BATCH_REVISIONS ? last : header;
    if (this.#isUndisturbed && this.#syncedResponses > 0 && revisions[0] !== header) {
      this.#wrong(`a synced watcher got ${revisions[0]} to ${last} with the header ${header}`);
    }
    this.#syncedResponses -= 1;
    // A batch that is not full ends the replay.
    if (this.#isReplaying && size < BATCH_REVISIONS) this.#syncedResponses = BUFFERED_RESPONSES;
    this.#isReplaying = false;
  }

  #wrong(what: string): void {
    this.problems.push(what);
  }
}
