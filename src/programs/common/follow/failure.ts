// Why following has stopped. Only an error of a known class is expected: any other one is a bug.

import { EtcdError } from "../../../client/index.ts";
import { ProtoError } from "../../../proto/wire.ts";

/** An expected reason to discard the copy, which is neither an error of the cluster nor a bug. */
export class FollowError extends Error {
  override readonly name: string = "FollowError";
}

/** The cluster may have another history than the one that the copy comes from. */
export class HistoryError extends FollowError {
  override readonly name = "HistoryError";
}

/** The cluster's revision has gone back, or a key contradicts the copy. */
export const RESTORED = "the cluster was restored, or the prefix was changed by another program";

/** No endpoint is connected, or none was at some time. */
export const CONNECTIONS_LOST = "all connections to it were lost";

/** True unless the cluster or its data explain `reason`. */
export function isBug(reason: unknown): boolean {
  const isOutside = reason instanceof EtcdError || reason instanceof ProtoError;
  return !isOutside && !(reason instanceof FollowError);
}

/** True if a cluster that serves reads refuses all writes, for another reason than space. */
export function isWriteStop({ code, message }: EtcdError): boolean {
  return code === "Corrupt" || message.includes("writes wait for the synchronous standby");
}

/** What a status says about a bug. It must not be combined with a cause or remedy of an outage. */
export function describeBug(reason: unknown): string {
  return `a bug in Skein (${String(reason)}); please report it with the entry in the log`;
}
