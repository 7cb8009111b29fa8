// The change stream of a sharded cluster: the control log, and the effect of each entry on keys and
// leases (docs/design/backup.md#change-stream). The journal has an entry's revisions, and the
// groups have their changes.

import { DiskWait } from "../../platform/disk-reads.ts";
import type { LogCursor } from "../../consensus/group/committed-log.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import { type Effect, encodeEffectDataToBytes } from "../../proto/gen/skeinpb.ts";
import type { Entry } from "../../raft/types.ts";
import type { WireError } from "../../rpc/errors.ts";
import { Code } from "../../rpc/rpc.ts";
import type { ChangeSource, SourceBatch } from "../../service/changes/change-source.ts";
import { proposalTimeoutMs } from "../../service/propose/proposer.ts";
import { Failure, type Flow } from "../api/flows.ts";
import { CallFailure, groupIsDown, wireErrorOf } from "../snapshot/call-failure.ts";
import type { HistoryCallsOptions } from "../snapshot/history-calls.ts";
import { StreamHold } from "../snapshot/history-hold.ts";
import { type HistorySource, MergedHistory } from "../snapshot/history.ts";
import type { Journal } from "./journal.ts";

/** A message ends with the change that reaches either limit. It takes about a millisecond. */
const MESSAGE_CHANGES = 1000;
const MESSAGE_BYTES = 256 * 1024;

export interface EffectSourceOptions extends HistoryCallsOptions {
  readonly journal: Journal;
}

/** Feeds one stream. It holds one read of the log, two pages of each group, and one message. */
export class EffectSource implements ChangeSource {
  readonly #options: EffectSourceOptions;
  readonly #cursor: LogCursor;
  readonly #wake: () => void;
  readonly #hold: StreamHold;
  #round: Round | null = null;
  /** The next batch, or the error that ends the stream. */
  #ready: SourceBatch | WireError | null = null;
  #isWaiting = false;
  /** The entries of the next round, while it waits for the journal. */
  #entries: ReturnType<LogCursor["read"]> | null = null;

  constructor(options: EffectSourceOptions, cursor: LogCursor, wake: () => void) {
    this.#options = options;
    this.#cursor = cursor;
    this.#wake = wake;
    this.#hold = new StreamHold(options.host, options.node().link);
  }

  get isAtEnd(): boolean {
    return this.#round === null && this.#entries === null && this.#cursor.isAtEnd;
  }

  read(): SourceBatch | WireError | null {
    if (!this.#isWaiting) {
      this.#round ??= this.#newRound();
      if (this.#round === null) return null;
      this.#options.flows.run(this.#nextBatch(this.#round), (outcome) => {
        this.#ready = outcome instanceof Failure ? wireErrorOf(outcome) : outcome;
        if (this.#isWaiting) this.#wake();
      });
    }
    const ready = this.#ready;
    this.#ready = null;
    this.#isWaiting = ready === null;
    return ready;
  }

