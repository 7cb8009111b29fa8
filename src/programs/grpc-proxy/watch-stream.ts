// One Watch call of a client, served from the subscriptions of the hub.

import { Queue } from "../../base/queue.ts";
import type { Connection } from "../../client/transport/connection.ts";
import type { TimerHandle } from "../../platform/clock.ts";
import type { Party } from "../../platform/sched/fair-share.ts";
import type { LimitLog } from "../../platform/sched/limit-log.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import { WIRE_ERRORS, type WireError } from "../../rpc/errors.ts";
import { type CallId, Code } from "../../rpc/rpc.ts";
import {
  GRPC_JS_EVENT_BYTES_MAX,
  resumesAfterHeader,
  revisionBeforeReplay,
} from "../../rpc/watch-headers.ts";
import { cancelReasonOf, revocationOf, statusForRefusal } from "../../rpc/watch-refusal.ts";
import { type Stream, TOO_MANY_REQUESTS } from "./handlers.ts";
import { ResponseQueue, type ResponseQueues } from "./response-queue.ts";
import { headerOf } from "./range-cache.ts";
import { isTooLarge } from "./response-memory.ts";
import { type Metadata, metadataOf, PROXY, type Reply, type Responder } from "./upstream.ts";
import {
  type Events,
  NO_WATCH_ID,
  type Subscriber,
  type FeedSubscription,
  type ProxyWatchHub,
} from "./watch-hub.ts";
import { type LimitedWatcher, TOO_MANY_WATCHES, type WatchLimit } from "./watch-limit.ts";

/** The memory of a watcher with a feed of its own, or of a waiting request, without its keys. */
const WATCHER_BYTES = 2048;
/** Keys are in the request, in the name of the feed, and in the feed's request and its frames. */
const KEY_COPIES = 4;
/** A decoded filter, in an array that has grown by half. */
const FILTER_BYTES = 12;
/** With more unread bytes, watchers are parked: twice what a feed sends after it is held back. */
const PARK_BYTES = 8 * 1024 * 1024;
/** The pause before a watcher that lost its member subscribes again. */
const RESUME_DELAY_MS = 200;
/** A healthy member creates a watcher well within this time, unless it waits for the token. */
const CREATION_MS = 3000;
/** After these errors, the check for a restore is repeated. */
const TRANSIENT: readonly Code[] = [
  Code.unavailable,
  Code.deadlineExceeded,
  Code.resourceExhausted,
];
/** The errors with which a member cancels a running watcher. */
const DENIALS = [WIRE_ERRORS.permissionDenied, WIRE_ERRORS.userEmpty, WIRE_ERRORS.invalidAuthToken];
/** Begins the `cancel_reason` of a limit. Our client then takes the end for no compaction. */
const LIMIT_STATUS = "rpc error: code = ResourceExhausted desc = ";
const REASON_DUPLICATE_ID = "mvcc: duplicate watch ID provided on the WatchStream";

/** What all Watch calls share. */
export interface WatchContext {
  readonly hub: ProxyWatchHub;
  readonly responseQueues: ResponseQueues;
  readonly memory: MemoryAccount;
  readonly limit: WatchLimit;
  readonly limitLog: LimitLog;
  /** A larger response is split, if the client asked for fragments. */
  readonly fragmentBytes: number;
  /** See `storeRevision`. */
  readonly readRevision: Responder;
}

/** Handles the requests of a Watch call one at a time, because clients match answers by order. */
export class ProxyWatchStream implements Stream {
  readonly context: WatchContext;
  readonly metadata: Metadata;
  readonly responses: ResponseQueue;
  /** If true, responses are small, and their header names their last event. */
  readonly isForGrpcJs: boolean;
  /** Watchers that wait for the client to catch up. */
  readonly held = new Set<Watcher>();
  /** The connections that were ready when a member first accepted the call's token; else null. */
  acceptedAmong: readonly Connection[] | null = null;
  readonly #callId: CallId;
  readonly #watchers = new Map<bigint, Watcher>();
  readonly #requests = new Queue<{ readonly bytes: number; readonly request: pb.WatchRequest }>();
  /** Watchers whose feeds have not answered the client's last progress request. */
  #awaitingProgress = new Set<Watcher>();
  #creating: Watcher | null = null;
  #nextId = 0n;
  #chargedBytes = 0;
  #isInputHeld = false;
  #isProgressDue = false;
  /** Cancels the check that precedes the end of the call; null unless the call is given up. */
  #stopGivingUp: (() => void) | null = null;

