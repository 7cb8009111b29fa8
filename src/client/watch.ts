import { encodeWatchRequestToBytes, type WatchResponse } from "../proto/gen/etcdserverpb.ts";
import type { Event } from "../proto/gen/mvccpb.ts";
import { CODE_NAMES } from "../wire/grpc/status.ts";
import { checkLimits, integer, oneOf, positive } from "./arguments.ts";
import { EtcdError, GrpcCode, withContext } from "./errors.ts";
import type { KeySpace } from "./key-space.ts";
import { KeyValue, optionalKeyValue } from "./key-value.ts";
import { selectKeys } from "./keys.ts";
import { headerOf } from "./ops.ts";
import type { ClientPlatform, TimerHandle } from "./platform.ts";
import { backoffMs } from "./transport/channel.ts";
import { type Method, METHODS, nameOf } from "./transport/method.ts";
import { MoveCheck } from "./transport/move-check.ts";
import { pause } from "./transport/pause.ts";
import { preferringVoters } from "./transport/read-replicas.ts";
import type { Rpc } from "./transport/rpc.ts";
import type { StartingWatches } from "./transport/starting-watches.ts";
import type { StreamCall } from "./transport/stream-call.ts";
import { COSTLY_CALL_MS } from "./transport/live-call.ts";
import type { Bytes, KeySelector, ResponseHeader } from "./types.ts";
import { checkOptions, type OptionTypes, SELECTOR_OPTIONS } from "./transport/options.ts";
import { decodeFragments, encodeWatchCreation } from "./transport/watch-messages.ts";

const REASON_COMPACTED = "etcdserver: mvcc: required revision has been compacted";
/** WatchCreateRequest.FilterType. */
const FILTERS = { put: 0, delete: 1 } as const;
const TYPE_DELETE = 1;
/** The memory of a decoded event, without its keys and values. */
const EVENT_BYTES = 512;
/** The watch id in a response to a progress request, which is for all watches of the call. */
const ALL_WATCHES = -1n;
/** Some cancel reasons contain a gRPC status, in this form. */
const STATUS_TEXT = /^rpc error: code = (\w+) desc = (.*)$/s;
const PROGRESS_REQUEST = encodeWatchRequestToBytes({
  requestUnion: { case: "progressRequest", value: {} },
});

/**
 * Initial delay before a progress request is repeated, in ms: the server's watcher sync interval.
 */
const PROGRESS_RETRY_MS = 100;

/** What to watch, and from when on. */
export interface WatchOptions extends KeySelector {
  /** The first revision to watch; 0 or absent: only what comes next. */
  readonly startRevision?: number;
  /** Events also have the key as it was before. */
  readonly prevKv?: boolean;
  /** Kinds of events to leave out. */
  readonly without?: readonly ("put" | "delete")[];
  /** Periodically yield an empty batch while there are no events. */
  readonly progressNotify?: boolean;
  /** Request a progress notification at this interval, and yield it as an empty batch. */
  readonly progressIntervalMs?: number;
  /** Yield an empty batch as soon as the server has created the watch. */
  readonly createdNotify?: boolean;
  /**
   * If false, the loop ends when the watch is interrupted, instead of resuming it. The caller can
   * then read again, which a copy of the keys needs after a restore. Default: true.
   */
  readonly resume?: boolean;
  /**
   * The most memory that one batch may need. A larger batch ends the watch with
   * `ResourceExhausted`. Default: no limit. The client's `maxReceiveBytes` does not apply, because
   * a watch cannot request smaller batches.
   */
  readonly maxBatchBytes?: number;
  /** Ends the watch with `Canceled` when it fires. */
  readonly signal?: AbortSignal;
}

const WATCH_OPTIONS: OptionTypes<WatchOptions> = {
  ...SELECTOR_OPTIONS,
  startRevision: "other",
  prevKv: "boolean",
  without: "other",
  progressNotify: "boolean",
  progressIntervalMs: "other",
  createdNotify: "boolean",
  resume: "boolean",
  maxBatchBytes: "number",
  signal: "other",
};

/** A change of a key. */
export interface WatchEvent {
  readonly type: "put" | "delete";
  /** For a deletion, only `key` and `modRevision` are set. */
  readonly kv: KeyValue;
  readonly prevKv: KeyValue | undefined;
}

/** The events of one or more complete revisions. All events up to `revision` have been yielded. */
export interface WatchBatch {
  readonly header: ResponseHeader;
  readonly revision: number;
  readonly events: readonly WatchEvent[];
}

