/** skeinpb.Changes: the stream of committed entries (docs/design/backup.md#change-stream). */
import { crc32c } from "../../base/crc32c.ts";
import type { Sliced } from "../../base/sliced.ts";
import {
  type CommittedLog,
  type KnownEntry,
  type LogCursor,
  LogGoneError,
} from "../../consensus/group/committed-log.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Scheduler, StepOutcome, Task } from "../../platform/sched/scheduler.ts";
import {
  decodeInternalRaftRequest,
  encodeInternalRaftRequestToBytes,
  type ResponseHeader,
} from "../../proto/gen/etcdserverpb.ts";
import * as pb from "../../proto/gen/skeinpb.ts";
import { RequestField } from "../../proto/log-request.ts";
import { peekV2Method } from "../../proto/v2-request.ts";
import { Cursor, readTag, skipField } from "../../proto/wire.ts";
import { type Entry, NO_ENTRIES } from "../../raft/types.ts";
import type { Dispatcher } from "../../rpc/dispatcher.ts";
import { WIRE_ERRORS, type WireError } from "../../rpc/errors.ts";
import { type CallId, Code, type ReplySink } from "../../rpc/rpc.ts";
import { isBumpingRemoval } from "../../state/membership/bumping-removal.ts";
import type { AccessControl } from "../auth/access-control.ts";
import type { PendingReads } from "../reads.ts";
import {
  type ChangeSource,
  logSource,
  type NewChangeSource,
  type SourceBatch,
} from "./change-source.ts";

/** Each stream holds about 1 MB for reading the WAL, and one unread message. */
export const CHANGE_STREAMS_MAX = 32;
/** How often a quorum confirms that the streams are complete. It costs one read index. */
const CONFIRM_INTERVAL_MS = 1000;

const TOO_MANY: WireError = {
  code: Code.resourceExhausted,
  message: `skein: this member already sends ${CHANGE_STREAMS_MAX} change streams; use another one`,
};
const NO_POSITION: WireError = {
  code: Code.invalidArgument,
  message: "skein: a change stream needs a position; Changes.Snapshot gives the first one",
};

export interface ChangeStreamsOptions {
  readonly clock: Clock;
  readonly scheduler: Scheduler;
  readonly dispatcher: Dispatcher;
  readonly sink: ReplySink;
  readonly access: Pick<AccessControl, "checkRoot">;
  readonly clusterReads: PendingReads<"cluster">;
  readonly keyReads: PendingReads<"keys">;
  readonly log: CommittedLog;
  readonly newSource: NewChangeSource;
  readonly clusterId: bigint;
  readonly header: (revision?: number) => ResponseHeader;
}

/** Every entry that was committed before `timeMs` (wall clock) has at most this index. */
interface Confirmation {
  readonly index: number;
  /** 0 if only this cluster has answered, which shows no more than that it has a quorum. */
  readonly timeMs: number;
}

/** The handler of Changes.Stream. */
export class ChangeStreams {
  readonly #options: ChangeStreamsOptions;
  readonly #streams = new Map<CallId, ChangeStream>();
  #isConfirming = false;
  #confirmedMs = Number.NEGATIVE_INFINITY;

  constructor(options: ChangeStreamsOptions) {
    this.#options = options;
  }

