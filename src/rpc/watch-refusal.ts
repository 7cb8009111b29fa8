// How a member and the gRPC proxy refuse or revoke a watcher where etcd never does.
import { CODE_NAMES } from "../wire/grpc/status.ts";
import type { WireError } from "./errors.ts";
import { repeatingClientOf } from "./redirect-status.ts";
import { type CallId, Code, type ReplySink } from "./rpc.ts";

const NO_LONGER_PERMITTED: WireError = {
  code: Code.unavailable,
  message: "skein: the watch is no longer permitted",
};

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

/**
 * How to end a Watch call whose watchers have all lost their permission: with their cancellations,
 * and then with a status, because Python's client ignores cancellations.
 *
 * etcd's Go client would close the channels without an error, so it gets no cancellations. After
 * Unavailable it logs in if it can, watches again, and reports a refusal as an error.
 */
export function revocationOf(
  sink: Pick<ReplySink, "metadata">,
  callId: CallId,
  denial: WireError,
): { readonly status: WireError; readonly sendsCancellations: boolean } {
  const client = repeatingClientOf(sink, callId);
  const isGo = client === "go" || client === "old-go";
  return { status: isGo ? NO_LONGER_PERMITTED : denial, sendsCancellations: !isGo };
}

/** The `cancel_reason` for an error, in etcd's form. Clients parse this text. */
export function cancelReasonOf({ code, message }: WireError): string {
  return `rpc error: code = ${CODE_NAMES[code]} desc = ${message}`;
}
