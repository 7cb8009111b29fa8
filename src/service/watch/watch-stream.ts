import type { ReplyBuffers } from "../reply-buffers.ts";
import { AssertionError } from "../../base/assert.ts";
import { copyOf } from "../../base/span.ts";
import { IdMap } from "../../base/id-map.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";
import type { WatcherHub } from "../../state/mvcc/watch/hub.ts";
import type { Delivery, Watcher, WatchOwner, WatchSpec } from "../../state/mvcc/watch/watcher.ts";
import type { Clock } from "../../platform/clock.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import type { Scheduler, StepOutcome, Task } from "../../platform/sched/scheduler.ts";
import {
  decodeWatchRequest,
  type WatchCreateRequest,
  type WatchRequest,
} from "../../proto/gen/etcdserverpb.ts";
import type { CallTable } from "../../rpc/call-table.ts";
import type { WireError } from "../../rpc/errors.ts";
import { sendError } from "../../rpc/parts.ts";
import { Code, type ReplySink, type CallId, ownerOf } from "../../rpc/rpc.ts";
import { cancelReasonOf, revokeWatchCall, statusForRefusal } from "../../rpc/watch-refusal.ts";
import type { CompactionNotices } from "./compaction-notices.ts";
import { DelayedRequests } from "./delayed-requests.ts";
import { LargeDelivery } from "./large-delivery.ts";
import type { ResponseBatch, BatchOwner } from "./response-batch.ts";
import { type MissedEvents, missedEvents, readMissed } from "./missed-events.ts";
import { rangeOf, readSpec, watchedKey } from "./range.ts";
import { type ControlAnswer, NO_WATCH_ID, type WatchId, type WatchResponses } from "./responses.ts";
import { type LastResponse, StreamWatcher, type WatcherOptions } from "./stream-watcher.ts";
import type { Login, ReadAccess } from "../auth/access-control.ts";

/** etcd's reason when the history that a watcher needs was compacted. */
const REASON_COMPACTED = "etcdserver: mvcc: required revision has been compacted";
const REASON_EMPTY_RANGE = "mvcc: watcher range is empty";
const REASON_DUPLICATE_ID = "mvcc: duplicate watch ID provided on the WatchStream";
/** A limit of ours: etcd has none. */
const REASON_TOO_MANY = "skein: too many watchers";
const TOO_MANY_ANSWERS = "skein: too many answers about watchers wait to be read";

/** Memory of a watcher without its keys, measured. A queued answer is charged the same overhead. */
const WATCHER_BYTES = 700;
/** Events up to this size are copied even while memory is short: a batch has as many bytes. */
const ALWAYS_COPIED_BYTES = 8 * 1024;

/** A watcher between two services. */
interface SuspendedWatcher extends WatcherOptions {
  readonly spec: WatchSpec;
  /** The first revision whose events are neither sent nor in `SuspendedStream.unsent`. */
  readonly from: number;
  readonly isCompacted: boolean;
  readonly last: LastResponse;
}

/** What a stream takes along to the next service. */
export interface SuspendedStream {
  readonly watchers: readonly SuspendedWatcher[];
  readonly nextId: bigint;
  readonly login: Login | null;
  /** Encoded responses that precede all new ones: remaining fragments, then queued answers. */
  readonly unsent: Uint8Array[];
  /** True if nothing may be sent before the next `writable`. */
  readonly isBlocked: boolean;
}

/** What streams share. */
export interface WatchStreamContext {
  readonly clock: Clock;
  readonly store: KvStore;
  readonly buffers: ReplyBuffers;
  readonly hub: WatcherHub;
  readonly sink: ReplySink;
  readonly access: ReadAccess;
  readonly calls: Pick<CallTable, "admitWatch" | "watchAnswered">;
  readonly responses: WatchResponses;
  readonly batch: ResponseBatch;
  readonly notices: CompactionNotices;
  readonly scheduler: Scheduler;
  /** A response of this size is split, if the client asked for fragments. */
  readonly fragmentBytes: number;
  readonly memory: MemoryAccount;
  readonly onEvents: (count: number) => void;
  /** The stream has ended its call. */
  readonly onEnd: (callId: CallId) => void;
}

