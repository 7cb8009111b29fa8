/**
 * Finds out whether a member's response to a progress request can be believed. Before 3.4.25 and
 * 3.5.8, etcd responds at once with its newest revision, ahead of events that it has still to send.
 * Its periodic notifications keep their place among the events. The gRPC proxy uses the same rule.
 */
import { decodeStatusResponse, encodeWatchRequestToBytes } from "../../proto/gen/etcdserverpb.ts";
import { EtcdError, GrpcCode, isTokenError } from "../errors.ts";
import type { CallConnection } from "./live-call.ts";
import { METHODS } from "./method.ts";
import type { Rpc } from "./rpc.ts";

/** An encoded progress request. */
export const PROGRESS_REQUEST = encodeWatchRequestToBytes({
  requestUnion: { case: "progressRequest", value: {} },
});
/** A member answers `Status` by itself. The watch that asks delivers nothing meanwhile. */
const STATUS_TIMEOUT_MS = 2000;
/** The first patch release with ordered responses, by the minor version of etcd 3. */
const FIRST_ORDERED_PATCH: ReadonlyMap<number, number> = new Map([
  [4, 25],
  [5, 8],
]);

/** What is known about the responses of a member. `unknown` means that it has not answered. */
export type ProgressOrder = "ordered" | "unknown" | { readonly unorderedVersion: string };

/** True if etcd of this version can send the response to a progress request ahead of events. */
export function progressOvertakesEvents(version: string): boolean {
  const match = /^3\.(\d+)\.(\d+)/u.exec(version);
  if (match === null) return false;
  const minor = Number(match[1]);
  return minor < 4 || Number(match[2]) < (FIRST_ORDERED_PATCH.get(minor) ?? 0);
}

/**
 * What the outcome of a `Status` call proves: the member's version, or the call's error. The old
 * versions give everyone their status, so a demand for a login or a role shows a newer one.
 * `Unimplemented` proves nothing: every etcd has the method, so some other server has answered.
 */
export function progressOrderOf(status: string | EtcdError): ProgressOrder {
  if (typeof status === "string")
    return progressOvertakesEvents(status) ? { unorderedVersion: status } : "ordered";
  const needsLogin = status.grpcCode === GrpcCode.permissionDenied || isTokenError(status);
  return needsLogin ? "ordered" : "unknown";
}

/** Asks for the version once for each connection, when the first such response arrives on it. */
export class ProgressSupport {
  readonly #rpc: Rpc;
  readonly #orders = new WeakMap<CallConnection, Promise<ProgressOrder>>();

  constructor(rpc: Rpc) {
    this.#rpc = rpc;
  }

  /** Whether the member behind `connection` sends its responses in order. */
  orderAt(connection: CallConnection): Promise<ProgressOrder> {
    const order = this.#orders.get(connection) ?? this.#ask(connection);
    this.#orders.set(connection, order);
    return order;
  }

  async #ask(connection: CallConnection): Promise<ProgressOrder> {
    // A connection that only finishes its calls takes no new one.
    const method = connection.ready ? { ...METHODS.status, connection } : METHODS.status;
    try {
      const options = { timeoutMs: STATUS_TIMEOUT_MS };
      const reply = await this.#rpc.unary(method, new Uint8Array(0), options);
      return progressOrderOf(decodeStatusResponse(reply, 0, reply.length).version);
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      // A server without `Status` will never tell its version, so a caller that waits for progress
      // would hang. It is trusted, like a server whose version is not one of etcd's.
      if (error.grpcCode === GrpcCode.unimplemented) return "ordered";
      const order = progressOrderOf(error);
      if (order === "unknown") this.#orders.delete(connection);
      return order;
    }
  }
}
