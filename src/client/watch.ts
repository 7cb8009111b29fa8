import type { WatchResponse } from "../proto/gen/etcdserverpb.ts";
import type { Event } from "../proto/gen/mvccpb.ts";
import { CODE_NAMES } from "../wire/grpc/status.ts";
import { checkLimits, integer, oneOf, positive } from "./arguments.ts";
import { EtcdError, GrpcCode, isUnavailable, withContext } from "./errors.ts";
import type { KeySpace } from "./key-space.ts";
import { KeyValue, optionalKeyValue } from "./key-value.ts";
import { selectKeys } from "./keys.ts";
import { headerOf } from "./ops.ts";
import type { ClientPlatform } from "./platform.ts";
import { backoffMs } from "./transport/channel.ts";
import { type Method, METHODS, nameOf } from "./transport/method.ts";
import { MoveCheck } from "./transport/move-check.ts";
import { pause } from "./transport/pause.ts";
import { ProgressSupport } from "./transport/progress-support.ts";
import { preferringVoters } from "./transport/read-replicas.ts";
import type { CheckedWatch, RewindCheck } from "./transport/rewind-check.ts";
import type { Rpc } from "./transport/rpc.ts";
import type { StartingWatches } from "./transport/starting-watches.ts";
import type { StreamCall } from "./transport/stream-call.ts";
import type { Bytes, KeySelector, ResponseHeader } from "./types.ts";
import { checkOptions, type OptionTypes, SELECTOR_OPTIONS } from "./transport/options.ts";
import { decodeFragments, encodeWatchCreation } from "./transport/watch-messages.ts";
import { WatchProgress } from "./watch-progress.ts";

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
   * Interrupts the watch when its member has had no leader for some seconds. Behind a load balancer
   * the watch can then reach another member. But an idle watch may resume behind a compaction.
   */
  readonly requireLeader?: boolean;
  /**
   * Ends the watch with `FailedPrecondition` if a progress request cannot advance its revision,
   * which is so at etcd before 3.4.25 and 3.5.8. It is for callers that wait for a revision.
   */
  readonly requireProgress?: boolean;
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
  requireLeader: "boolean",
  requireProgress: "boolean",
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

