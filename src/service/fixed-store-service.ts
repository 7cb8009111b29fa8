import type { ProcessPlatform } from "../platform/sched/resources.ts";
import * as pb from "../proto/gen/etcdserverpb.ts";
import type { Call, Handler, RpcService } from "../rpc/call.ts";
import type { Dispatcher } from "../rpc/dispatcher.ts";
import { WIRE_ERRORS, type WireError } from "../rpc/errors.ts";
import { type MethodPath, METHODS } from "../rpc/methods.ts";
import { type CallId, Code } from "../rpc/rpc.ts";
import type { KvStore } from "../state/mvcc/store/store.ts";
import { WatchHub } from "../state/mvcc/watch/hub.ts";
import type { ReadAccess } from "./auth/access-control.ts";
import { HeaderWriter } from "./header.ts";
import type { SomeHandlers } from "./key-space.ts";
import { checkRange } from "./kv/check.ts";
import { checkStream } from "./kv/kv-service.ts";
import { RangeService } from "./range/range-service.ts";
import { ReplyBuffers } from "./reply-buffers.ts";
import { WatchService } from "./watch/watch-service.ts";

/** The default of --max-request-bytes, from which the sizes of chunks and fragments follow. */
const REQUEST_BYTES_MAX = 1.5 * 2 ** 20;
/** The default of --watch-progress-notify-interval. */
const PROGRESS_INTERVAL_MS = 600_000;

const ONLY_READS: WireError = {
  code: Code.unimplemented,
  message: "skein: a snapshot file is never changed, and only its keys can be read",
};

/** The users in a file protect nothing from a person who can read the file. */
const ALL_KEYS: ReadAccess = {
  isEnabled: false,
  check: () => null,
  checkGet: () => null,
  waive: () => {},
  verdict: () => null,
  loginOf: () => null,
  hasUser: () => false,
  mayWatchAgain: () => true,
  recheck: () => null,
};

/**
 * Answers Range, RangeStream, Watch and Status from a store that never changes, with the code of a
 * member, and refuses all other calls. It checks no permissions, so it must never get a listener.
 */
export function fixedStoreService(
  { clock, random, scheduler, memory }: ProcessPlatform,
  { sink, calls }: Dispatcher,
  store: KvStore,
): RpcService {
  const header = new HeaderWriter({ clusterId: 0n, memberId: 0n, term: () => 0 });
  const access = ALL_KEYS;
  const ranges = new RangeService({ clock, store, header, scheduler, sink, access }, memory);
  const rangeHandler = (isStream: boolean): Handler => ({
    request(callId, bytes, start, end) {
      const request = pb.decodeRangeRequest(bytes, start, end);
      const error = checkRange(request) ?? (isStream ? checkStream(request) : null);
      if (error !== null) calls.abort(callId, WIRE_ERRORS[error]);
      else if (isStream) ranges.rangeStream(callId, request, REQUEST_BYTES_MAX);
      else ranges.range(callId, request);
    },
    writable: (callId) => ranges.writable(callId),
    cancel: (callId) => ranges.cancel(callId),
  });
  const status = (callId: CallId): void => {
    const response = pb.createStatusResponse();
    response.header = header.toObject(store.currentRevision);
    const bytes = pb.encodeStatusResponseToBytes(response);
    sink.reply(callId, bytes, 0, bytes.length);
  };
  const byPath: SomeHandlers = {
    "etcdserverpb.KV/Range": rangeHandler(false),
    "etcdserverpb.KV/RangeStream": rangeHandler(true),
    "etcdserverpb.Maintenance/Status": { request: status },
    "etcdserverpb.Watch/Watch": new WatchService({
      clock,
      random,
      store,
      header,
      scheduler,
      sink,
      access,
      calls,
      memory: memory.account("watchers"),
      buffers: new ReplyBuffers(scheduler, memory, store.reads),
      maxRequestBytes: REQUEST_BYTES_MAX,
      progressIntervalMs: PROGRESS_INTERVAL_MS,
      newHub: (options) => new WatchHub(options),
    }),
  };
  return {
    handlers: METHODS.map(({ path }) => byPath[path as MethodPath] ?? {}),
    admit: ({ method }: Call) => (method.path in byPath ? null : ONLY_READS),
  };
}
