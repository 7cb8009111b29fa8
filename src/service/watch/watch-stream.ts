import { AssertionError } from "../../base/assert.ts";
import { copyOf } from "../../base/span.ts";
import { IdMap } from "../../base/id-map.ts";
import type { Sliced } from "../../base/sliced.ts";
import type { Delivery, Watcher, WatchOwner, WatchSpec } from "../../state/mvcc/watch/watcher.ts";
import type { StepOutcome, Task } from "../../platform/sched/scheduler.ts";
import {
  decodeWatchRequest,
  type WatchCreateRequest,
  type WatchRequest,
} from "../../proto/gen/etcdserverpb.ts";
import type { WireError } from "../../rpc/errors.ts";
import { sendError } from "../../rpc/parts.ts";
import { Code, type CallId, ownerOf } from "../../rpc/rpc.ts";
import { revisionBeforeReplay } from "../../rpc/watch-headers.ts";
import { cancelReasonOf, revocationOf, statusForRefusal } from "../../rpc/watch-refusal.ts";
import { ALWAYS_COPIED_BYTES, WatchBacklog } from "./backlog.ts";
import { DelayedRequests } from "./delayed-requests.ts";
import { LargeDelivery } from "./large-delivery.ts";
import type { BatchOwner } from "./response-batch.ts";
import { type MissedEvents, missedEvents, readMissed } from "./missed-events.ts";
import { type CheckedStream, StreamPermissions } from "./permissions.ts";
import { readSpec } from "./range.ts";
import { type ControlAnswer, NO_WATCH_ID, type WatchId } from "./responses.ts";
import type { SuspendedStream, WatchStreamContext } from "./stream-context.ts";
import {
  type LastResponse,
  StreamWatcher,
  watcherBytes,
  type WatcherOptions,
} from "./stream-watcher.ts";

/** etcd's reason when the history that a watcher needs was compacted. */
const REASON_COMPACTED = "etcdserver: mvcc: required revision has been compacted";
const REASON_EMPTY_RANGE = "mvcc: watcher range is empty";
const REASON_DUPLICATE_ID = "mvcc: duplicate watch ID provided on the WatchStream";
/** A limit of ours: etcd has none. */
const REASON_TOO_MANY = "skein: too many watchers";
const TOO_MANY_ANSWERS = "skein: too many answers about watchers wait to be read";

/**
 * Live watchers are parked when so many responses wait, plus one for each watcher. etcd keeps 128
 * and one for each watcher, and its gRPC library holds a few more.
 */
const BACKLOG_RESPONSES_MAX = 256;