/** The store has gone back behind the watch, as after a wipe or a restore without a bump. */
export class WatchRewoundError extends WatchCanceledError {
  constructor(position: number, revision: number) {
    const finding = `the store is at revision ${revision}, but the watch had reached ${position}`;
    const advice = "the store was restored or wiped; read the keys again, and watch from there";
    super(GrpcCode.failedPrecondition, `${finding}: ${advice}`, undefined);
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
  readonly #rewindCheck: RewindCheck;
  readonly #progressSupport: ProgressSupport;
  /** The watches that are running. */
  readonly #active = new Set<WatchProgress>();

  /** The calls of `rpc` must have no time limit. */
  constructor(
    rpc: Rpc,
    platform: ClientPlatform,
    starting: StartingWatches,
    rewindCheck: RewindCheck,
  ) {
    this.#rewindCheck = rewindCheck;
    this.#progressSupport = new ProgressSupport(rpc);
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
    const { prevKv = false, without = [] } = options;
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
    const checked = checkedWatch(progress, moveCheck, end);
    const reader = {
      progress,
      options,
      space,
      support: this.#progressSupport,
      onHeader: (revision: number): void => {
        progress.saw(revision);
        this.#rewindCheck.saw(checked, revision);
      },
    };
    this.#active.add(progress);
    this.#rewindCheck.add(checked);
    if (first === 0) progress.onStarted = this.#starting.add();
    const cancel = (): void => end.abort();
    options.signal?.addEventListener("abort", cancel, { once: true });
    if (options.signal?.aborted === true) cancel();
    const leave = (): void => {
      options.signal?.removeEventListener("abort", cancel);
      this.#active.delete(progress);
      this.#rewindCheck.remove(checked);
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
      yield* this.#resuming(created, reader, signal);
    } catch (caught) {
      const isRewound = signal.reason instanceof WatchRewoundError;
      const error: unknown = isRewound ? signal.reason : caught;
      const hasReturned = signal.aborted && options.signal?.aborted !== true && !isRewound;
      if (this.#rpc.isClosed || hasReturned) return;
      const context = { call: nameOf(METHODS.watch), key, origin };
      throw error instanceof EtcdError ? withContext(error, context) : error;
    } finally {
      release();
    }
  }

  /** Yields the batches of one call after the other. */
  async *#resuming(
    created: Omit<Parameters<typeof encodeWatchCreation>[0], "startRevision">,
    reader: Reader,
    signal: AbortSignal,
  ): AsyncGenerator<WatchBatch, void, undefined> {
    const { progress, options } = reader;
    const { maxBatchBytes = Infinity, requireLeader = false } = options;
    const maxReceiveBytes = Math.min(maxBatchBytes, METHODS.watch.maxReceiveBytes);
    const method = { ...METHODS.watch, maxReceiveBytes, needsLeader: requireLeader };
    for (let attempt: Method = method; ;) {
      const request = encodeWatchCreation({ ...created, startRevision: progress.next });
      const call = this.#rpc.stream(attempt, request, { signal });
      try {
        for await (const batch of batches(call, reader)) {
          stripKeys(batch, reader.space);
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

/** The watch for `RewindCheck`, which ends it by aborting `end` with the error. */
function checkedWatch(
  progress: WatchProgress,
  moveCheck: MoveCheck,
  end: AbortController,
): CheckedWatch {
  return {
    get position() {
      return progress.position;
    },
    get confirmedAtMs() {
      return progress.confirmedAtMs;
    },
    readRevision: () => moveCheck.currentRevision(end.signal),
    onRewound: (revision) => end.abort(new WatchRewoundError(progress.position, revision)),
  };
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
  return isUnavailable(error) || error.grpcCode === GrpcCode.internal;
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

/** The parts of a watch that turn its responses into batches. */
interface Reader {
  readonly progress: WatchProgress;
  readonly options: WatchOptions;
  readonly space: KeySpace;
  readonly support: ProgressSupport;
  /** Gets the revision in the header of a response, after `progress` has taken the response. */
  onHeader(revision: number): void;
}

/**
 * Joins fragments to whole revisions. Progress reports are yielded if the caller has requested
 * them, or with `progressNotify`.
 */
async function* batches(
  call: StreamCall,
  reader: Reader,
): AsyncGenerator<WatchBatch, void, undefined> {
  const { progress } = reader;
  const { progressNotify = false, maxBatchBytes: maxBytes = Infinity } = reader.options;
  let events: WatchEvent[] = [];
  let batchBytes = 0;
  for await (const message of call) {
    for (const { response, bytes } of decodeFragments(message)) {
      if (response.canceled) throw canceledError(response);
      const header = headerOf(response);
      if (response.created) {
        progress.created(call, header.revision);
        // etcd's proxy can make up this response. It then names the start revision, and no member.
        if (header.memberId !== 0n) reader.onHeader(header.revision);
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
      const isRequested = response.watchId === ALL_WATCHES;
      const isHidden = isRequested && progress.isRequestHidden;
      const { requests } = progress;
      const reached = isRequested
        ? await provenRevision(call, reader, header.revision)
        : (events.at(-1)?.kv.modRevision ?? header.revision);
      if (reached === null) continue;
      const batch = { header, revision: reached, events };
      // A request that the caller has made meanwhile needs a response of its own.
      progress.reached(reached, isRequested && !isHidden && progress.requests === requests);
      reader.onHeader(header.revision);
      events = [];
      batchBytes = 0;
      if (batch.events.length > 0 || (!isHidden && (isRequested || progressNotify))) yield batch;
    }
  }
}

/**
 * The revision up to which the watch has all events, after the response to a progress request has
 * named `revision`. Null if that is not known yet; the request is then repeated.
 */
async function provenRevision(
  call: StreamCall,
  reader: Reader,
  revision: number,
): Promise<number | null> {
  const { progress, options, support } = reader;
  if (revision < progress.next) return revision;
  const order = await support.orderAt(call.connection!);
  if (order === "ordered") return revision;
  if (order === "unknown") return null;
  if (options.requireProgress !== true || progress.isRequestHidden) return progress.next - 1;
  throw new EtcdError(
    GrpcCode.failedPrecondition,
    `etcd ${order.unorderedVersion} cannot tell whether a watch has received all events`,
    "upgrade it to 3.4.25, 3.5.8 or a later release",
  );
}

function canceledError(response: WatchResponse): WatchCanceledError {
  const { compactRevision, cancelReason } = response;
  const header = response.created ? undefined : response.header && headerOf(response);
  const [, name = "", text = cancelReason] = STATUS_TEXT.exec(cancelReason) ?? [];
  // Our proxy adds a revision to the status of a limit, for Go's client. Nothing was compacted.
  if (compactRevision > 0 && name === "") return new WatchCompactedError(compactRevision, header);
  return new WatchCanceledError(Math.max(CODE_NAMES.indexOf(name), GrpcCode.unknown), text, header);
}

function watchEvent({ type, kv, prevKv }: Event): WatchEvent {
  return {
    type: type === TYPE_DELETE ? "delete" : "put",
    kv: new KeyValue(kv!),
    prevKv: optionalKeyValue(prevKv),
  };
}
