import { Queue } from "../../base/queue.ts";
import { RequestField } from "../../proto/log-request.ts";
import type { RequestError } from "../../state/kv/errors.ts";
import { NOBODY, ProposalTable } from "../../consensus/group/proposal-table.ts";
import type { ProposalOwner } from "../../consensus/group/sent-proposals.ts";
import type { Entry } from "../../raft/types.ts";
import { joinLeaseId } from "../../state/lease/lease-id.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Random } from "../../platform/random.ts";
import type { ConfChange } from "../../raft/conf-change.ts";
import { type EncodedConfChange, encodeConfChange } from "../../raft/conf-change-codec.ts";
import type { KeyConsensus } from "../consensus.ts";
import { type WireError, WIRE_ERRORS } from "../../rpc/errors.ts";
import { type ReplySink, type CallId, NO_CALL } from "../../rpc/rpc.ts";
import { canonicalEntry } from "./canonical-entry.ts";
import { Cursor } from "../../proto/wire.ts";
import { isLongTxn } from "../../state/kv/txn/long-txn.ts";
import { readPlainRequest } from "./plain-request.ts";
import { EntryEncoder } from "./entry-encoder.ts";
import { firstRequestId, requestIdHigh, requestIdLow, RequestIdReader } from "./request-id.ts";
import { ANONYMOUS, type AuthInfo } from "../../state/auth/auth-store.ts";
import type { AccessControl } from "../auth/access-control.ts";

/** etcd's request timeout is this plus two election timeouts. */
const PROPOSAL_BASE_MS = 5000;

/** Time that a proposal has before it is given up, ms: `electionTimeoutMs` counts twice. */
export function proposalTimeoutMs(electionTimeoutMs: number): number {
  return PROPOSAL_BASE_MS + 2 * electionTimeoutMs;
}

/** How long the result of a proposal that has timed out is still expected, ms. */
const LATE_RESULT_MS = 60_000;
/** Small internal proposals that may exceed the proposal limits: a few MiB. */
const URGENT_PROPOSALS_MAX = 10_000;
/**
 * Entries in flight for one read-only user, such as lease grants. At five members together they are
 * half of the apply backlog at which all writes wait.
 */
export const READER_PROPOSALS_MAX = 500;
/**
 * An entry of a read-only user above `bytes` is refused while this part of the queue's memory is in
 * use. So such entries of five members together do not fill the leader's queue.
 */
const LARGE_READER_ENTRY = { bytes: 1024, queueFraction: 1 / 32 } as const;
/**
 * Re-encoding blocks the event loop, so a Txn of very many fields must be plain if it is larger
 * than this times `--max-txn-ops`.
 */
const REENCODED_BYTES_PER_OP = 1024;
/** Mask for the upper half of an id without its sign. */
const HIGH_31 = 0x7fff_ffff;

/** How a proposal of the member itself ended; null: it was applied. */
type InternalDone = (error: RequestError | null) => void;

interface InternalProposal {
  readonly startedMs: number;
  /** The term during which the proposal cannot time out; null for the normal timeout. */
  readonly term: number | null;
  /** Whether the proposal may be sent again after it was lost. */
  readonly mayRepeat: boolean;
  /** The client's call that the proposal serves, if any. */
  readonly callId?: CallId | undefined;
  readonly done: InternalDone;
}

export interface ProposerOptions {
  readonly clock: Clock;
  readonly random: Random;
  readonly consensus: KeyConsensus;
  readonly memberId: bigint;
  readonly maxTxnOps: number;
  readonly maxRequestBytes: number;
  /** The cap of the `proposals` account. */
  readonly waitingBytesMax: number;
  readonly electionTimeoutMs: number;
  readonly sink: ReplySink;
  readonly access: Pick<AccessControl, "proposerOf" | "isReadOnly" | "root">;
  /** Proposes a change of membership. */
  readonly proposeChange: (change: EncodedConfChange) => void;
  /** See `timeoutReason`. */
  readonly timeoutReason: (startedMs: number) => RequestError;
  /** Ends a call whose proposal was withdrawn, with a status that makes its client repeat it. */
  readonly sendBack: (callId: CallId) => void;
  /** False once a call has ended, for example because its client has cancelled it. */
  readonly isLive: (callId: CallId) => boolean;
  /** A proposal was refused or timed out: no result of it will be handed to `callId`. */
  readonly onGivenUp: (callId: CallId) => void;
  /**
   * Returns the call that receives the result if a timed-out proposal is applied after all, or
   * NO_CALL.
   */
  readonly lateHandlerOf?: (callId: CallId) => CallId;
  /** The gate PriorityRequest: LeaseRevoke is accepted even if the queue of proposals is slow. */
  readonly prioritizesRevoke?: boolean;
}