  request(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const { after, withoutEffects } = pb.decodeChangesRequest(bytes, start, end);
    const { dispatcher, clusterId } = this.#options;
    const refuse = (error: WireError): void => dispatcher.calls.abort(callId, error);
    if (after === undefined || after.index < 1) return refuse(NO_POSITION);
    if (after.clusterId !== clusterId) {
      const ids = `cluster ${after.clusterId.toString(16)}, and this is ${clusterId.toString(16)}`;
      return refuse(otherHistory(`it is of ${ids}`));
    }
    if (this.#streams.size >= CHANGE_STREAMS_MAX) return refuse(TOO_MANY);
    const options = withoutEffects ? { ...this.#options, newSource: logSource } : this.#options;
    const stream = new ChangeStream(options, callId, after, this.#wakeAll);
    this.#streams.set(callId, stream);
    stream.wake();
    this.#confirmedMs = Number.NEGATIVE_INFINITY;
  }

  writable(callId: CallId): void {
    this.#streams.get(callId)?.writable();
  }

  cancel(callId: CallId): void {
    this.#streams.get(callId)?.close();
    this.#streams.delete(callId);
  }

  /** The first message of Changes.Snapshot. Call it in the step that opens the snapshot. */
  describeSnapshot(totalBytes: number): Uint8Array {
    const { header, clusterId, log, clock } = this.#options;
    return pb.encodeSeedResponseToBytes({
      ...pb.createSeedResponse(),
      header: header(),
      remainingBytes: totalBytes,
      position: positionOf(clusterId, log.last()),
      timeMs: Math.ceil(clock.wallMs()),
    });
  }

  /**
   * Call once per tick. A read index shows that this member is not cut off, so an idle stream is
   * not mistaken for an idle cluster.
   */
  tick(nowMs: number): void {
    if (this.#streams.size === 0 || this.#isConfirming) return;
    if (nowMs - this.#confirmedMs < CONFIRM_INTERVAL_MS) return;
    const { clusterReads, keyReads, clock, log, dispatcher } = this.#options;
    // A stream that begins later may have a position that this read index does not cover.
    const streams = [...this.#streams];
    const startMs = Math.floor(clock.wallMs());
    const confirm = (timeMs: number): void => {
      const index = log.appliedIndex + (log.isMidEntry ? 1 : 0);
      for (const [, stream] of streams) stream.confirm({ index, timeMs });
    };
    this.#isConfirming = true;
    this.#confirmedMs = nowMs;
    clusterReads.add(
      () => {
        this.#isConfirming = false;
        confirm(0);
      },
      () => {
        this.#isConfirming = false;
        for (const [callId] of streams) dispatcher.calls.abort(callId, WIRE_ERRORS.timeout);
      },
    );
    // Only the primary of a federation knows that nothing is missing. Without its word the streams
    // go on, because a standby must still get the last entries of a primary that has stepped down.
    keyReads.add(
      () => confirm(startMs),
      () => {},
    );
  }

  readonly #wakeAll = (): void => {
    for (const stream of this.#streams.values()) stream.wake();
  };
}

class ChangeStream implements Task {
  readonly #options: ChangeStreamsOptions;
  readonly #callId: CallId;
  readonly #cursor: LogCursor;
  readonly #source: ChangeSource;
  readonly #onApplied: () => void;
  #position: pb.Position;
  /** Checks the first position; null once it has passed. */
  #opening: Sliced<void> | null;
  /** The oldest confirmation that the client has not been sent. */
  #confirmation: Confirmation | null = null;
  #isBlocked = false;
  #isClosed = false;

  constructor(
    options: ChangeStreamsOptions,
    callId: CallId,
    after: pb.Position,
    onApplied: () => void,
  ) {
    this.#options = options;
    this.#callId = callId;
    this.#cursor = options.log.open();
    this.#source = options.newSource(this.#cursor, () => this.wake());
    this.#onApplied = onApplied;
    this.#position = after;
    this.#opening = this.#open(after);
  }

  wake(): void {
    if (!this.#isBlocked && !this.#isClosed) this.#options.scheduler.add(this);
  }

  writable(): void {
    this.#isBlocked = false;
    this.wake();
  }

  confirm(confirmation: Confirmation): void {
    if ((this.#confirmation?.timeMs ?? 0) === 0) this.#confirmation = confirmation;
    this.wake();
  }

  close(): void {
    this.#isClosed = true;
    this.#cursor.close();
  }

  /** Sends at most one message. */
  step(): StepOutcome {
    if (this.#isClosed) return "done";
    if (this.#isBlocked) return "asleep";
    if (this.#cursor.wait !== null) return this.#cursor.wait;
    const { log } = this.#options;
    const { index } = this.#position;
    if (index > log.appliedIndex) {
      // This member may merely be behind the one that sent the position.
      if (this.#confirmation === null) log.onceApplied(this.#onApplied);
      else this.#fail(otherHistory(`it is entry ${index}, and the last is ${log.appliedIndex}`));
      return this.#isClosed ? "done" : "asleep";
    }
    try {
      if (this.#opening === null) return this.#sendNext();
      if (this.#opening.next().done === true) this.#opening = null;
      return "again";
    } catch (error) {
      if (!(error instanceof LogGoneError)) throw error;
      const message =
        `skein: this member's log no longer reaches back to entry ${index} (${error.message}); ` +
        "try another member, or start again from a snapshot";
      this.#fail({ code: Code.outOfRange, message });
      return "done";
    }
  }

  *#open(after: pb.Position): Sliced<void> {
    const entry = yield* this.#cursor.seek(after.index);
    const own = positionOf(after.clusterId, entry);
    const areKnown = entry.data !== null && after.checksum !== 0;
    // The first message shows the client whether this member could compare the checksum.
    this.#position = own;
    if (own.term !== after.term || (areKnown && own.checksum !== after.checksum)) {
      this.#fail(otherHistory(`entry ${after.index} is a different one here`));
    } else this.#send(NO_ENTRIES, []);
  }

  #sendNext(): StepOutcome {
    const batch = this.#source.read();
    if (batch === null) return "asleep";
    if ("code" in batch) this.#fail(batch);
    else this.#sendUpToBump(batch);
    if (this.#isClosed || !this.#source.isAtEnd) return "again";
    this.#options.log.onceApplied(this.#onApplied);
    return "asleep";
  }

  /** The bump of a forced start is in no entry, so the entries after it begin another history. */
  #sendUpToBump({ entries, effects }: SourceBatch): void {
    const removal = entries.find(isBumpingRemoval);
    const sent = removal === undefined ? entries : entries.slice(0, entries.indexOf(removal));
    if (sent.length + effects.length > 0 || this.#isConfirmed) {
      this.#send(sent.map(withoutToken), effects);
    }
    if (removal === undefined || this.#isClosed) return;
    this.#fail(otherHistory(`--force-new-cluster has begun a new one at entry ${removal.index}`));
  }

  get #isConfirmed(): boolean {
    return this.#confirmation !== null && this.#confirmation.index <= this.#position.index;
  }

  #send(entries: readonly Entry[], effects: pb.Effect[]): void {
    const { access, sink, header, clock, log, clusterId } = this.#options;
    // The stream has no end, so the permission is checked for each message.
    const refusal = access.checkRoot(this.#callId);
    if (refusal !== null) return this.#fail(refusal);
    if (entries.length > 0) this.#position = positionOf(clusterId, entries.at(-1)!);
    const completeMs = this.#isConfirmed ? this.#confirmation!.timeMs : 0;
    if (this.#isConfirmed) this.#confirmation = null;
    const message = pb.encodeChangesResponseToBytes({
      header: log.isMidEntry ? header(0) : header(),
      entries: entries as Entry[],
      effects,
      position: this.#position,
      appliedIndex: log.appliedIndex,
      timeMs: Math.ceil(clock.wallMs()),
      completeMs,
    });
    this.#isBlocked = !sink.send(this.#callId, message, 0, message.length);
  }

  #fail(error: WireError): void {
    this.#options.dispatcher.calls.abort(this.#callId, error);
  }
}

function otherHistory(reason: string): WireError {
  const message =
    `skein: the position is not in this cluster's history: ${reason}; ` +
    "check the endpoints, and if the cluster was restored, start again from a snapshot";
  return { code: Code.failedPrecondition, message };
}

/** The position of an applied entry. */
export function positionOf(clusterId: bigint, { index, term, data }: KnownEntry): pb.Position {
  return { clusterId, index, term, checksum: data === null ? 0 : crc32c(publicData(data)) };
}

function withoutToken(entry: Entry): Entry {
  const data = publicData(entry.data);
  return data === entry.data ? entry : { ...entry, data };
}

/** Drops an Authenticate request: its random prefix and its index together are a valid token. */
function publicData(data: Uint8Array): Uint8Array {
  if (!isAuthenticate(data)) return data;
  const request = decodeInternalRaftRequest(data, 0, data.length);
  return encodeInternalRaftRequestToBytes({ ...request, request: undefined });
}

/** The data of every applied entry is a protobuf message, and only one kind has this field. */
function isAuthenticate(data: Uint8Array): boolean {
  if (peekV2Method(data, 0, data.length) !== undefined) return false;
  const cursor = new Cursor(data, 0, data.length);
  while (cursor.pos < cursor.end) {
    const tag = readTag(cursor);
    if (tag >>> 3 === RequestField.authenticate) return true;
    skipField(cursor, tag);
  }
  return false;
}
