import {
  decodeHealthCheckRequest,
  decodeHealthListRequest,
  encodeHealthCheckResponseToBytes,
  encodeHealthListResponseToBytes,
  type HealthCheckResponse,
  HealthCheckResponseServingStatus as ServingStatus,
} from "../../proto/gen/grpc-health-v1.ts";
import type { Logger } from "../../platform/logger.ts";
import type { Handler } from "../../rpc/call.ts";
import type { Dispatcher } from "../../rpc/dispatcher.ts";
import { NO_REFUSALS, type Refusal } from "../../rpc/refusal.ts";
import { Code, type ReplySink, type CallId } from "../../rpc/rpc.ts";

const SERVING = { status: ServingStatus.SERVING };
const NOT_SERVING = { status: ServingStatus.NOT_SERVING };
const SERVICE_UNKNOWN = { status: ServingStatus.SERVICE_UNKNOWN };
/** The only service name there is, for the server as a whole. */
const WHOLE = "";
/** How often changes are looked for. It bounds the output about a reason that comes and goes. */
const POLL_MS = 1000;

export interface HealthServiceOptions {
  readonly sink: ReplySink;
  readonly logger: Logger;
  readonly dispatcher: Pick<Dispatcher, "refusals" | "service">;
}

/**
 * gRPC's health service. As in etcd, the only service name it knows is the empty one. It answers
 * NOT_SERVING while a reason of Skein's own refuses reads, and it logs each change of the reasons.
 */
export class HealthService implements Handler {
  readonly #options: HealthServiceOptions;
  readonly #sink: ReplySink;
  /** The Watch calls, each with the last response that it was sent. */
  readonly #watching = new Map<CallId, HealthCheckResponse>();
  #logged = NO_REFUSALS;
  #loggedStatus: HealthCheckResponse | null = null;
  #nextPollMs = 0;

  constructor(options: HealthServiceOptions) {
    this.#options = options;
    this.#sink = options.sink;
  }

  check(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const { service } = decodeHealthCheckRequest(bytes, start, end);
    if (service !== WHOLE) {
      this.#sink.finish(callId, Code.notFound, "unknown service");
      return;
    }
    const response = encodeHealthCheckResponseToBytes(this.#status());
    this.#sink.reply(callId, response, 0, response.length);
  }

  list(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    decodeHealthListRequest(bytes, start, end);
    const response = encodeHealthListResponseToBytes({
      statuses: [{ key: WHOLE, value: this.#status() }],
    });
    this.#sink.reply(callId, response, 0, response.length);
  }

  /** Health.Watch: answers at once, and again whenever the status changes. */
  request(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const { service } = decodeHealthCheckRequest(bytes, start, end);
    this.#send(callId, service === WHOLE ? this.#status() : SERVICE_UNKNOWN);
  }

  /** Call once per Raft tick. Reports changes to the log and to the Watch calls. */
  tick(nowMs: number): void {
    const { dispatcher } = this.#options;
    // The start has log messages of its own.
    if (nowMs < this.#nextPollMs || dispatcher.service === null) return;
    this.#nextPollMs = nowMs + POLL_MS;
    const refusals = dispatcher.refusals();
    this.#logChanges(refusals);
    const status = this.#status(refusals);
    this.#logStatus(status);
    this.#watching.forEach((sent, callId) => {
      if (sent !== status && sent !== SERVICE_UNKNOWN) this.#send(callId, status);
    });
  }

  suspend(callId: CallId): object {
    // Reads wait until the next service is attached.
    if (this.#watching.get(callId) === SERVING) this.#send(callId, NOT_SERVING);
    const sent = this.#watching.get(callId) ?? NOT_SERVING;
    this.cancel(callId);
    return sent;
  }

  resume(callId: CallId, sent: object): void {
    this.#watching.set(callId, sent as HealthCheckResponse);
  }

  cancel(callId: CallId): void {
    this.#watching.delete(callId);
  }

  /** Ends the calls that would go on for ever. */
  stop(): void {
    for (const callId of this.#watching.keys()) {
      this.#sink.finish(callId, Code.canceled, "Stream has ended.");
    }
    this.#watching.clear();
  }

  #status(refusals = this.#options.dispatcher.refusals()): HealthCheckResponse {
    return refusals.some(({ refusesReads }) => refusesReads) ? NOT_SERVING : SERVING;
  }

  #send(callId: CallId, status: HealthCheckResponse): void {
    const response = encodeHealthCheckResponseToBytes(status);
    this.#watching.set(callId, status);
    this.#sink.send(callId, response, 0, response.length);
  }

  /** etcd's line. Testcontainers for Node waits for its field `"status":"SERVING"`. */
  #logStatus(status: HealthCheckResponse): void {
    if (status === this.#loggedStatus) return;
    this.#loggedStatus = status;
    this.#options.logger.log("info", "grpc service status changed", {
      service: WHOLE,
      status: status === SERVING ? "SERVING" : "NOT_SERVING",
    });
  }

  #logChanges(refusals: readonly Refusal[]): void {
    const { logger } = this.#options;
    for (const { name, message, refusesReads, servesWrites, refusesOnlyMaintenance } of refusals) {
      const logged = this.#logged.find((each) => each.name === name);
      const isSame = logged?.refusesOnlyMaintenance === refusesOnlyMaintenance;
      if (isSame && logged?.refusesReads === refusesReads) continue;
      let refused = refusesReads ? "reads and writes" : "writes";
      if (servesWrites === true) refused = "some reads";
      if (refusesOnlyMaintenance === true && !refusesReads) refused = "maintenance";
      logger.log("warn", "member refuses requests", { reason: name, refused, error: message });
    }
    for (const { name } of this.#logged) {
      if (refusals.some((each) => each.name === name)) continue;
      logger.log("info", "a reason to refuse requests has cleared", { reason: name });
    }
    this.#logged = refusals;
  }
}
