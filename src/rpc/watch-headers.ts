// How a member and the gRPC proxy shape watch responses for clients on grpc-js.
//
// npm's `etcd3` resumes a watcher after the header of its last response, even if that is the
// `created` response, and accepts at most 4 MiB. With etcd's batches and headers, it would silently
// skip the rest of a replay.
import type { CallId, ReplySink } from "./rpc.ts";

/** The most bytes of events in one response: grpc-js's 4 MiB, less room for the other fields. */
export const GRPC_JS_EVENT_BYTES_MAX = 4 * 1024 * 1024 - 1024;

/** True if no header may name a revision beyond the events that the watcher has been sent. */
export function resumesAfterHeader(sink: Pick<ReplySink, "metadata">, callId: CallId): boolean {
  return sink.metadata(callId, "user-agent")?.includes("grpc-node-js/") === true;
}

/** The revision in the `created` header for such a client. Start revision 0 is no replay. */
export function revisionBeforeReplay(startRevision: number, storeRevision: number): number {
  return startRevision === 0 ? storeRevision : Math.min(startRevision - 1, storeRevision);
}
