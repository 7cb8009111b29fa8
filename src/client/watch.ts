import {
  createResponseHeader,
  createWatchCreateRequest,
  decodeWatchResponse,
  encodeWatchRequestToBytes,
  type WatchResponse,
} from "../proto/gen/etcdserverpb.ts";
import type { Event } from "../proto/gen/mvccpb.ts";
import { CODE_NAMES } from "../wire/grpc/status.ts";
import { EtcdError, GrpcCode, isTokenError } from "./errors.ts";
import type { KeySpace } from "./key-space.ts";
import { selectKeys } from "./keys.ts";
import type { ClientPlatform, TimerHandle } from "./platform.ts";
import { backoffMs } from "./transport/channel.ts";
import { METHODS } from "./transport/method.ts";
import { pause } from "./transport/pause.ts";
import type { Rpc } from "./transport/rpc.ts";
import type { StreamCall } from "./transport/stream-call.ts";
import type { Bytes, KeySelector, KeyValue, ResponseHeader } from "./types.ts";

const REASON_COMPACTED = "etcdserver: mvcc: required revision has been compacted";
/** WatchCreateRequest.FilterType. */
const FILTERS = { put: 0, delete: 1 } as const;
const TYPE_DELETE = 1;
/** The watch id in an answer to a progress request, which is for all watches of the call. */
const ALL_WATCHES = -1n;
/** Some cancel reasons contain a gRPC status, in this form. */
const STATUS_TEXT = /^rpc error: code = (\w+) desc = (.*)$/s;
const PROGRESS_REQUEST = encodeWatchRequestToBytes({
  requestUnion: { case: "progressRequest", value: {} },
});

/** First pause before a report is asked for again, ms: a member looks at late watches so often. */
const ASK_AGAIN_MS = 100;

/** What to watch, and from when on. */
export interface WatchOptions extends KeySelector {
  /** The first revision to watch; 0 or absent: only what comes next. */
  readonly startRevision?: number;
  /** Events also have the key as it was before. */
  readonly prevKv?: boolean;
  /** Kinds of events to leave out. */
  readonly without?: readonly ("put" | "delete")[];
  /** Yield a batch without events now and then when nothing happens. */
  readonly progressNotify?: boolean;
  /** Begin with a batch without events: from then on nothing is missed. */
  readonly createdNotify?: boolean;
  readonly signal?: AbortSignal;
}

/** A change of a key. */
export interface WatchEvent {
  readonly type: "put" | "delete";
  /** Of a deletion only key and modRevision are set. */
  readonly kv: KeyValue;
  readonly prevKv: KeyValue | undefined;
}

/** Events of whole revisions. With it everything up to `revision` has been yielded. */
export interface WatchBatch {
  readonly header: ResponseHeader;
  readonly revision: number;
  readonly events: readonly WatchEvent[];
}

/** The server ended a watch; the message is its reason. */
export class WatchCanceledError extends EtcdError {
  /** The header of the answer that ended the watch; undefined when it was refused at once. */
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
 * Watches as async iterators: each event once, in order, whatever happens to connections and
 * members. A watch that broke off is asked for again from the revision after the last batch; a
 * revision that came in part is dropped and comes again.
 */
export class Watches {
  readonly #rpc: Rpc;
  readonly #platform: ClientPlatform;
  /** The watches that are running. */
  readonly #places = new Set<Place>();

  /** The calls of `rpc` must have no time limit. */
  constructor(rpc: Rpc, platform: ClientPlatform) {
    this.#rpc = rpc;
    this.#platform = platform;
  }