/** One Watch call: its watchers and its unsent responses. */
export class WatchStream implements WatchOwner, BatchOwner {
  liveWatchers = 0;
  /** The user at the first creation of a watcher while authentication was enabled, or null. */
  login: Login | null = null;
  /** Called once, when the reader has caught up. */
  onCapacity: (() => void) | null = null;
  readonly callId: CallId;
  readonly #context: WatchStreamContext;
  readonly #watchers = new IdMap<StreamWatcher>();
  /** Watchers whose events were refused because the stream was full, oldest first. */
  readonly #parked = new Map<StreamWatcher, MissedEvents | null>();
  /** True while the hub resumes the parked watchers. */
  #isResuming = false;
  /** Watchers whose start revision did not exist yet. */
  readonly #future = new Set<StreamWatcher>();
  #nextId = 0n;
  #hasCapacity = true;
  #large: LargeDelivery | null = null;
  /** Answers that wait until all fragments are sent: nothing comes between them (as in etcd). */
  #answers: Uint8Array[] = [];
  /** Ends the call in a later step, after a response was refused. Nothing is sent meanwhile. */
  #refusal: Task | null = null;
  /** True after `resume`, until `#answers` is sent. Other output waits meanwhile. */
  #isSendingBacklog = false;
  /** Null until a rate limit has delayed a creation. */
  #delayed: DelayedRequests | null = null;
  #isClosed = false;
  #wantsProgress = false;
  /** The number of progress notifications for the whole stream, and the revision of the last. */
  #reports = 0;
  #reportedRevision = 0;

  constructor(context: WatchStreamContext, callId: CallId) {
    this.#context = context;
    this.callId = callId;
  }

  /** True when one of its watchers asked for progress reports. */
  get wantsProgress(): boolean {
    return this.#wantsProgress;
  }