  constructor(context: WatchContext, callId: CallId) {
    this.context = context;
    this.#callId = callId;
    this.metadata = metadataOf(context.responseQueues.calls, callId);
    this.isForGrpcJs = resumesAfterHeader(context.responseQueues.calls, callId);
    this.responses = new ResponseQueue(context.responseQueues, callId);
  }

  message(message: Uint8Array): void {
    const request = pb.decodeWatchRequest(message, 0, message.length);
    const { requestUnion: union } = request;
    const filters = union?.case === "createRequest" ? union.value.filters.length : 0;
    const copiedBytes = KEY_COPIES * message.length + (this.metadata.token?.length ?? 0);
    const bytes = WATCHER_BYTES + copiedBytes + FILTER_BYTES * filters;
    if (!this.context.memory.tryTakeFor(this.#callId, bytes)) {
      return this.responses.abort(TOO_MANY_REQUESTS);
    }
    this.#chargedBytes += bytes;
    this.#requests.push({ bytes, request });
    this.#advance();
  }

  writable(): void {
    if (!this.responses.writable()) return;
    const held = [...this.held];
    this.held.clear();
    for (const watcher of held) watcher.resume();
    this.#advance();
  }

  close(): void {
    this.responses.close();
    this.#stopGivingUp?.();
    this.#requests.clear();
    this.#creating?.stop();
    for (const watcher of this.#watchers.values()) watcher.stop();
    this.#watchers.clear();
    this.#release(this.#chargedBytes);
  }

  /** Sends a response. `body` holds its encoded events. */
  send(fields: Partial<pb.WatchResponse>, body?: Uint8Array): void {
    const head = pb.encodeWatchResponseToBytes({ ...pb.createWatchResponse(), ...fields });
    this.responses.push(body === undefined ? [head] : [head, body]);
  }

  /** A member has answered the create request in progress; `refusal` is its reason, if any. */
  answered(header: pb.ResponseHeader | undefined, refusal: string | null): void {
    const watcher = this.#creating!;
    this.#creating = null;
    const isDuplicate = watcher.id !== 0n && this.#watchers.has(watcher.id);
    const cancelReason = refusal ?? (isDuplicate ? REASON_DUPLICATE_ID : null);
    if (cancelReason === null && watcher.id === 0n) watcher.id = this.#autoId();
    if (cancelReason === null && !watcher.admit()) {
      // Kubernetes repeats a refused creation at once. After a compaction it pauses, and lists.
      this.send({ header, watchId: watcher.id, created: true });
      watcher.evict();
      this.#release(watcher.bytes);
    } else if (cancelReason === null) {
      this.#watchers.set(watcher.id, watcher);
      const { pool } = this.context.hub.upstream.options;
      this.acceptedAmong ??= [...pool.connections()].filter(({ ready }) => ready);
      this.#awaitingProgress.clear();
      this.send({ header, watchId: watcher.id, created: true });
    } else {
      watcher.stop();
      this.#release(watcher.bytes);
      const { calls } = this.context.responseQueues;
      const status = statusForRefusal(calls, this.#callId, cancelReason);
      if (status !== null) return this.responses.abort(status);
      this.send({ header, watchId: NO_WATCH_ID, created: true, canceled: true, cancelReason });
    }
    this.#advance();
  }

  /** A member has cancelled the watcher, because it has lost its permission. */
  revoked({ id }: Watcher, denial: WireError): void {
    const cancel = (): void => this.#cancel(id, cancelReasonOf(denial));
    if (this.#watchers.size > 1 || this.#creating !== null) return cancel();
    const { calls } = this.context.responseQueues;
    const { status, sendsCancellations } = revocationOf(calls, this.#callId, denial);
    if (sendsCancellations) cancel();
    this.responses.finish(status);
  }

  /** Answers the client's progress request, once the feeds of all watchers have answered. */
  progressed(watcher: Watcher): void {
    if (!this.#awaitingProgress.delete(watcher) || this.#awaitingProgress.size > 0) return;
    const watchers = [...this.#watchers.values()];
    if (!watchers.every((each) => each.canReportProgress)) return;
    const revision = watchers.reduce((least, each) => Math.min(least, each.next - 1), Infinity);
    if (watchers.every((each) => each.reportedRevision <= revision)) {
      for (const each of watchers) each.reportedRevision = revision;
      return this.send({ header: { ...watcher.header, revision }, watchId: NO_WATCH_ID });
    }
    // One watcher has had a later event. Its client would resume too early after a common revision.
    for (const each of watchers) each.reportProgress();
  }

  /**
   * Passes the header of a linearizable read to `done`, or null if no member will ever give one.
   * Returns the function that cancels this.
   */
  readRevision(key: Uint8Array, done: (header: pb.ResponseHeader | null) => void): () => void {
    const { readRevision, hub } = this.context;
    const metadata = { token: undefined, needsLeader: false, caller: this.metadata.caller };
    const read = () => readRevision(key.length > 0 ? key : Uint8Array.of(0), metadata, decide);
    const decide = (reply: Reply): void => {
      if (reply instanceof Uint8Array) return done(headerOf(reply));
      if (!TRANSIENT.includes(reply.code)) return done(null);
      const timer = hub.clock.startTimer(RESUME_DELAY_MS, () => (cancel = read()));
      cancel = () => hub.clock.cancelTimer(timer);
    };
    let cancel = read();
    return () => cancel();
  }

  /**
   * Ends the call, so that the client watches again with its current token. It would take a
   * revision that a restore has undone for one still to come. So such watchers get an error first.
   */
  giveUp(key: Uint8Array, reason: string): void {
    if (this.#stopGivingUp !== null) return;
    const positions = [...this.#watchers.values()].map((each) => [each, each.position] as const);
    this.#stopGivingUp = this.readRevision(key, (header) => {
      if (header !== null) for (const [each, at] of positions) each.takeLeave(header, at);
      const message = `skein: the proxy could not resume a watch: ${reason}`;
      this.responses.finish({ code: Code.unavailable, message });
    });
  }

  #advance(): void {
    while (this.#creating === null && !this.responses.isBlocked && this.#requests.size > 0) {
      const { bytes, request } = this.#requests.shift()!;
      const { requestUnion: union } = request;
      if (union?.case === "createRequest") this.#creating = new Watcher(this, union.value, bytes);
      else this.#release(bytes);
      if (union?.case === "cancelRequest") this.#cancel(union.value.watchId);
      else if (union?.case === "progressRequest") this.#requestProgress();
    }
    if (this.#isInputHeld === this.#requests.size > 0) return;
    this.#isInputHeld = !this.#isInputHeld;
    this.context.responseQueues.calls.holdInput(this.#callId, this.#isInputHeld);
  }

  #cancel(watchId: bigint, cancelReason = ""): void {
    const watcher = this.#watchers.get(watchId);
    if (watcher === undefined) return;
    this.#watchers.delete(watchId);
    this.#awaitingProgress.clear();
    watcher.stop();
    this.#release(watcher.bytes);
    this.send({ header: watcher.header, watchId, canceled: true, cancelReason });
  }

  /** Visits the watchers at most once per event-loop iteration. */
  #requestProgress(): void {
    if (this.#isProgressDue) return;
    this.#isProgressDue = true;
    const { clock, upstream } = this.context.hub;
    const visit = (): void => {
      this.#isProgressDue = false;
      this.#awaitingProgress = new Set(this.#watchers.values());
      for (const watcher of this.#awaitingProgress) watcher.requestProgress();
    };
    clock.defer(upstream.guarded(visit, (error) => this.responses.finish(error)));
  }

  #autoId(): bigint {
    while (this.#watchers.has(this.#nextId)) this.#nextId += 1n;
    return this.#nextId++;
  }

  #release(bytes: number): void {
    this.#chargedBytes -= bytes;
    this.context.memory.releaseFor(this.#callId, bytes);
  }
}

/**
 * A client's watcher. After it was parked or lost its member, it subscribes again where it stopped,
 * and a member checks its token again.
 *
 * Invariant: if a member is behind the watcher, a linearizable read decides whether it only lags.
 * Invariant: while the cluster answers, no watcher waits for ever to be created.
 */
class Watcher implements Subscriber, LimitedWatcher {
  readonly isLasting = true;
  readonly caller: Party;
  id: bigint;
  /** Its charge to the memory account. */
  readonly bytes: number;
  /** The header of the last response from a member. */
  header = pb.createResponseHeader();
  /** The revision of the last event or progress notification that the client got. */
  reportedRevision = 0;
  readonly #stream: ProxyWatchStream;
  readonly #request: pb.WatchCreateRequest;
  /** See `Feed.key`. */
  readonly #feedKey: string;
  #subscription: FeedSubscription;
  #state: "creating" | "running" | "parked" | "stopped" = "creating";
  /** The first revision that the member was asked for, when the watcher last subscribed. */
  #subscribedFrom: number;
  /** True once a member has created the watcher for the current subscription. */
  #isEstablished = false;
  #timer: TimerHandle = 0;
  /** The highest revision at which a member has created the watcher. */
  #createdAt = 0;
  /** Cancels the latest check for a restore. */
  #stopCheck: (() => void) | null = null;
  /** Ends the wait for a member to create the watcher. */
  #stopWaiting: (() => void) | null = null;
  /** The members that may still know the token; null until one has refused it. */
  #untried: Connection[] | null = null;

  constructor(stream: ProxyWatchStream, request: pb.WatchCreateRequest, bytes: number) {
    this.#stream = stream;
    this.#request = request;
    this.caller = stream.metadata.caller ?? PROXY;
    this.id = request.watchId;
    this.bytes = bytes;
    this.#subscribedFrom = request.startRevision;
    const start = { revision: request.startRevision, overlaps: false };
    this.#subscription = stream.context.hub.subscribe(request, start, stream.metadata, this);
    this.#feedKey = this.#subscription.feed!.key;
    this.#awaitCreation();
  }

  /** The highest revision that the watcher has passed, and that the store has had for certain. */
  get position(): number {
    // A start revision may lie in the future.
    const hasBegun = this.next > this.#request.startRevision;
    return hasBegun ? this.next - 1 : Math.min(this.next - 1, this.#createdAt);
  }

  get next(): number {
    return this.#subscription.next;
  }

  /** As on a member, there is no progress before the start revision. */
  get canReportProgress(): boolean {
    return this.#state === "running" && this.next > this.#request.startRevision;
  }

  /** Counts the watcher against the limit. Returns false if there is no room for it. */
  admit(): boolean {
    return this.#stream.context.limit.admit(this.#feedKey, this);
  }

  evict(): void {
    this.#end(this.header, Math.max(this.next, 1), LIMIT_STATUS + TOO_MANY_WATCHES);
  }

  requestProgress(): void {
    this.#subscription.requestProgress();
  }

  reportProgress(): void {
    const revision = (this.reportedRevision = this.next - 1);
    this.#stream.send({ header: { ...this.header, revision }, watchId: this.id });
  }

  /** Goes on after the client has caught up, or after a lost member. */
  resume(): void {
    if (this.#state !== "parked") return this.#subscription.release();
    this.#stream.context.hub.clock.cancelTimer(this.#timer);
    this.#state = "running";
    this.#subscribeAgain({ continuesStream: true });
  }

  stop(): void {
    this.#state = "stopped";
    this.#stopCheck?.();
    this.#stopWaiting?.();
    this.#subscription.cancel();
    this.#stream.context.limit.remove(this.#feedKey, this);
    this.#stream.held.delete(this);
    this.#stream.context.hub.clock.cancelTimer(this.#timer);
  }

  wantsMore(): boolean {
    const { responses, held } = this.#stream;
    if (responses.isBlocked) held.add(this);
    return !responses.isBlocked;
  }

  /** Prepares the end of the call. `header` is from a read that began at `position`. */
  takeLeave(header: pb.ResponseHeader, position: number): void {
    this.#endIfRestored(header, position);
    // The client then resumes at a recent revision, which a compaction has probably not reached.
    if (this.#request.progressNotify && this.canReportProgress) this.reportProgress();
  }

  onCreated(header: pb.ResponseHeader): void {
    this.#stopWaiting?.();
    this.#untried = null;
    if (header.revision < this.position) this.#checkForRestore(this.position);
    this.#createdAt = Math.max(this.#createdAt, header.revision);
    this.header = header;
    this.#isEstablished = true;
    if (this.#state !== "creating") return;
    this.#state = "running";
    const revision = revisionBeforeReplay(this.#request.startRevision, header.revision);
    this.#stream.answered(this.#stream.isForGrpcJs ? { ...header, revision } : header, null);
  }

  onEvents(events: Events, first: number): void {
    const stream = this.#stream;
    const { header, index } = events;
    this.header = header;
    this.reportedRevision = index.at(-1)!.revision;
    if (!stream.isForGrpcJs) this.#sendEvents(events, first, index.length);
    else {
      for (let at = first; at < index.length;) {
        const end = endOfSmallResponse(index, at);
        const { revision } = index[end - 1]!;
        this.#sendEvents({ ...events, header: { ...header, revision } }, at, end);
        at = end;
      }
    }
    if (this.#state !== "running" || stream.responses.queuedBytes <= PARK_BYTES) return;
    this.#subscription.cancel();
    this.#state = "parked";
    stream.held.add(this);
  }

  onProgress(header: pb.ResponseHeader, isPeriodic: boolean): void {
    this.header = header;
    if (!isPeriodic) return this.#stream.progressed(this);
    const isWanted = this.#request.progressNotify && !this.#stream.responses.isBlocked;
    if (isWanted && this.canReportProgress) this.reportProgress();
  }

  onCanceled(response: pb.WatchResponse): void {
    this.#stopWaiting?.();
    if (this.#handleForgottenToken(response.cancelReason)) return;
    if (this.#state === "creating") {
      return this.#stream.answered(response.header, response.cancelReason);
    }
    const { compactRevision } = response;
    // The feed was behind this watcher, which has had everything that is compacted. That includes
    // the revision of the compaction, because older etcd removes its deletions.
    if (compactRevision > 0 && compactRevision < this.next && this.#subscribedFrom < this.next) {
      return this.#subscribeAgain({ continuesStream: true, mayOverlap: false });
    }
    if (response.created) return this.#stream.giveUp(this.#request.key, response.cancelReason);
    this.stop();
    const denial = DENIALS.find((error) => cancelReasonOf(error) === response.cancelReason);
    if (denial === undefined) this.#stream.send({ ...response, watchId: this.id });
    else this.#stream.revoked(this, denial);
  }

  onLost(error: WireError): void {
    const { metadata, responses, context } = this.#stream;
    this.#stopWaiting?.();
    if (this.#isEstablished && isTooLarge(error)) return this.#endAtLargeResponse(error);
    const hasNoLeader = error.message === WIRE_ERRORS.noLeader.message;
    // One member without a leader ends nothing. Another member may have one.
    const isAwaited = metadata.needsLeader && hasNoLeader && !this.#isEstablished;
    // When etcd stops in order, it ends the streams of a TLS port without a status.
    const isCutOff = error.code === Code.internal && error !== WIRE_ERRORS.handlerFault;
    if (isAwaited || (error.code !== Code.unavailable && !isCutOff)) {
      this.stop();
      return responses.finish(error);
    }
    // A member that ends a stream for lack of a leader has already given it its grace.
    const resume = (): void => this.#subscribeAgain({ continuesStream: !hasNoLeader });
    const guarded = context.hub.upstream.guarded(resume, (fault) => this.onLost(fault));
    this.#timer = context.hub.clock.startTimer(RESUME_DELAY_MS, guarded);
  }

  /** Sends the events at the positions [from, to) as one response, or as its fragments. */
  #sendEvents({ header, body, index }: Events, from: number, to: number): void {
    const stream = this.#stream;
    let start = index[from - 1]?.end ?? 0;
    for (let at = from; this.#request.fragment && at + 1 < to; at++) {
      if (index[at + 1]!.end - start <= stream.context.fragmentBytes) continue;
      const { end } = index[at]!;
      stream.send({ header, watchId: this.id, fragment: true }, body.subarray(start, end));
      start = end;
    }
    stream.send({ header, watchId: this.id }, body.subarray(start, index[to - 1]!.end));
  }

  /**
   * False if this refusal is final. A member forgets its simple tokens when it restarts, and they
   * expire at each member separately. So the other members are tried. If one is slow or was lost,
   * the call is given up: a direct client of that member would wait for it, or log in again.
   */
  #handleForgottenToken(reason: string): boolean {
    const { acceptedAmong, context } = this.#stream;
    const isInvalid = reason.endsWith(WIRE_ERRORS.invalidAuthToken.message);
    if (acceptedAmong === null || !isInvalid) return false;
    const { pool } = context.hub.upstream.options;
    const isResponsive = ({ ready, isSlow }: Connection): boolean => ready && !isSlow;
    this.#untried ??= pool.size === 1 ? [] : [...pool.connections()].filter(isResponsive);
    const connection = this.#untried.pop();
    if (connection !== undefined) this.#subscribeAgain({ continuesStream: true }, connection);
    else if (acceptedAmong.every(isResponsive)) return false;
    else this.#stream.giveUp(this.#request.key, reason);
    return true;
  }

  /** Gives the call up if the cluster answers without a token, but does not create the watcher. */
  #awaitCreation(): void {
    const stream = this.#stream;
    if (stream.metadata.token === undefined) return;
    const { clock } = stream.context.hub;
    const { key } = this.#request;
    const wait = (then: () => void): void => {
      const timer = clock.startTimer(CREATION_MS, then);
      this.#stopWaiting = () => clock.cancelTimer(timer);
    };
    const giveUp = (): void => stream.giveUp(key, "no member accepts the token; log in again");
    wait(() => {
      const { position } = this;
      this.#stopWaiting = stream.readRevision(key, (header) => {
        wait(giveUp);
        if (header !== null) this.#endIfRestored(header, position);
      });
    });
  }

  /** Ends the watcher if the store is below `position`, where it would skip the new events. */
  #checkForRestore(position: number): void {
    const { key } = this.#request;
    this.#stopCheck?.();
    this.#stopCheck = this.#stream.readRevision(key, (header) => {
      if (header === null) this.#stream.giveUp(key, "the store's revision cannot be read");
      else this.#endIfRestored(header, position);
    });
  }

  /** Names a revision after that response, so that a client that resumes there gets past it. */
  #endAtLargeResponse(error: WireError): void {
    const { context, responses } = this.#stream;
    context.limitLog.reached("the size of a watch response", this.caller);
    this.#stopCheck?.();
    this.#stopCheck = this.#stream.readRevision(this.#request.key, (header) => {
      if (header === null) responses.finish(error);
      else this.#end(header, header.revision + 1, LIMIT_STATUS + error.message);
    });
  }

  #endIfRestored(header: pb.ResponseHeader, position: number): void {
    const { revision } = header;
    if (revision >= position || this.#state === "stopped") return;
    const fall = `the revision fell from ${position} to ${revision}`;
    this.#end(header, revision, `skein: ${fall}, as after a restore; read the keys again`);
  }

  /** It reports a compaction: etcd's Go client shows no other end of one watcher as an error. */
  #end(header: pb.ResponseHeader, compactRevision: number, cancelReason: string): void {
    this.stop();
    this.#stream.send({ header, watchId: this.id, canceled: true, compactRevision, cancelReason });
  }

  #subscribeAgain(
    { continuesStream = false, mayOverlap = true },
    connection: Connection | null = null,
  ): void {
    const { context, metadata } = this.#stream;
    const revision = this.#state === "creating" ? this.#request.startRevision : this.next;
    const overlaps = mayOverlap && this.canReportProgress;
    const caller = { ...metadata, continuesStream, connection };
    this.#subscribedFrom = overlaps ? revision - 1 : revision;
    this.#isEstablished = false;
    this.#subscription = context.hub.subscribe(this.#request, { revision, overlaps }, caller, this);
    this.#awaitCreation();
  }
}

/** The position after as many whole revisions from `first` on as grpc-js accepts, or after one. */
function endOfSmallResponse(index: Events["index"], first: number): number {
  const start = index[first - 1]?.end ?? 0;
  let end = first;
  for (let at = first; at < index.length; at++) {
    if (end > first && index[at]!.end - start > GRPC_JS_EVENT_BYTES_MAX) break;
    if (index[at + 1]?.revision !== index[at]!.revision) end = at + 1;
  }
  return end;
}
