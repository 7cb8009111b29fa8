import {
  decodeHealthCheckRequest,
  decodeHealthListRequest,
  encodeHealthCheckResponseToBytes,
  encodeHealthListResponseToBytes,
  HealthCheckResponseServingStatus as ServingStatus,
} from "../../proto/gen/grpc-health-v1.ts";
import type { Handler } from "../../rpc/call.ts";
import { Code, type ReplySink, type CallId } from "../../rpc/rpc.ts";

const SERVING = { status: ServingStatus.SERVING };
const SERVICE_UNKNOWN = { status: ServingStatus.SERVICE_UNKNOWN };
/** The only service name there is, for the server as a whole. */
const WHOLE = "";

/** gRPC's health service, with etcd's answers: the only service name it knows is the empty one. */
export class HealthService implements Handler {
  readonly #sink: ReplySink;
  readonly #watching = new Set<CallId>();

  constructor(sink: ReplySink) {
    this.#sink = sink;
  }

  check(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const { service } = decodeHealthCheckRequest(bytes, start, end);
    if (service !== WHOLE) {
      this.#sink.finish(callId, Code.notFound, "unknown service");
      return;
    }
    const response = encodeHealthCheckResponseToBytes(SERVING);
    this.#sink.reply(callId, response, 0, response.length);
  }

  list(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    decodeHealthListRequest(bytes, start, end);
    const response = encodeHealthListResponseToBytes({
      statuses: [{ key: WHOLE, value: SERVING }],
    });
    this.#sink.reply(callId, response, 0, response.length);
  }

  /** Health.Watch: answers once and stays open, because the status never changes. */
  request(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const { service } = decodeHealthCheckRequest(bytes, start, end);
    const status = service === WHOLE ? SERVING : SERVICE_UNKNOWN;
    const response = encodeHealthCheckResponseToBytes(status);
    this.#watching.add(callId);
    this.#sink.send(callId, response, 0, response.length);
  }

  suspend(callId: CallId): object {
    this.cancel(callId);
    return {};
  }

  resume(callId: CallId): void {
    this.#watching.add(callId);
  }

  cancel(callId: CallId): void {
    this.#watching.delete(callId);
  }

  /** Ends the calls that would go on for ever. */
  stop(): void {
    for (const callId of this.#watching) {
      this.#sink.finish(callId, Code.canceled, "Stream has ended.");
    }
    this.#watching.clear();
  }
}