interface LateHandler {
  readonly callId: CallId;
  readonly untilMs: number;
}

/** Turns requests into log entries, and remembers which call waits for which entry. */
export class Proposer implements ProposalOwner {
  readonly #options: ProposerOptions;
  readonly #encoder: EntryEncoder;
  readonly #cursor = new Cursor(new Uint8Array(0), 0, 0);
  readonly #ids: RequestIdReader;
  readonly #table: ProposalTable;
  readonly #timeoutMs: number;
  /** Proposals of the member itself, by request id, oldest first. */
  readonly #internal = new Map<number, InternalProposal>();
  /** By request id, oldest first. */
  readonly #lateHandlers = new Map<number, LateHandler>();
  /** The latest request ids of each read-only user, oldest first. */
  readonly #ofReaders = new Map<string, Queue<number>>();
  /** When `expire` last saw no leader, monotonic ms. */
  #leaderlessMs = Number.NEGATIVE_INFINITY;
  /** Proposals that failed, for metrics. */
  failures = 0;

  constructor(options: ProposerOptions) {
    this.#options = options;
    this.#encoder = new EntryEncoder(options.memberId);
    this.#ids = new RequestIdReader(options.memberId);
    this.#table = new ProposalTable(firstRequestId(options.random));
    this.#timeoutMs = proposalTimeoutMs(options.electionTimeoutMs);
  }

  /** Number of proposals without a result yet. */
  get pending(): number {
    return this.#table.waiting;
  }

  /** Sets the one function that is told when a call's wait for its proposal ends, in any way. */
  observeEnds(observer: (requestId: number) => void): void {
    this.#table.onEnd = observer;
  }

  /** Call it right after `propose`. Returns the request id, or null if the call was answered. */
  latestRequestOf(callId: CallId): number | null {
    const { lastId } = this.#table;
    return this.#table.peek(lastId) === callId ? lastId : null;
  }