  *#nextBatch(round: Round): Flow<SourceBatch> {
    const batch = yield* round.nextBatch();
    if (round.isOver) this.#round = null;
    if (this.isAtEnd) this.#hold.renew(this.#options.ledger.revision);
    else if (batch.effects.length > 0) this.#hold.renew(round.after);
    return batch;
  }

  /** Returns null if the journal is not cached. The stream is woken once it is. */
  #newRound(): Round | null {
    const { host, journal, ledger, flows } = this.#options;
    const entries = (this.#entries ??= this.#cursor.read());
    const outcomes = host.platform.disk.reads.attempt(() =>
      entries.length === 0 ? [] : journal.between(entries[0]!.index, entries.at(-1)!.index),
    );
    if (outcomes instanceof DiskWait) {
      outcomes.listen(this.#wake);
      return null;
    }
    this.#entries = null;
    const after = outcomes.length === 0 ? 0 : outcomes[0]!.revision - outcomes[0]!.taken;
    const last = outcomes.at(-1)?.revision ?? 0;
    // A group that is down delays the stream only if it was written.
    const isWritten = (group: number): boolean => ledger.count(group).lastRevision > after;
    return new Round(entries, outcomes, {
      groups: last > after ? ledger.routing.all.filter(isWritten) : [],
      compactRevision: after,
      first: after + 1,
      last,
      // The groups take writes side by side. Asked in turn, they would outrun the stream.
      fetch: (group, request) => flows.begin(this.#fetch(group, request)),
    });
  }

  *#fetch(group: number, value: pb.History): Flow<pb.Answer> {
    const { host, flows, client, ledger } = this.#options;
    const untilMs = flows.nowMs + proposalTimeoutMs(host.config.electionTimeoutMs);
    const answer = yield* client.query(group, { case: "history", value }, untilMs);
    if (answer?.status === pb.AnswerStatus.DONE) return answer;
    if (!ledger.routing.all.includes(group)) {
      const message = `skein: group ${group} was split while it was read; try again`;
      throw new CallFailure({ code: Code.unavailable, message });
    }
    if (answer?.status !== pb.AnswerStatus.COMPACTED) throw groupIsDown(group);
    const message =
      `skein: the changes after revision ${value.compactRevision} have been compacted; ` +
      "start again from a snapshot";
    throw new CallFailure({ code: Code.outOfRange, message });
  }
}

/**
 * Divides some entries and their effects into messages.
 *
 * Invariant: an entry is sent only with a change in each of its revisions.
 */
class Round {
  /** The revision before the entries, if one of them has an outcome. */
  readonly after: number;
  readonly #entries: readonly Entry[];
  readonly #outcomes: ReadonlyMap<number, pb.Outcome>;
  readonly #history: MergedHistory;
  /** The next entry, and the next part of its effect. */
  #at = 0;
  #part = 0;
  /** A change that was read from the history, and is not sent yet. */
  #next: pb.StoredChange | null = null;
  /** The revision of the last change that was sent. */
  #revision: number;

  constructor(entries: readonly Entry[], outcomes: readonly pb.Outcome[], source: HistorySource) {
    this.after = this.#revision = source.compactRevision;
    this.#entries = entries;
    this.#outcomes = new Map(outcomes.map((outcome) => [outcome.index, outcome]));
    this.#history = new MergedHistory(source);
  }

  get isOver(): boolean {
    return this.#at === this.#entries.length;
  }

  /** @throws Failure */
  *nextBatch(): Flow<SourceBatch> {
    const first = this.#at;
    const effects: Effect[] = [];
    const room = { changes: MESSAGE_CHANGES, bytes: MESSAGE_BYTES };
    for (; !this.isOver; this.#at += 1) {
      const outcome = this.#outcomes.get(this.#entries[this.#at]!.index);
      if (outcome === undefined) continue;
      const { index, revision, ended } = outcome;
      const changes = yield* this.#changesUpTo(revision, room);
      const isLast = this.#next === null || this.#next.revision > revision;
      if (isLast && this.#revision !== revision) throw this.#missing();
      const data = encodeEffectDataToBytes({ changes, ended: isLast ? ended : [], leases: [] });
      effects.push({ index, part: this.#part, revision, data });
      this.#part = isLast ? 0 : this.#part + 1;
      if (!isLast) break;
    }
    return { entries: this.#entries.slice(first, this.#at), effects };
  }

  *#changesUpTo(last: number, room: { changes: number; bytes: number }): Flow<pb.StoredChange[]> {
    const changes: pb.StoredChange[] = [];
    for (;;) {
      const change = (this.#next ??= yield* this.#history.next());
      if (change === null || change.revision > last) return changes;
      if (room.changes <= 0 || room.bytes <= 0) return changes;
      if (change.revision > this.#revision + 1) throw this.#missing();
      this.#next = null;
      this.#revision = change.revision;
      room.changes -= 1;
      room.bytes -= change.value.length;
      changes.push(change);
    }
  }

  #missing(): CallFailure {
    const message = `skein: a replica lacks revision ${this.#revision + 1}; use another member`;
    return new CallFailure({ code: Code.dataLoss, message });
  }
}