/** The server ended a watch; the message is its reason. */
export class WatchCanceledError extends EtcdError {
  /** The header of the response that ended the watch; undefined when it was refused at once. */
  readonly header: ResponseHeader | undefined;

  constructor(grpcCode: number, reason: string, header: ResponseHeader | undefined) {
    super(grpcCode, reason);
    this.header = header;
  }
}

/** The history that a watch needs was compacted. */
export class WatchCompactedError extends WatchCanceledError {
  /** The first revision that can still be watched from. */
  readonly compactRevision: number;

  constructor(compactRevision: number, header?: ResponseHeader) {
    super(GrpcCode.outOfRange, REASON_COMPACTED, header);
    this.compactRevision = compactRevision;
  }
}

/**
 * Watches as async iterators. An interrupted watch resumes from the revision after its last batch.
 * A partially received revision is dropped and received again.
 *
 * Invariant: each event is yielded exactly once, in revision order.
 */
export class Watches {
  readonly #rpc: Rpc;
  readonly #platform: ClientPlatform;
  readonly #starting: StartingWatches;
  /** The watches that are running. */
  readonly #active = new Set<WatchProgress>();

  /** The calls of `rpc` must have no time limit. */
  constructor(rpc: Rpc, platform: ClientPlatform, starting: StartingWatches) {
    this.#starting = starting;
    this.#rpc = rpc;
    this.#platform = platform;
  }