  /** Its watchers, or none if all of them receive new changes as they happen. */
  watchersUnlessAllLive(): Iterable<StreamWatcher> {
    return this.liveWatchers === this.#watchers.size ? [] : this.#watchers.values();
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** False while the reader has to catch up. */
  get hasCapacity(): boolean {
    return this.#hasCapacity;
  }

  get watchers(): Iterable<StreamWatcher> {
    return this.#watchers.values();
  }

  /**
   * True when it has watchers, and all of them have had every event up to `revision` and are past
   * their start revision.
   */
  isCaughtUp(revision: number): boolean {
    const { size } = this.#watchers;
    if (size === 0 || this.liveWatchers !== size || this.#delayed?.isEmpty === false) return false;
    for (const watcher of this.#future) {
      if (watcher.startRevision > revision) return false;
      this.#future.delete(watcher);
    }
    return true;
  }

  /**
   * Handles one request of the client. Returns "progress" when it asks for a progress report.
   * @throws ProtoError.
   */
  message(bytes: Uint8Array, start: number, end: number): "progress" | null {
    const { requestUnion: request } = decodeWatchRequest(bytes, start, end);
    if (request?.case === "progressRequest") return "progress";
    if (this.#delayed?.isEmpty !== false && this.#handle(request)) return null;
    // The service starts the timer of progress reports only after a message.
    if (request?.case === "createRequest") this.#wantsProgress ||= request.value.progressNotify;
    this.#delayed ??= new DelayedRequests(this.#context, this.callId, (each) => this.#retry(each));
    if (!this.#delayed.add(copyOf(bytes, start, end)))
      this.#refuse({ code: Code.resourceExhausted, message: REASON_TOO_MANY });
    return null;
  }

  /** Returns false, and does nothing, if the request must wait for a rate limit. */
  #handle(request: WatchRequest["requestUnion"]): boolean {
    if (request?.case === "cancelRequest") this.#cancel(request.value.watchId);
    if (request?.case !== "createRequest" || this.#refusal !== null) return true;
    const excess = this.#context.calls.admitWatch(this.callId);
    const denial = this.#authorize(request.value);
    if (excess !== null && denial === null) return false;
    this.#create(request.value, denial);
    // A caller without the permission may neither hold memory by waiting nor exceed the limit.
    if (excess !== null) this.#refuse(excess);
    return true;
  }

  /** A timer calls it, so no dispatcher turns a fault into the end of this call. */
  #retry(bytes: Uint8Array): boolean {
    try {
      return this.#handle(decodeWatchRequest(bytes, 0, bytes.length).requestUnion);
    } catch (error) {
      if (error instanceof AssertionError || !(error instanceof Error)) throw error;
      this.fail(Code.internal, `skein: cannot create a watcher: ${error.message}`);
      return true;
    }
  }

  /**
   * Reports that all events up to `revision` were sent: to one watcher, or, with null, to all of
   * them.
   */
  sendProgress(revision: number, watcher: StreamWatcher | null): void {
    if (watcher === null) {
      this.#context.access.waive(this.callId);
      this.#reports += 1;
      this.#reportedRevision = revision;
    } else this.setLastResponse(watcher, "progress", revision);
    this.#control(revision, watcher ?? NO_WATCH_ID, {});
  }

  /** The last response that the client has been sent for `watcher`, alone or with all others. */
  lastResponseOf({ lastKind, lastRevision, earlierReports }: StreamWatcher): LastResponse {
    if (earlierReports === this.#reports) return { kind: lastKind, revision: lastRevision };
    return { kind: "progress", revision: this.#reportedRevision };
  }

  /** Records a response for `watcher`, or one after which its client would resume alike. */
  setLastResponse(watcher: StreamWatcher, kind: LastResponse["kind"], revision: number): void {
    watcher.lastKind = kind;
    watcher.lastRevision = revision;
    watcher.earlierReports = this.#reports;
  }

  deliver(watcher: Watcher, delivery: Delivery): boolean {
    if (this.#isClosed) return true;
    if (!this.#hasCapacity) {
      this.#parked.set(watcher as StreamWatcher, missedEvents(delivery, this.#watchers.size === 1));
      return false;
    }
    this.#sendEvents(watcher as StreamWatcher, delivery);
    return true;
  }

  noCapacity(): void {
    this.#fillUp();
  }

  compacted(watcher: Watcher, compactRevision: number): void {
    const own = watcher as StreamWatcher;
    if (this.#isClosed || own.isCompacted) return;
    this.#context.notices.add(own, () => {
      if (this.#isClosed || this.#watchers.get(own.id) !== own) return;
      own.isCompacted = true;
      this.#control(0, own, { canceled: true, compactRevision });
    });
  }

  abort(watcher: Watcher, reason: string): void {
    if (!this.#isClosed) this.#cancel((watcher as StreamWatcher).id, reason);
  }

  /** Cancels the watchers whose ranges the stream's user may no longer read. */
  cancelDenied(): void {
    const { access, sink } = this.#context;
    const user = this.login?.name ?? null;
    const denied: StreamWatcher[] = [];
    let denial: WireError | null = null;
    for (const watcher of this.#watchers.values()) {
      const error = access.recheck(this.callId, user, {
        case: "read",
        value: rangeOf(watcher.spec),
      });
      if (error !== null) denied.push(watcher);
      denial ??= error;
    }
    // A stream from before authentication was enabled has a user once its credential has passed.
    if (denied.length < this.#watchers.size) this.login ??= access.loginOf(this.callId);
    if (denial === null) return;
    const reason = cancelReasonOf(denial);
    const cancelAll = (): void => denied.forEach(({ id }) => this.#cancel(id, reason));
    if (denied.length < this.#watchers.size) return cancelAll();
    const { code, message } = revokeWatchCall(sink, this.callId, denial, cancelAll);
    this.fail(code, message);
  }

  /** The client has caught up, so sending can continue. */
  writable(): void {
    if (this.#isClosed || this.#refusal !== null) return;
    if (this.#large !== null) this.#large.writable();
    else if (this.#isSendingBacklog) this.#sendBacklog();
    else this.#ensureCapacity();
  }

  /**
   * Captures the stream for the next service; `close` must follow. Remaining fragments are encoded
   * now, because the next store may have compacted them. Returns null if they cannot be kept.
   */
  suspend(reserve: (bytes: number) => boolean): SuspendedStream | null {
    const { hub, batch } = this.#context;
    batch.flush();
    const isBlocked = this.#large?.awaitsWritable ?? !this.#hasCapacity;
    const fragments = this.#large === null ? [] : this.#large.drain(reserve);
    if (fragments === null || this.#refusal !== null) return null;
    if (this.#delayed?.isEmpty === false) return null;
    const watchers = Array.from(this.#watchers.values(), (watcher) => {
      const { id, spec, startRevision, fragment, progressNotify, isCompacted } = watcher;
      // The hub does not advance `from` while a watcher is in a group.
      const scanned = watcher.state === "live" ? hub.positionOf(watcher) : 0;
      const from = Math.max(watcher.from, watcher.deliveredRevision + 1, scanned + 1);
      const last = this.lastResponseOf(watcher);
      return { id, spec, startRevision, fragment, progressNotify, isCompacted, from, last };
    });
    const unsent = [...fragments, ...this.#answers];
    return { watchers, nextId: this.#nextId, login: this.login, unsent, isBlocked };
  }

  /** Continues a suspended stream. Its watchers catch up from history, or learn of a compaction. */
  resume({ watchers, nextId, login, unsent, isBlocked }: SuspendedStream): void {
    const { hub, memory } = this.#context;
    this.#nextId = nextId;
    this.login = login;
    for (const suspended of watchers) {
      memory.takeFor(this.callId, watcherBytes(suspended.spec));
      const watcher = this.#addWatcher(suspended.spec, suspended);
      watcher.isCompacted = suspended.isCompacted;
      this.setLastResponse(watcher, suspended.last.kind, suspended.last.revision);
      hub.add(watcher, suspended.from);
    }
    for (const { length } of unsent) memory.takeFor(this.callId, WATCHER_BYTES + length);
    this.#answers = unsent;
    this.#isSendingBacklog = true;
    this.#fillUp();
    if (!isBlocked) this.#sendBacklog();
  }

  /** The call is over: nothing more is sent. Idempotent. */
  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#large?.stop();
    this.#large = null;
    if (this.#refusal !== null) this.#context.scheduler.drop(this.#refusal);
    this.#takeAnswers();
    this.#delayed?.clear();
    this.#parked.clear();
    this.#future.clear();
    const { hub } = this.#context;
    hub.removeAll(this.#forgetting());
  }

  /** Ends the call. */
  fail(code: Code, message: string): void {
    if (this.#isClosed) return;
    this.#context.sink.finish(this.callId, code, message);
    this.#context.onEnd(this.callId);
  }

  *#forgetting(): Iterator<Watcher> {
    for (const watcher of this.#watchers.values()) {
      this.#context.memory.releaseFor(this.callId, watcherBytes(watcher.spec));
      this.#context.notices.forget(watcher);
      yield watcher;
    }
    this.#watchers.clear();
  }

  #create(request: WatchCreateRequest, denial: string | null): void {
    const { store, hub, memory, calls } = this.#context;
    const revision = store.currentRevision;
    const spec = readSpec(request);
    let reason = "";
    if (request.startRevision < 0) reason = REASON_COMPACTED;
    else if (denial !== null) reason = denial;
    else if (spec === null) reason = REASON_EMPTY_RANGE;
    else if (this.#watchers.has(request.watchId) && request.watchId !== 0n) {
      reason = REASON_DUPLICATE_ID;
    } else if (!memory.tryTakeFor(this.callId, watcherBytes(spec))) reason = REASON_TOO_MANY;
    calls.watchAnswered(this.callId, request, reason, revision);
    const status = statusForRefusal(this.#context.sink, this.callId, reason);
    if (status !== null) return this.#refuse(status);
    if (reason !== "" || spec === null) {
      const refusal = { created: true, canceled: true, cancelReason: reason };
      this.#context.access.waive(this.callId);
      this.#control(revision, NO_WATCH_ID, refusal);
      return;
    }
    const { startRevision, fragment, progressNotify } = request;
    const id = request.watchId === 0n ? this.#autoId() : request.watchId;
    const options = { id, startRevision, fragment, progressNotify };
    const watcher = this.#addWatcher(spec, options);
    this.login ??= this.#context.access.loginOf(this.callId);
    if (startRevision === 0) this.setLastResponse(watcher, "created", revision);
    else this.setLastResponse(watcher, "event", startRevision - 1);
    this.#control(revision, watcher, { created: true });
    hub.add(watcher, startRevision === 0 ? revision + 1 : startRevision);
  }

  /** Returns the cancel reason if the caller may not read the range. */
  #authorize(request: WatchCreateRequest): string | null {
    const value = { key: watchedKey(request), rangeEnd: request.rangeEnd };
    const error = this.#context.access.check(this.callId, { case: "read", value });
    return error && cancelReasonOf(error);
  }

  #addWatcher(spec: WatchSpec, options: WatcherOptions): StreamWatcher {
    const watcher = new StreamWatcher(this, spec, options);
    this.#watchers.set(watcher.id, watcher);
    this.#wantsProgress ||= watcher.progressNotify;
    if (watcher.startRevision > this.#context.store.currentRevision) this.#future.add(watcher);
    return watcher;
  }

  #sendBacklog(): void {
    const { memory, sink } = this.#context;
    while (this.#answers.length > 0) {
      const bytes = this.#answers.shift()!;
      memory.releaseFor(this.callId, WATCHER_BYTES + bytes.length);
      if (!sink.send(this.callId, bytes, 0, bytes.length)) return;
    }
    this.#isSendingBacklog = false;
    this.#ensureCapacity();
  }

  #autoId(): bigint {
    while (this.#watchers.has(this.#nextId)) this.#nextId += 1n;
    const id = this.#nextId;
    this.#nextId += 1n;
    return id;
  }

  #cancel(id: bigint, cancelReason = ""): void {
    const { store, hub, memory } = this.#context;
    const watcher = this.#watchers.get(id);
    if (watcher === undefined) return;
    this.#watchers.delete(id);
    this.#parked.delete(watcher);
    this.#future.delete(watcher);
    memory.releaseFor(this.callId, watcherBytes(watcher.spec));
    this.#context.notices.forget(watcher);
    hub.remove(watcher);
    if (this.#large?.watcher === watcher) this.#large.cut();
    this.#control(store.currentRevision, watcher, { canceled: true, cancelReason });
  }

  #sendEvents(watcher: StreamWatcher, delivery: Delivery): void {
    const { batch, onEvents } = this.#context;
    watcher.isQuiet = false;
    watcher.deliveredRevision = delivery.last;
    this.setLastResponse(watcher, "event", delivery.lastEventMain);
    onEvents(delivery.events);
    // Clients such as Node's `etcd3` resume after the header's revision. etcd names the store's
    // revision there, but our responses are shorter, so the header must not pass unsent events.
    const revision = delivery.last;
    if (delivery.body === null || this.#isTooLargeToCopy(delivery))
      this.#deliverLarge(watcher, delivery, revision);
    else if (watcher.fragment && delivery.view === null) {
      const { responses, fragmentBytes } = this.#context;
      for (const bytes of responses.fragments(revision, watcher, delivery.body, fragmentBytes)) {
        this.#send(bytes, bytes.length);
      }
    } else batch.events(this, revision, watcher, delivery.body);
  }

  /** Copies for many slow readers would fill the memory, and some would lose their streams. */
  #isTooLargeToCopy({ view, eventBytes }: Delivery): boolean {
    if (view === null || eventBytes <= ALWAYS_COPIED_BYTES) return false;
    return this.#context.sink.isUnderMemoryPressure(this.callId);
  }

  #deliverLarge(watcher: StreamWatcher, delivery: Delivery, revision: number): void {
    const { clock, store, sink, responses, batch, scheduler, fragmentBytes } = this.#context;
    batch.flush();
    this.#fillUp();
    responses.head(revision, watcher, false);
    const error = watcher.fragment ? null : sendError(responses.out.length + delivery.eventBytes);
    if (error !== null) return this.#refuse(error);
    this.#large = new LargeDelivery({
      clock,
      store,
      watcher,
      delivery,
      buffers: this.#context.buffers,
      fragmentBytes: watcher.fragment ? fragmentBytes : null,
      head: (isFragment) => {
        responses.head(revision, watcher, isFragment);
        return responses.out.bytes.slice(0, responses.out.length);
      },
      send: (totalBytes, source) => sink.sendFrom(this.callId, totalBytes, source),
      run: (task) => scheduler.add(task, "background", ownerOf(sink.caller(this.callId))),
      drop: (task) => scheduler.drop(task),
      onEnd: () => this.#largeEnded(),
      onLost: () => this.fail(Code.unavailable, "skein: history was compacted, watch again"),
    });
    this.#large.start();
  }

  #largeEnded(): void {
    this.#large = null;
    const answers = this.#takeAnswers();
    this.#ensureCapacity();
    for (const bytes of answers) this.#send(bytes, bytes.length);
  }

  /**
   * Queues a response within the memory limit. The client can send a megabyte of requests before
   * backpressure reaches it.
   */
  #keepAnswer(answer: Uint8Array): void {
    const fits = this.#context.memory.tryTakeFor(this.callId, WATCHER_BYTES + answer.length);
    if (fits) this.#answers.push(answer);
    else this.#refuse({ code: Code.resourceExhausted, message: TOO_MANY_ANSWERS });
  }

  #refuse({ code, message }: WireError): void {
    if (this.#refusal !== null) return;
    const step = (): StepOutcome => {
      this.fail(code, message);
      return "done";
    };
    this.#refusal = { step };
    this.#context.scheduler.add(this.#refusal);
  }

  #takeAnswers(): readonly Uint8Array[] {
    const answers = this.#answers;
    this.#answers = [];
    for (const { length } of answers)
      this.#context.memory.releaseFor(this.callId, WATCHER_BYTES + length);
    return answers;
  }

  #control(revision: number, id: WatchId, answer: ControlAnswer): void {
    if (this.#refusal !== null) return;
    const { responses } = this.#context;
    responses.control(revision, id, answer);
    const { bytes, length } = responses.out;
    if (this.#large === null && !this.#isSendingBacklog) this.#send(bytes, length);
    else this.#keepAnswer(bytes.slice(0, length));
  }

  #send(bytes: Uint8Array, length: number): void {
    // Events that were gathered before have to be sent first.
    this.#context.batch.flush();
    if (!this.#context.sink.send(this.callId, bytes, 0, length)) this.#fillUp();
  }

  #fillUp(): void {
    if (!this.#hasCapacity) return;
    this.#hasCapacity = false;
    // A client that does not read its answers may not send more requests.
    this.#context.sink.holdInput(this.callId, true);
  }

  #ensureCapacity(): void {
    if (this.#hasCapacity) return;
    this.#hasCapacity = true;
    const { sink, hub } = this.#context;
    const { onCapacity } = this;
    this.onCapacity = null;
    onCapacity?.();
    if (!this.#hasCapacity) return;
    sink.holdInput(this.callId, false);
    if (this.#parked.size === 0 || this.#isResuming) return;
    this.#isResuming = true;
    hub.resumeAll(this.#resuming());
  }

  /**
   * Yields parked watchers while the stream has capacity. The rest would be refused again. A
   * watcher that is still behind after its missed events waits until the others have got theirs,
   * so that they share one scan of the later revisions. Null stands for such a watcher.
   */
  *#resuming(): Iterator<Watcher | null> {
    for (const [watcher, missed] of this.#parked) {
      if (!this.#hasCapacity) break;
      this.#parked.delete(watcher);
      if (missed !== null) this.#sendMissed(watcher, missed);
      const isBehind = missed !== null && missed.last < this.#context.store.currentRevision;
      const waits = isBehind && this.#parked.size > 0;
      if (waits) this.#parked.set(watcher, null);
      yield waits ? null : watcher;
    }
    this.#isResuming = false;
  }

  #sendMissed(watcher: StreamWatcher, missed: MissedEvents): void {
    const { clock, store, hub } = this.#context;
    const view = store.openView(missed.prevFrom, clock.monotonicMs());
    // The events are compacted: the hub will notice that, and report it.
    if (typeof view === "string") return;
    const body = readMissed(store, watcher.spec, missed);
    hub.advanceParked(watcher, missed.last);
    this.#sendEvents(watcher, { ...missed, first: missed.eventMain, body, view });
    view.close();
  }
}

function watcherBytes({ key, end }: WatchSpec): number {
  return WATCHER_BYTES + key.length + (end?.length ?? 0);
}