  /** Proposes `bytes[start, end)` for `callId`; a refusal is answered at once, all else later. */
  propose(
    field: RequestField,
    bytes: Uint8Array,
    range: { start: number; end: number },
    callId: CallId,
  ): void {
    const { clock, consensus, maxRequestBytes, maxTxnOps, access } = this.#options;
    const user = access.proposerOf(callId);
    if ("code" in user) return this.#giveUp(callId, user);
    // On a follower only this table knows how much was forwarded and is not applied yet.
    const isFull = this.#table.waitingBytes >= this.#options.waitingBytesMax;
    const requestId = this.#table.add(callId, clock.monotonicMs(), range.end - range.start);
    const data = this.#encoder.encode(field, bytes, range, requestId, user);
    if (data.length > maxRequestBytes) {
      this.#refuse(requestId, WIRE_ERRORS.requestTooLarge);
      return;
    }
    if (access.isReadOnly(user) && !this.#admitsReader(user, requestId, range.end - range.start)) {
      return this.#refuse(requestId, WIRE_ERRORS.tooManyRequests);
    }
    this.#cursor.reset(data, 0, data.length);
    const isPlain = readPlainRequest(this.#cursor);
    const isLargeTxn =
      field === RequestField.txn && data.length > REENCODED_BYTES_PER_OP * maxTxnOps;
    if (!isPlain && isLargeTxn && isLongTxn(bytes, range.start, range.end)) {
      return this.#refuse(requestId, WIRE_ERRORS.tooManyOps);
    }
    const hasPriority = field === RequestField.leaseRevoke && this.#options.prioritizesRevoke;
    const entry = isPlain || isFull ? data : canonicalEntry(data);
    if (!isFull && consensus.propose(entry, hasPriority) === null) return;
    this.failures += 1;
    this.#refuse(requestId, WIRE_ERRORS.tooManyRequests);
  }

  /**
   * Proposes on behalf of the member itself. Returns the error if the proposal is refused.
   * Otherwise returns null and calls `done` later. A proposal that timed out may still be applied.
   * It goes to whichever member leads, also after an earlier leader has lost it. So a decision that
   * holds only under the current leader needs `proposeAsLeader`.
   */
  proposeInternal(field: RequestField, bytes: Uint8Array, done: InternalDone): RequestError | null {
    return this.#proposeInternal(field, bytes, { term: null, mayRepeat: true, done });
  }

  /** Like `proposeInternal`, for a decision of the member that apply allows only to root. */
  proposeAsRoot(field: RequestField, bytes: Uint8Array, done: InternalDone): RequestError | null {
    const root = this.#options.access.root();
    return this.#proposeInternal(field, bytes, { term: null, mayRepeat: true, done }, root);
  }

  /**
   * Like `proposeInternal`, for a handler that answers its call by itself. The entry is sent
   * only while that call lives. At apply, it is authorized as a request of `user`.
   */
  proposeFor(
    { callId, user }: { readonly callId: CallId; readonly user?: AuthInfo },
    field: RequestField,
    bytes: Uint8Array,
    done: InternalDone,
  ): RequestError | null {
    return this.#proposeInternal(field, bytes, { term: null, mayRepeat: true, callId, done }, user);
  }

  /**
   * Like `proposeInternal`, but refused unless this member leads. The proposal does not time out
   * within the term, because it is already in the leader's log.
   */
  proposeAsLeader(field: RequestField, bytes: Uint8Array, done: InternalDone): RequestError | null {
    const { term } = this.#options.consensus.status();
    return this.#proposeInternal(field, bytes, { term, mayRepeat: false, done });
  }

  /** Like `proposeInternal`, but a leader puts it into its log ahead of waiting client writes. */
  proposeUrgent(field: RequestField, bytes: Uint8Array, done: InternalDone): RequestError | null {
    const mayOvertake = this.#internal.size < URGENT_PROPOSALS_MAX;
    if (mayOvertake && this.proposeAsLeader(field, bytes, done) === null) return null;
    return this.proposeInternal(field, bytes, done);
  }

  /** Proposes a change of membership, for the call `callId` if given; `done` follows as above. */
  proposeChange(change: Omit<ConfChange, "id">, done: InternalDone, callId?: CallId): void {
    const { clock, memberId, proposeChange } = this.#options;
    const requestId = this.#table.addUnwaited();
    const high = BigInt(requestIdHigh(memberId, requestId));
    const id = (high << 32n) | BigInt(requestIdLow(requestId));
    // A change is never repeated. If the leader refuses it, it becomes an empty entry, and that
    // looks the same as a lost change.
    const startedMs = clock.monotonicMs();
    this.#internal.set(requestId, { startedMs, term: null, mayRepeat: false, callId, done });
    proposeChange(encodeConfChange({ ...change, id }));
  }

  /** An id for a lease whose client gave none: positive, as in etcd. */
  newLeaseId(): bigint {
    const id = this.#table.addUnwaited();
    return joinLeaseId(requestIdHigh(this.#options.memberId, id) & HIGH_31, requestIdLow(id) | 0);
  }

  /** True when a call or the member itself waits for `requestId`. */
  wants(requestId: number): boolean {
    return this.#table.peek(requestId) !== NOBODY || this.#lateHandlers.has(requestId);
  }

  /** When `requestId` was proposed, monotonic ms; Infinity when nobody waits for it. */
  proposedMs(requestId: number): number {
    return this.#internal.get(requestId)?.startedMs ?? this.#table.startedMs(requestId);
  }

  /**
   * Ends the wait for `requestId`. Returns the id of the waiting call, or NOBODY. `error` is passed
   * to the callback of an internal proposal.
   */
  take(requestId: number, error: RequestError | null = null): CallId {
    const callId = this.#table.take(requestId);
    if (callId !== NOBODY) return callId;
    if (this.#internal.size > 0) this.#finishInternal(requestId, error);
    const lateHandler = this.#lateHandlers.size > 0 ? this.#lateHandlers.get(requestId) : undefined;
    if (lateHandler === undefined) return NOBODY;
    this.#lateHandlers.delete(requestId);
    return lateHandler.callId;
  }

  /** Fails the call that waits for `requestId`, if any. Its entry must not be in any log. */
  reject(requestId: number, error: WireError): void {
    const callId = this.take(requestId, "notLeader");
    if (callId !== NOBODY) this.#giveUp(callId, error);
  }

  idOf(entry: Pick<Entry, "type" | "data">): number {
    return this.#ids.read(entry);
  }

  mayRepeat(requestId: number): boolean {
    const callId = this.#table.peek(requestId);
    if (callId !== NOBODY) return this.#options.isLive(callId);
    return (this.#internal.get(requestId)?.mayRepeat ?? false) && !this.isAbandoned(requestId);
  }

  isAbandoned(requestId: number): boolean {
    const waitingId = this.#table.peek(requestId);
    const callId = waitingId === NOBODY ? this.#internal.get(requestId)?.callId : waitingId;
    return callId !== undefined && !this.#options.isLive(callId);
  }

  lost(requestId: number): void {
    const callId = this.#table.take(requestId);
    if (callId === NOBODY) this.#finishInternal(requestId, "timeout");
    else this.#fail(callId, requestId, "leaderFailed");
  }

  /** Fails proposals that have timed out (etcd: 5 s + 2 × election timeout). */
  expire(): void {
    const { clock, consensus } = this.#options;
    const nowMs = clock.monotonicMs();
    const beforeMs = nowMs - this.#timeoutMs;
    const hasLeader = consensus.hasLeader();
    if (!hasLeader) this.#leaderlessMs = nowMs;
    // The writes that have waited for a new leader were only just sent, and need time to commit.
    const isLeaderNew = hasLeader && nowMs - this.#leaderlessMs < PROPOSAL_BASE_MS;
    if (!isLeaderNew) this.#expireCalls(beforeMs);
    this.#expireInternal(beforeMs, "timeout");
    this.#expireLateHandlers(nowMs);
  }

  /**
   * Withdraws the proposals of the matching calls, if they are still queued. Returns those calls,
   * which have had no effect. The caller must end them.
   */
  withdraw(matches: (callId: CallId) => boolean): CallId[] {
    const { consensus, onGivenUp } = this.#options;
    const requestIds = consensus.withdraw((requestId) => matches(this.#table.peek(requestId)));
    const callIds = requestIds.map((requestId) => this.#table.take(requestId));
    for (const callId of callIds) onGivenUp(callId);
    this.failures += callIds.length;
    return callIds;
  }

  /** Answers all waiting calls, as the member stops. */
  stop(): void {
    this.#table.expire(Number.POSITIVE_INFINITY, (callId) => {
      this.#giveUp(callId, WIRE_ERRORS.stopped);
    });
    this.#expireLateHandlers(Number.POSITIVE_INFINITY);
    this.#expireInternal(Number.POSITIVE_INFINITY, "stopped");
  }

  #admitsReader({ username }: AuthInfo, requestId: number, bytes: number): boolean {
    const usedFraction = (this.#table.waitingBytes - bytes) / this.#options.waitingBytesMax;
    const isLarge = bytes > LARGE_READER_ENTRY.bytes;
    if (isLarge && usedFraction > LARGE_READER_ENTRY.queueFraction) return false;
    const ids = this.#ofReaders.get(username) ?? new Queue<number>();
    this.#ofReaders.set(username, ids);
    while (ids.size > 0 && this.#table.peek(ids.peek()!) === NOBODY) ids.shift();
    if (ids.size >= READER_PROPOSALS_MAX) return false;
    ids.push(requestId);
    return true;
  }

  #proposeInternal(
    field: RequestField,
    bytes: Uint8Array,
    { term, mayRepeat, callId, done }: Omit<InternalProposal, "startedMs">,
    // The revocation of a lease is authorized at apply.
    user = field === RequestField.leaseRevoke ? this.#options.access.root() : ANONYMOUS,
  ): RequestError | null {
    const { clock, consensus } = this.#options;
    const requestId = this.#table.addUnwaited();
    const range = { start: 0, end: bytes.length };
    const data = this.#encoder.encode(field, bytes, range, requestId, user);
    if (term !== null && !consensus.proposeAsLeader(data)) return "notLeader";
    if (term === null && consensus.propose(data) !== null) return "tooManyRequests";
    this.#internal.set(requestId, {
      startedMs: clock.monotonicMs(),
      term,
      mayRepeat,
      callId,
      done,
    });
    return null;
  }

  /**
   * Ends the calls that began before `beforeMs`.
   *
   * Invariant: a call is sent back only if the queue has given up its proposal
   * (docs/design/failover.md#safe-retries).
   */
  #expireCalls(beforeMs: number): void {
    const { consensus, timeoutReason } = this.#options;
    const calls = new Map<number, CallId>();
    this.#table.expire(beforeMs, (callId, requestId) => calls.set(requestId, callId));
    if (calls.size === 0) return;
    const withdrawn = new Set(consensus.withdraw((requestId) => calls.has(requestId)));
    // With a leader, the queue was held by overload, which repeated calls would make worse.
    const wasLeaderless = this.#leaderlessMs >= beforeMs;
    for (const [requestId, callId] of calls) {
      if (wasLeaderless && withdrawn.has(requestId)) this.#sendBack(callId);
      else this.#fail(callId, requestId, timeoutReason(beforeMs));
    }
  }

  #sendBack(callId: CallId): void {
    this.failures += 1;
    this.#options.onGivenUp(callId);
    this.#options.sendBack(callId);
  }

  /** Fails a call whose entry may still be applied. */
  #fail(callId: CallId, requestId: number, reason: RequestError): void {
    const { clock, lateHandlerOf } = this.#options;
    this.failures += 1;
    const lateHandler = lateHandlerOf?.(callId) ?? NO_CALL;
    const untilMs = clock.monotonicMs() + LATE_RESULT_MS;
    if (lateHandler !== NO_CALL)
      this.#lateHandlers.set(requestId, { callId: lateHandler, untilMs });
    this.#giveUp(callId, WIRE_ERRORS[reason]);
  }

  #expireLateHandlers(nowMs: number): void {
    for (const [requestId, { callId, untilMs }] of this.#lateHandlers) {
      if (untilMs > nowMs) return;
      this.#lateHandlers.delete(requestId);
      this.#giveUp(callId, WIRE_ERRORS.timeout);
    }
  }

  #expireInternal(beforeMs: number, error: RequestError): void {
    if (this.#internal.size === 0) return;
    const { consensus } = this.#options;
    const { term: present } = consensus.status();
    const expired = new Set<number>();
    for (const [requestId, { startedMs, term }] of this.#internal) {
      if (startedMs >= beforeMs) break;
      if (term !== present || error === "stopped") expired.add(requestId);
    }
    if (expired.size > 0) consensus.withdraw((requestId) => expired.has(requestId));
    for (const requestId of expired) this.#finishInternal(requestId, error);
  }

  #finishInternal(requestId: number, error: RequestError | null): void {
    const proposal = this.#internal.get(requestId);
    if (proposal === undefined) return;
    this.#internal.delete(requestId);
    proposal.done(error);
  }

  #refuse(requestId: number, error: WireError): void {
    this.#giveUp(this.#table.take(requestId), error);
  }

  #giveUp(callId: CallId, error: WireError): void {
    this.#options.onGivenUp(callId);
    this.#options.sink.finish(callId, error.code, error.message);
  }
}