  /**
   * Watches one key or a set of keys until the loop is left or `signal` says so. It throws
   * WatchCompactedError when what comes next was compacted, and EtcdError when it is refused.
   */
  async *watch(
    key: Bytes,
    options: WatchOptions,
    space: KeySpace,
  ): AsyncGenerator<WatchBatch, void, undefined> {
    const range = space.select(selectKeys(key, options));
    const { prevKv = false, progressNotify = false, without = [], signal } = options;
    const filters = without.map((kind) => FILTERS[kind]);
    const isTold = options.createdNotify !== true;
    const place = new Place(this.#platform, options.startRevision ?? 0, isTold);
    // Always on: a watch that knows its progress loses nothing when older history is compacted.
    const reports = { progressNotify: true };
    const created = { ...createWatchCreateRequest(), ...range, prevKv, ...reports, filters };
    this.#places.add(place);
    const leave = (): void => {
      this.#places.delete(place);
      place.end();
    };
    const forget = this.#rpc.onClose(leave);
    try {
      for (;;) {
        const value = { ...created, fragment: true, startRevision: place.next };
        const request = encodeWatchRequestToBytes({
          requestUnion: { case: "createRequest", value },
        });
        try {
          const call = signal === undefined ? {} : { signal };
          for await (const batch of batches(
            this.#rpc.stream(METHODS.watch, request, call),
            place,
            progressNotify,
          )) {
            for (const { kv, prevKv: before } of batch.events) {
              space.strip([kv]);
              space.stripOne(before);
            }
            yield batch;
          }
        } catch (error) {
          await this.#goOn(error, signal);
        }
        await pause(this.#platform, backoffMs(this.#platform), signal);
      }
    } finally {
      forget();
      leave();
    }
  }

  /** Asks every running watch for its progress; see `Client.requestWatchProgress`. */
  requestProgress(): void {
    for (const place of this.#places) place.requestProgress();
  }

  /** Returns when the watch can go on after `error`, else throws. */
  async #goOn(error: unknown, signal: AbortSignal | undefined): Promise<void> {
    if (isPassing(error)) return;
    if (!isTokenError(error) || !this.#rpc.hasRenewableToken) throw error;
    try {
      await this.#rpc.renewToken(signal);
    } catch (reason) {
      // The next call will report it.
      if (signal?.aborted !== true && !isPassing(reason)) throw reason;
    }
  }
}

/** Errors after which the watch goes on, at another member or later (as in etcd's client). */
function isPassing(error: unknown): boolean {
  if (!(error instanceof EtcdError) || error instanceof WatchCompactedError) return false;
  return error.grpcCode === GrpcCode.unavailable || error.grpcCode === GrpcCode.internal;
}

/** How far a watch has got, over all its calls. */
class Place {
  /** Where the next call is to begin if this one breaks off; 0: with what comes next. */
  next: number;
  /** The caller knows that the watch exists, or did not ask for `createdNotify`. */
  isTold: boolean;
  /** The call, once the member has confirmed the watch. */
  #call: StreamCall | null = null;
  #isReportDue = false;
  readonly #platform: ClientPlatform;
  /** Asks for the report again. */
  #timer: TimerHandle = 0;

  constructor(platform: ClientPlatform, next: number, isTold: boolean) {
    this.#platform = platform;
    this.next = next;
    this.isTold = isTold;
  }

  requestProgress(): void {
    this.#isReportDue = true;
    if (this.#call !== null) this.#ask(this.#call, ASK_AGAIN_MS);
  }

  /** Nobody waits for a report any more. */
  end(): void {
    this.#isReportDue = false;
    this.#platform.cancelTimer(this.#timer);
  }

  /** The watch is there, as of `revision`. */
  created(call: StreamCall, revision: number): void {
    // From now on changes that happen while it is disconnected count, too.
    if (this.next === 0) this.next = revision + 1;
    this.#call = call;
    if (this.#isReportDue) this.#ask(call, ASK_AGAIN_MS);
  }

  /**
   * Everything up to `revision` has come. `isRequested`: the answer to `requestProgress` said so.
   */
  reached(revision: number, isRequested: boolean): void {
    // A progress report may name an older revision than events before it.
    this.next = Math.max(this.next, revision + 1);
    if (isRequested) this.end();
  }

  /**
   * Members ignore the request while the watch is still behind, so it is made again; each pause is
   * twice as long, as answers may only be late.
   */
  #ask(call: StreamCall, pauseMs: number): void {
    call.send(PROGRESS_REQUEST);
    this.#platform.cancelTimer(this.#timer);
    this.#timer = this.#platform.startTimer(pauseMs, () => this.#ask(call, 2 * pauseMs));
  }
}

/**
 * Joins fragments to whole revisions. Progress reports are yielded if they were requested, or with
 * `allReports`.
 */
async function* batches(
  call: StreamCall,
  place: Place,
  allReports: boolean,
): AsyncGenerator<WatchBatch, void, undefined> {
  let events: WatchEvent[] = [];
  for await (const bytes of call) {
    const response = decodeWatchResponse(bytes, 0, bytes.length);
    if (response.canceled) throw canceledError(response);
    const header = response.header ?? createResponseHeader();
    if (response.created) {
      place.created(call, header.revision);
      if (!place.isTold) yield { header, revision: place.next - 1, events: [] };
      place.isTold = true;
      continue;
    }
    for (const event of response.events) events.push(watchEvent(event));
    if (response.fragment) continue;
    const told = events.at(-1)?.kv.modRevision ?? header.revision;
    const batch = { header, revision: told, events };
    const isRequested = response.watchId === ALL_WATCHES;
    place.reached(told, isRequested);
    events = [];
    if (batch.events.length > 0 || isRequested || allReports) yield batch;
  }
}

function canceledError(response: WatchResponse): WatchCanceledError {
  const { compactRevision, cancelReason } = response;
  const header = response.created ? undefined : response.header;
  if (compactRevision > 0) return new WatchCompactedError(compactRevision, header);
  const [, name = "", text = cancelReason] = STATUS_TEXT.exec(cancelReason) ?? [];
  return new WatchCanceledError(Math.max(CODE_NAMES.indexOf(name), GrpcCode.unknown), text, header);
}

function watchEvent({ type, kv, prevKv }: Event): WatchEvent {
  return { type: type === TYPE_DELETE ? "delete" : "put", kv: kv as KeyValue, prevKv };
}
