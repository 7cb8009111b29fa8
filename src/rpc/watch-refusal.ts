// How a member and the gRPC proxy refuse a watcher for their load, which etcd never does.
import type { WireError } from "./errors.ts";
import { type CallId, Code, type ReplySink } from "./rpc.ts";

/**
 * Returns the status that must end the whole Watch call in place of a refusal with `reason`, or
 * null if the refusal can be sent. The clients of Python and Node, and those of the gateway, take a
 * refused watcher for a created one, and would wait for events in silence. Refusals that etcd also
 * makes stay as they are.
 */
export function statusForRefusal(
  sink: Pick<ReplySink, "metadata">,
  callId: CallId,
  reason: string,
): WireError | null {
  if (!reason.startsWith("skein: ")) return null;
  const agent = sink.metadata(callId, "user-agent");
  const noticesRefusal = agent === undefined || /grpc-go\/|grpc-java|skein-client/u.test(agent);
  return noticesRefusal ? null : { code: Code.resourceExhausted, message: reason };
}
