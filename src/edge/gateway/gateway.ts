/** The JSON gateway: etcd's API under `/v3/`, as a front end of the dispatcher. */
import type { Clock } from "../../platform/clock.ts";
import type {
  HttpHandler,
  HttpHeaders,
  HttpListener,
  HttpRequest,
  HttpResponse,
} from "../../platform/http.ts";
import type { ClientTable } from "../../platform/sched/client-table.ts";
import { FairShare } from "../../platform/sched/fair-share.ts";
import type { Resources } from "../../platform/sched/resources.ts";
import type { StepOutcome } from "../../platform/sched/scheduler.ts";
import type { Dispatcher } from "../../rpc/dispatcher.ts";
import type { RpcMethod } from "../../rpc/methods.ts";
import { Code } from "../../rpc/rpc.ts";
import { REPEATED_REQUEST, REQUEST_ID_HEADER } from "../../wire/grpc/metadata.ts";
import type { GrpcCounters } from "../grpc/counters.ts";
import type { GrpcLimits } from "../grpc/limits.ts";
import { type CallContext, GatewayCall } from "./call.ts";
import { errorResponse, headerFault, isWebSocket, JSON_TYPE, tunneledRequest } from "./mapping.ts";
import { openApiDocument } from "./openapi.ts";

/** JSON may be this many times the maximum message size: base64 adds a third, names the rest. */
const JSON_SIZE_FACTOR = 2;
/** Bytes of a large response that one step converts: under a millisecond even for tiny keys. */
const PIECE_BYTES = 24 * 1024;
/** The ids of writes that are remembered, and their length. A browser repeats a write at once. */
const REQUEST_IDS = { countMax: 1024, charactersMax: 32 } as const;
const OPENAPI_PATH = "/v3/openapi.json";

export interface GatewayOptions extends Resources {
  readonly clock: Clock;
  readonly dispatcher: Dispatcher;
  /** Gateway calls count in the gRPC metrics, as in etcd. */
  readonly counters: GrpcCounters;
  /** All gateway calls share one `maxConcurrentStreams`; further calls wait. */
  readonly limits: Pick<GrpcLimits, "maxMessageBytes" | "maxConcurrentStreams">;
  /** See `platform/node/sockets/websocket.ts`. Null turns WebSockets off. */
  readonly overWebSocket: ((inner: HttpHandler, messageBytesMax: number) => HttpHandler) | null;
}

/** Routes requests to methods. The `gateway` account bounds its memory. */
export class Gateway {
  readonly #context: CallContext;
  readonly #clients: ClientTable;
  readonly #methods = new Map<string, RpcMethod>();
  readonly #overWebSocket: GatewayOptions["overWebSocket"];
  readonly #streamsMax: number;
  readonly #active = new Set<GatewayCall>();
  /** Oldest first. */
  readonly #waiting = new Set<GatewayCall>();
  /** See REQUEST_ID_HEADER. Oldest first. */
  readonly #requestIds = new Set<string>();
  #openApi: string | undefined;

  constructor(options: GatewayOptions) {
    const { clock, scheduler, dispatcher, counters, limits } = options;
    this.#clients = options.memory.clients;
    this.#overWebSocket = options.overWebSocket;
    this.#streamsMax = limits.maxConcurrentStreams || Infinity;
    this.#context = {
      clock,
      scheduler,
      dispatcher,
      counters,
      memory: options.memory.account("gateway"),
      limitLog: options.memory.limitLog,
      messageBytesMax: limits.maxMessageBytes,
      jsonBytesMax: limits.maxMessageBytes * JSON_SIZE_FACTOR,
      incomplete: new Map(),
      calls: new Set(),
      share: new FairShare(clock, () => Array.from(this.#context.calls, (call) => call.holding)),
      scratch: new Uint8Array(PIECE_BYTES),
      admit: (call) => this.#admit(call),
      leave: (call) => this.#leave(call),
    };
    for (const method of dispatcher.methods) {
      for (const path of method.paths) this.#methods.set(path, method);
    }
  }

  /** Answers a request for `path`, which begins with `/v3/`. Responses get the `cors` headers. */
  handle(
    path: string,
    request: HttpRequest,
    response: HttpResponse,
    cors: HttpHeaders,
  ): HttpListener | null {
    const context = this.#context;
    if (this.#overWebSocket && response.upgrade !== undefined && isWebSocket(request.headers)) {
      const inner: HttpHandler = (handshake, tunnel) =>
        this.handle(path, tunneledRequest(handshake), tunnel, cors);
      return this.#overWebSocket(inner, context.jsonBytesMax)(request, response);
    }
    if (path === OPENAPI_PATH && request.method === "GET") {
      this.#openApi ??= JSON.stringify(openApiDocument(context.dispatcher.methods));
      response.send({ status: 200, headers: [...cors, JSON_TYPE], body: this.#openApi });
      return null;
    }
    const refuse = (code: Code, message: string): null => {
      response.send(errorResponse({ code, message }, cors));
      return null;
    };
    const method = this.#methods.get(path);
    if (method === undefined) return refuse(Code.notFound, "Not Found");
    if (request.method !== "POST") return refuse(Code.unimplemented, "Method Not Allowed");
    const fault = headerFault(request.headers);
    if (fault !== null) return refuse(Code.invalidArgument, fault);
    if (method.effect !== "read" && this.#isRepeated(request))
      return refuse(Code.unavailable, REPEATED_REQUEST);
    const call = new GatewayCall(context, method, request, response, cors);
    // The service sees the token only after the body. Until then, a connection without a user would
    // wait behind an anonymous flood, and its unparsed body would make it the first to be closed.
    const { user, address } = call.party;
    if (user !== null) this.#clients.identify(address, user);
    return call;
  }

  #isRepeated({ headers }: HttpRequest): boolean {
    const id = headers.get(REQUEST_ID_HEADER);
    if (id === undefined || id.length > REQUEST_IDS.charactersMax) return false;
    const ids = this.#requestIds;
    if (ids.has(id)) return true;
    // A copy, so that the id does not keep the text of the whole request alive.
    ids.add(structuredClone(id));
    if (ids.size > REQUEST_IDS.countMax) ids.delete(ids.values().next().value!);
    return false;
  }

  #admit(call: GatewayCall): void {
    if (this.#waiting.size > 0 || this.#active.size >= this.#streamsMax) this.#waiting.add(call);
    else this.#dispatch(call);
  }

  #dispatch(call: GatewayCall): void {
    if (this.#streamsMax !== Infinity) this.#active.add(call);
    call.dispatch();
  }

  #leave(call: GatewayCall): void {
    if (!this.#active.delete(call)) this.#waiting.delete(call);
    // Not inline: the service may be in the middle of applying an entry.
    else if (this.#waiting.size > 0) this.#context.scheduler.add(this.#admitTask, "request");
  }

  readonly #admitTask = {
    step: (): StepOutcome => {
      const [next] = this.#waiting;
      if (next === undefined) return "done";
      if (this.#active.size >= this.#streamsMax) return "asleep";
      this.#waiting.delete(next);
      this.#dispatch(next);
      return "again";
    },
  };
}