  /**
   * Watches one key or a set of keys until the loop is left or the client closes. It throws
   * WatchCompactedError when what comes next was compacted, and EtcdError when it is refused.
   */
  watch(
    key: Bytes,
    options: WatchOptions,
    space: KeySpace,
  ): AsyncGenerator<WatchBatch, void, undefined> {
    // The loop reports other mistakes, but a caller who passes a callback has no loop.
    if (typeof options === "function") {
      throw new TypeError("watch takes no callback; loop over its result with `for await`");
    }
    const end = new AbortController();
    return startNow(this.#run(key, options, space, end), () => end.abort());
  }

  async *#run(
    key: Bytes,
    options: WatchOptions,
    space: KeySpace,
    end: AbortController,
  ): AsyncGenerator<WatchBatch, void, undefined> {
    const origin = new Error();
    checkLimits(checkOptions(options, WATCH_OPTIONS));
    const range = space.select(selectKeys(key, options));
    const { prevKv = false, progressNotify = false, without = [] } = options;
    const { signal } = end;
    const filters = without.map((kind) => oneOf(FILTERS, kind, "without"));
    const first = integer(options.startRevision ?? 0, "startRevision");
    const moveCheck = new MoveCheck(this.#rpc, this.#platform, range.key);
    const progress = new WatchProgress(this.#platform, moveCheck, first, !options.createdNotify);
    const { progressIntervalMs } = options;
    if (progressIntervalMs !== undefined)
      progress.requestEvery(positive(progressIntervalMs, "progressIntervalMs"));
    // Always on: progress notifications keep an idle watch's resume revision ahead of compaction.
    const created = { ...range, prevKv, progressNotify: true, filters };
    const { maxBatchBytes = Infinity } = options;
    const maxReceiveBytes = Math.min(maxBatchBytes, METHODS.watch.maxReceiveBytes);
    const method = { ...METHODS.watch, maxReceiveBytes };
    this.#active.add(progress);
    if (first === 0) progress.onStarted = this.#starting.add();
    const cancel = (): void => end.abort();
    options.signal?.addEventListener("abort", cancel, { once: true });
    if (options.signal?.aborted === true) cancel();
    const leave = (): void => {
      options.signal?.removeEventListener("abort", cancel);
      this.#active.delete(progress);
      progress.close();
    };
    const forget = this.#rpc.onClose(leave);
    const release = (): void => {
      forget();
      leave();
    };
    // A watch that is never iterated does not reach the `finally` below.
    signal.addEventListener("abort", release, { once: true });
    try {
      if (first === 0 && this.#rpc.hasReplicas)
        progress.past = await moveCheck.currentRevision(signal);
      for (let attempt: Method = method; ;) {
        const request = encodeWatchCreation({ ...created, startRevision: progress.next });
        const call = this.#rpc.stream(attempt, request, { signal });
        try {
          for await (const batch of batches(call, progress, progressNotify, maxBatchBytes)) {
            stripKeys(batch, space);
            yield batch;
          }
        } catch (error) {
          // Only a voter's refusal is final: a replica may lack a new permission or an old token.
          const asksVoter = call.isAtReplica && attempt === method && isRefusedWatch(error);
          attempt = asksVoter ? preferringVoters(method) : method;
          if (!asksVoter || this.#rpc.canRecover(error)) await this.#recover(error, signal);
        }
        await pause(this.#platform, backoffMs(this.#platform), signal);
        if (options.resume === false && progress.wasCreated && !signal.aborted) return;
      }
    } catch (error) {
      const hasReturned = signal.aborted && options.signal?.aborted !== true;
      if (this.#rpc.isClosed || hasReturned) return;
      const context = { call: nameOf(METHODS.watch), key, origin };
      throw error instanceof EtcdError ? withContext(error, context) : error;
    } finally {
      release();
    }
  }

  /** Asks every running watch for its progress; see `Client.requestWatchProgress`. */
  requestProgress(): void {
    for (const progress of this.#active) progress.requestProgress();
  }

  /** Returns if the watch can resume after `error`; otherwise throws. */
  async #recover(error: unknown, signal: AbortSignal): Promise<void> {
    if (isTransient(error)) return;
    if (!this.#rpc.canRecover(error)) throw error;
    try {
      await this.#rpc.renewToken(signal);
    } catch (reason) {
      // The next attempt reports a cancellation.
      if (!signal.aborted && !isTransient(reason)) throw reason;
    }
  }
}

/**
 * Runs a generator up to its first value now, instead of when it is iterated. `return` calls
 * `interrupt` first, because a generator that waits for an event cannot return.
 */
function startNow<T>(
  generator: AsyncGenerator<T, void, undefined>,
  interrupt: () => void,
): AsyncGenerator<T, void, undefined> {
  const next = generator.next.bind(generator);
  const finish = generator.return.bind(generator);
  const early = [next()];
  // The loop gets the error, however late it begins.
  early[0]!.catch(() => {});
  generator.next = () => early.pop() ?? next();
  generator.return = (value) => {
    early.length = 0;
    interrupt();
    return finish(value);
  };
  generator.throw = (error: Error) => generator.return().then(() => Promise.reject(error));
  return generator;
}

/** Errors after which the watch resumes, as in etcd's client. */
function isTransient(error: unknown): boolean {
  if (!(error instanceof EtcdError) || error instanceof WatchCompactedError) return false;
  return error.grpcCode === GrpcCode.unavailable || error.grpcCode === GrpcCode.internal;
}

/** Removes the prefix of a namespace from the keys of a batch. */
function stripKeys({ events }: WatchBatch, space: KeySpace): void {
  for (const { kv, prevKv } of events) {
    space.strip([kv]);
    space.stripOne(prevKv);
  }
}

/** True if a member has refused to create the watch. */
function isRefusedWatch(error: unknown): boolean {
  return error instanceof WatchCanceledError && !(error instanceof WatchCompactedError);
}

/** The progress of a watch, kept across reconnects. */
class WatchProgress {
  /** The revision to resume from; 0 means after the server's current revision. */
  next: number;
  /**
   * The cluster's revision when a watch "from now on" began, or 0 without read replicas. A replica
   * that lags still sends the events up to there, and the watch drops them.
   */
  past = 0;
  /** The caller knows that the watch exists, or did not ask for `createdNotify`. */
  isAnnounced: boolean;
  /** Called whenever the start revision is known, and when the watch ends. */
  onStarted = (): void => {};
  /** The call, once the member has confirmed the watch. */
  #call: StreamCall | null = null;
  #isReportDue = false;
  /** The member's revision when it created the watch. Up to there, it reads its history. */
  #createdAt = 0;
  /** How often members have begun to read history for this watch since its last batch. */
  #catchUps = 0;
  readonly #platform: ClientPlatform;
  readonly #moveCheck: MoveCheck;
  /** Repeats the progress request. */
  #timer: TimerHandle = 0;
  #intervalTimer: TimerHandle = 0;

  constructor(platform: ClientPlatform, moveCheck: MoveCheck, next: number, isAnnounced: boolean) {
    this.#moveCheck = moveCheck;
    this.#platform = platform;
    this.next = next;
    this.isAnnounced = isAnnounced;
  }

  /** True once any member has confirmed the watch. */
  get wasCreated(): boolean {
    return this.#call !== null;
  }

  requestProgress(): void {
    this.#isReportDue = true;
    if (this.#call !== null) this.#sendRequest(this.#call, PROGRESS_RETRY_MS);
  }

  requestEvery(intervalMs: number): void {
    this.#intervalTimer = this.#platform.startTimer(intervalMs, () => {
      if (!this.#isReportDue) this.requestProgress();
      this.requestEvery(intervalMs);
    });
  }

  close(): void {
    this.onStarted();
    this.#platform.cancelTimer(this.#intervalTimer);
    this.end();
  }

  /** Cancels the pending progress request. */
  end(): void {
    this.#isReportDue = false;
    this.#platform.cancelTimer(this.#timer);
  }

  /** Records that the server created the watch at `revision`. */
  created(call: StreamCall, revision: number): void {
    // Pin the start revision, so that a reconnect misses no event.
    if (this.next === 0) this.next = Math.max(revision, this.past) + 1;
    this.#call = call;
    this.#createdAt = revision;
    call.isResumable = true;
    call.agreesToMove = () => this.#moveCheck.canResumeAt(this.next);
    // The time doubles, so that a watch whose history slows every member down still advances.
    if (this.next <= revision) call.expectDelay(COSTLY_CALL_MS * 2 ** this.#catchUps++);
    this.onStarted();
    if (this.#isReportDue) this.#sendRequest(call, PROGRESS_RETRY_MS);
  }

  /**
   * Records that all events up to `revision` have arrived. `isRequested` marks the response to a
   * progress request.
   */
  reached(revision: number, isRequested: boolean): void {
    // A progress report may name an older revision than events before it.
    this.next = Math.max(this.next, revision + 1);
    this.#catchUps = 0;
    if (this.next > this.#createdAt) this.#call?.expectDelay(0);
    this.onStarted();
    if (isRequested) this.end();
  }

  /**
   * Members ignore a progress request while the watcher is unsynced, so it is repeated with
   * exponential backoff.
   */
  #sendRequest(call: StreamCall, pauseMs: number): void {
    call.send(PROGRESS_REQUEST);
    this.#platform.cancelTimer(this.#timer);
    this.#timer = this.#platform.startTimer(pauseMs, () => this.#sendRequest(call, 2 * pauseMs));
  }
}

/**
 * Joins fragments to whole revisions. Progress reports are yielded if they were requested, or with
 * `allReports`.
 */
async function* batches(
  call: StreamCall,
  progress: WatchProgress,
  allReports: boolean,
  maxBytes: number,
): AsyncGenerator<WatchBatch, void, undefined> {
  let events: WatchEvent[] = [];
  let batchBytes = 0;
  for await (const message of call) {
    for (const { response, bytes } of decodeFragments(message)) {
      if (response.canceled) throw canceledError(response);
      const header = headerOf(response);
      if (response.created) {
        progress.created(call, header.revision);
        if (!progress.isAnnounced) yield { header, revision: progress.next - 1, events: [] };
        progress.isAnnounced = true;
        continue;
      }
      batchBytes += bytes + EVENT_BYTES * response.events.length;
      if (batchBytes > maxBytes) {
        throw new EtcdError(
          GrpcCode.resourceExhausted,
          `a batch is larger than max (${maxBytes} bytes)`,
        );
      }
      for (const event of response.events) {
        if (progress.past === 0 || event.kv!.modRevision > progress.past)
          events.push(watchEvent(event));
      }
      if (response.fragment) continue;
      // The header of a response with events can be ahead of events that are still to come.
      if (events.length === 0 && response.events.length > 0) {
        batchBytes = 0;
        continue;
      }
      const reached = events.at(-1)?.kv.modRevision ?? header.revision;
      const batch = { header, revision: reached, events };
      const isRequested = response.watchId === ALL_WATCHES;
      progress.reached(reached, isRequested);
      events = [];
      batchBytes = 0;
      if (batch.events.length > 0 || isRequested || allReports) yield batch;
    }
  }
}

function canceledError(response: WatchResponse): WatchCanceledError {
  const { compactRevision, cancelReason } = response;
  const header = response.created ? undefined : response.header && headerOf(response);
  if (compactRevision > 0) return new WatchCompactedError(compactRevision, header);
  const [, name = "", text = cancelReason] = STATUS_TEXT.exec(cancelReason) ?? [];
  return new WatchCanceledError(Math.max(CODE_NAMES.indexOf(name), GrpcCode.unknown), text, header);
}

function watchEvent({ type, kv, prevKv }: Event): WatchEvent {
  return {
    type: type === TYPE_DELETE ? "delete" : "put",
    kv: new KeyValue(kv!),
    prevKv: optionalKeyValue(prevKv),
  };
}