/** One Watch call: its watchers and its unsent responses. */
export class WatchStream implements WatchOwner, BatchOwner, CheckedStream {
  liveWatchers = 0;
  /** Called once, when the reader has caught up. */
  onCapacity: (() => void) | null = null;
  readonly callId: CallId;
  readonly permissions: StreamPermissions;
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
  /** It waits until all fragments of `#large` are sent: nothing comes between them, as in etcd. */
  readonly backlog: WatchBacklog;
  /** Ends the call in a later step, after a response was refused. Nothing is sent meanwhile. */
  #refusal: Task | null = null;
  /** True until the connection has taken the backlog. Other output goes behind it. */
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
    this.permissions = new StreamPermissions(context.sweep, this);
    this.backlog = new WatchBacklog(context, callId, (watcher, revision) =>
      this.setLastResponse(watcher, "event", revision),
    );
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
    if (this.permissions.hasSuspended) return false;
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
    const denial = this.permissions.checkCreation(request.value);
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
    const own = watcher as StreamWatcher;
    // The hub parks it, so it later catches up from history.
    if (!this.permissions.confirm(own)) return false;
    const isDirect = own.state === "live" && this.#hasCapacity && !this.#isTooLargeToCopy(delivery);
    if (!isDirect && this.#tryKeep(own, delivery)) return true;
    if (!isDirect && this.#hasCapacity) this.#endBatch(own);
    if (!this.#hasCapacity) {
      const missed = missedEvents(delivery, this.#watchers.size === 1);
      // Missed events are sent directly, so they would overtake a batch.
      this.#parked.set(own, this.backlog.hasBatch(own) ? null : missed);
      return false;
    }
    this.#sendEvents(own, delivery);
    return true;
  }

  caughtUp(watcher: Watcher): void {
    this.#endBatch(watcher as StreamWatcher, watcher.from - 1);
  }

  noCapacity(): void {
    this.#fillUp();
  }

  compacted(watcher: Watcher, compactRevision: number): void {
    const own = watcher as StreamWatcher;
    if (this.#isClosed || own.isCompacted) return;
    this.#endBatch(own);
    this.#context.notices.add(own, () => {
      if (this.#isClosed || this.#watchers.get(own.id) !== own) return;
      own.isCompacted = true;
      this.#control(0, own, { canceled: true, compactRevision });
    });
  }

  abort(watcher: Watcher, reason: string): void {
    this.#endBatch(watcher as StreamWatcher);
    if (!this.#isClosed) this.#cancel((watcher as StreamWatcher).id, reason);
  }

  restore(watcher: StreamWatcher): void {
    if (watcher.state !== "parked") return;
    this.#parked.set(watcher, null);
    this.#resumeParked();
  }

  *revoke(watchers: readonly StreamWatcher[], denial: WireError): Sliced<void> {
    const { status, sendsCancellations } = revocationOf(this.#context.sink, this.callId, denial);
    if (sendsCancellations || watchers.length < this.#watchers.size) {
      for (const watcher of watchers) {
        if (this.#isClosed) return;
        if (this.#watchers.get(watcher.id) !== watcher) continue;
        this.#cancel(watcher.id, cancelReasonOf(denial));
        if (this.#watchers.size > 0) yield;
      }
      if (this.#watchers.size > 0) return;
    }
    this.fail(status.code, status.message);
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
    const unsent = [...fragments, ...this.backlog.takeAll()];
    const watchers = Array.from(this.#watchers.values(), (watcher) => {
      const { id, spec, startRevision, fragment, progressNotify, isCompacted } = watcher;
      // The hub does not advance `from` while a watcher is in a group.
      const scanned = watcher.state === "live" ? hub.positionOf(watcher) : 0;
      const from = Math.max(watcher.from, watcher.deliveredRevision + 1, scanned + 1);
      const last = this.lastResponseOf(watcher);
      return { id, spec, startRevision, fragment, progressNotify, isCompacted, from, last };
    });
    return { watchers, nextId: this.#nextId, login: this.permissions.login, unsent, isBlocked };
  }

  /** Continues a suspended stream. Its watchers catch up from history, or learn of a compaction. */
  resume({ watchers, nextId, login, unsent, isBlocked }: SuspendedStream): void {
    const { hub, memory } = this.#context;
    this.#nextId = nextId;
    this.permissions.login = login;
    for (const suspended of watchers) {
      memory.takeFor(this.callId, watcherBytes(suspended.spec));
      const watcher = this.#addWatcher(suspended.spec, suspended);
      watcher.isCompacted = suspended.isCompacted;
      this.setLastResponse(watcher, suspended.last.kind, suspended.last.revision);
      hub.add(watcher, suspended.from);
    }
    for (const response of unsent) this.backlog.push([response]);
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
    this.backlog.clear();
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
    this.permissions.created(watcher);
    if (startRevision === 0) this.setLastResponse(watcher, "created", revision);
    else this.setLastResponse(watcher, "event", startRevision - 1);
    const shown = this.backlog.isForGrpcJs
      ? revisionBeforeReplay(startRevision, revision)
      : revision;
    this.#control(shown, watcher, { created: true });
    hub.add(watcher, startRevision === 0 ? revision + 1 : startRevision);
  }

  #addWatcher(spec: WatchSpec, options: WatcherOptions): StreamWatcher {
    const watcher = new StreamWatcher(this, spec, options);
    this.#watchers.set(watcher.id, watcher);
    this.#wantsProgress ||= watcher.progressNotify;
    if (watcher.startRevision > this.#context.store.currentRevision) this.#future.add(watcher);
    return watcher;
  }

  #sendBacklog(): void {
    this.#isSendingBacklog = true;
    // Events that were gathered before have to be sent first.
    this.#context.batch.flush();
    if (!this.backlog.send()) return;
    this.#isSendingBacklog = false;
    this.#ensureCapacity();
  }

  /** Call after responses may have been added to the backlog. */
  #startBacklog(): void {
    if (this.backlog.size === 0) return;
    this.#isSendingBacklog = true;
    if (!this.#hasCapacity) return;
    this.#fillUp();
    this.#sendBacklog();
  }

  #endBatch(watcher: StreamWatcher, headerRevision?: number): void {
    this.backlog.endBatch(watcher, headerRevision);
    this.#startBacklog();
  }

  /** Copies events into the backlog. Returns false if there is no room for them. */
  #tryKeep(watcher: StreamWatcher, delivery: Delivery): boolean {
    const { held } = delivery;
    if (held === null) return false;
    const backlog = this.backlog;
    const isKept =
      watcher.state === "live"
        ? backlog.size < BACKLOG_RESPONSES_MAX + this.#watchers.size &&
          backlog.tryAddLive(watcher, held)
        : backlog.tryAddHistory(watcher, held, this.#hasCapacity);
    if (isKept) this.#recordDelivery(watcher, delivery);
    this.#startBacklog();
    return isKept;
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
    this.backlog.dropBatch(watcher);
    this.#parked.delete(watcher);
    this.#future.delete(watcher);
    this.permissions.forget(watcher);
    memory.releaseFor(this.callId, watcherBytes(watcher.spec));
    this.#context.notices.forget(watcher);
    hub.remove(watcher);
    if (this.#large?.watcher === watcher) this.#large.cut();
    this.#control(store.currentRevision, watcher, { canceled: true, cancelReason });
  }

  #recordDelivery(watcher: StreamWatcher, delivery: Delivery): void {
    watcher.isQuiet = false;
    watcher.deliveredRevision = delivery.last;
    this.#context.onEvents(delivery.events);
  }

  /** Sends new events, or history for which there is no memory to make etcd's batches. */
  #sendEvents(watcher: StreamWatcher, delivery: Delivery): void {
    const { body, held, view, lastEventMain } = delivery;
    this.#recordDelivery(watcher, delivery);
    this.setLastResponse(watcher, "event", lastEventMain);
    if (body === null || (view !== null && this.#isTooLargeToCopy(delivery))) {
      return this.#deliverLarge(watcher, delivery, lastEventMain);
    }
    const isBatch = watcher.state !== "live" && !this.backlog.isForGrpcJs;
    if (held === null || held.revisions.length === 1 || isBatch) {
      return this.#sendResponse(watcher, lastEventMain, body);
    }
    let start = 0;
    for (const { revision, end } of held.revisions) {
      this.#sendResponse(watcher, revision, body.subarray(start, end));
      start = end;
    }
  }

  #sendResponse(watcher: StreamWatcher, revision: number, body: Uint8Array): void {
    const { batch, responses, fragmentBytes } = this.#context;
    if (!watcher.fragment || body.length < fragmentBytes / 2) {
      return batch.events(this, revision, watcher, body);
    }
    for (const bytes of responses.fragments(revision, watcher, body, fragmentBytes)) {
      this.#send(bytes, bytes.length);
    }
  }

  /** Copies for many slow readers would fill the memory, and some would lose their streams. */
  #isTooLargeToCopy({ eventBytes }: Delivery): boolean {
    return (
      eventBytes > ALWAYS_COPIED_BYTES && this.#context.sink.isUnderMemoryPressure(this.callId)
    );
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
      onEnd: () => {
        this.#large = null;
        this.#sendBacklog();
      },
      onLost: () => this.fail(Code.unavailable, "skein: history was compacted, watch again"),
    });
    this.#large.start();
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

  #control(revision: number, id: WatchId, answer: ControlAnswer): void {
    if (this.#refusal !== null) return;
    const { responses } = this.#context;
    responses.control(revision, id, answer);
    const { bytes, length } = responses.out;
    if (this.#large === null && !this.#isSendingBacklog) this.#send(bytes, length);
    // The client can send a megabyte of requests before backpressure reaches it.
    else if (!this.backlog.tryPush(bytes.slice(0, length))) {
      this.#refuse({ code: Code.resourceExhausted, message: TOO_MANY_ANSWERS });
    }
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
    const { onCapacity } = this;
    this.onCapacity = null;
    onCapacity?.();
    if (!this.#hasCapacity) return;
    this.#context.sink.holdInput(this.callId, false);
    this.#resumeParked();
  }

  #resumeParked(): void {
    if (this.#parked.size === 0 || this.#isResuming) return;
    this.#isResuming = true;
    this.#context.hub.resumeAll(this.#resuming());
  }

  /**
   * Yields parked watchers while the stream has capacity. The rest would be refused again. A
   * watcher that is still behind after its missed events waits until the others have got theirs,
   * so that they share one scan of the later revisions. Null stands for such a watcher.
   */
  *#resuming(): Iterator<Watcher | null> {
    for (const [watcher, missed] of this.#parked) {
      if (!this.#hasCapacity) break;
      const isPermitted = this.permissions.confirm(watcher);
      this.#parked.delete(watcher);
      if (!isPermitted) {
        yield null;
        continue;
      }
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
    this.#sendEvents(watcher, { ...missed, first: missed.eventMain, body, held: null, view });
    view.close();
  }
}
