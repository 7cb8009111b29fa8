// How a member and the gRPC proxy refuse a watcher for their load, which etcd never does.
import type { WireError } from "./errors.ts";
import { type CallId, Code, type ReplySink } from "./rpc.ts";

/**
 * Returns the status that must end the whole Watch call in place of a refusal with `reason`, or
 * null if the refusal can be sent. python-etcd3 takes a refused watcher for a created one, and
 * would wait for events in silence. Refusals that etcd also makes stay as they are.
 */
export function statusForRefusal(
  sink: Pick<ReplySink, "metadata">,
  callId: CallId,
  reason: string,
): WireError | null {
  if (!reason.startsWith("skein: ")) return null;
  const isPython = sink.metadata(callId, "user-agent")?.includes("grpc-python") === true;
  return isPython ? { code: Code.resourceExhausted, message: reason } : null;
}
