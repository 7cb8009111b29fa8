// The defences of every HTTP handler beside the core: counted memory, bodies that are read only
// for a known caller, sliced work, streamed replies, and faults that fail one request.

import { hostOf } from "../../base/address.ts";
import { ByteWriter } from "../../base/byte-writer.ts";
import type { Sliced } from "../../base/sliced.ts";
import type {
  HttpHeaders,
  HttpListener,
  HttpReply,
  HttpRequest,
  HttpResponse,
} from "../../platform/http.ts";
import type { TimerHandle } from "../../platform/clock.ts";
import { logRequestFault } from "../../platform/logger.ts";
import { type Reservation, Reservations } from "../../platform/sched/reservations.ts";
import type { ProcessPlatform } from "../../platform/sched/resources.ts";
import type { StepOutcome } from "../../platform/sched/scheduler.ts";
import { errorReply } from "../../wire/http1/reply.ts";
import { WIRE_ERRORS } from "../../rpc/errors.ts";

/** Estimated memory of a request in flight, without its target, body and result. */
const REQUEST_BYTES = 8192;
/** This much of a body is read before the handler asks for it. It is parsed in under 1 ms. */
export const SMALL_BODY_BYTES = 16 * 1024;
/** Input is held as it arrived, as it was parsed, and as it is sent to the cluster. */
const INPUT_COPIES = 3;
/** A client that stalls an upload for this long loses its request, and the memory of that. */
const BODY_TIMEOUT_MS = 30_000;
/**
 * How long after its start a request outlives the end of its client's input. That is enough for a
 * write in a sound cluster. A client that has given up on a slow request still cancels it.
 */
const HALF_CLOSE_MS = 2000;
/** Text that is encoded in one step, in about a millisecond. A longer reply is sent in chunks. */
const CHUNK_CHARACTERS = 32 * 1024;
const NO_MEMORY =
  "no memory for this request; retry later, list a smaller directory, or raise the memory limit";

/** An expected failure of a request, with its HTTP status. */
export class HttpError extends Error {
  override readonly name = "HttpError";
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}

/** A reply whose body is made piece by piece, as fast as the client reads. Pieces are short. */
export interface StreamedReply extends Omit<HttpReply, "body"> {
  readonly pieces: Iterable<string>;
}

/** What a handler answers; null if it has used `Exchange.begin`. */
export type Answer = HttpReply | StreamedReply | null;

/** Answers one request. An HttpError becomes a plain-text reply; any other error is logged too. */
export type ExchangeHandler = (exchange: Exchange) => Answer | Promise<Answer>;

type World = Pick<ProcessPlatform, "clock" | "logger" | "scheduler" | "memory">;

/** Runs the handlers of a process. Their requests share one memory account. */
export class Exchanges {
  readonly #world: World;
  readonly #reservations: Reservations;

  constructor(world: World) {
    this.#world = world;
    this.#reservations = new Reservations(world.memory.account("v2"), world.clock);
  }

  /** Serves a request with `handler`. `headers` are added to its response. */
  serve(
    handler: ExchangeHandler,
    request: HttpRequest,
    response: HttpResponse,
    headers: HttpHeaders = [],
  ): HttpListener {
    const exchange = new Exchange(this.#world, this.#reservations, request, response, headers);
    void exchange.answerWith(handler);
    return exchange;
  }
}

/** One request with its response. Methods that wait reject with HttpError once `signal` aborts. */
export class Exchange implements HttpListener {
  readonly request: HttpRequest;
  readonly #world: World;
  readonly #reservations: Reservations;
  readonly #reservation: Reservation;
  readonly #response: HttpResponse;
  readonly #headers: HttpHeaders;
  readonly #host: string;
  readonly #abort = new AbortController();
  readonly #eviction = new AbortController();
  /** Null while it is empty. */
  #body: ByteWriter | null = null;
  /** The client is paused when the body is longer. */
  #wantedBytes = SMALL_BODY_BYTES;
  #chargedBodyBytes = 0;
  #isBodyComplete = false;
  #hasBegun = false;
  #isBlocked = false;
  #wake: (() => void) | null = null;
  /** Until this monotonic time, the end of the client's input does not cancel the request. */
  #halfCloseEndMs = Number.NEGATIVE_INFINITY;
  #halfCloseTimer: TimerHandle | null = null;

  /** Use `Exchanges.serve`. */
  constructor(
    world: World,
    reservations: Reservations,
    request: HttpRequest,
    response: HttpResponse,
    headers: HttpHeaders,
  ) {
    this.request = request;
    this.#world = world;
    this.#reservations = reservations;
    this.#response = response;
    this.#headers = headers;
    this.#host = hostOf(request.remoteAddress);
    this.#reservation = reservations.open(
      world.memory.clients.partyOf(request.remoteAddress),
      () => {
        this.#stop(503, NO_MEMORY);
        this.#eviction.abort(this.signal.reason);
      },
    );
  }

  /** Aborts when the client has left, or the request has lost its memory to other callers. */
  get signal(): AbortSignal {
    return this.#abort.signal;
  }

  /** Aborts only when the request has lost its memory. */
  get evicted(): AbortSignal {
    return this.#eviction.signal;
  }

  /** Sends the answer of `handler`, and returns the memory of the request. Never rejects. */
  async answerWith(handler: ExchangeHandler): Promise<void> {
    try {
      this.charge(REQUEST_BYTES + INPUT_COPIES * this.request.target.length);
      const answer = await handler(this);
      if (answer === null) this.#response.end();
      // An error reply cannot follow a response that has begun.
      else if (this.#hasBegun) this.#response.abort();
      else if ("pieces" in answer) await this.#stream(answer);
      else if (answer.body.length <= REQUEST_BYTES) this.#send(answer);
      // Many requests can get one shared answer at once. Unread output is shed only between slices.
      else await this.step(() => this.#send(answer));
    } catch (error) {
      const failure =
        error instanceof HttpError ? error : new HttpError(500, WIRE_ERRORS.handlerFault.message);
      if (failure !== error) logRequestFault(this.#world.logger, error);
      if (this.#hasBegun) this.#response.abort();
      else this.#send(errorReply(failure.status, failure.message));
    } finally {
      this.#reservations.close(this.#reservation);
      if (this.#halfCloseTimer !== null) this.#world.clock.cancelTimer(this.#halfCloseTimer);
    }
  }

  /** Answers a client that ends its input right after the request, as `nc -N` does. */
  allowHalfClose(): void {
    this.#halfCloseEndMs = this.#world.clock.monotonicMs() + HALF_CLOSE_MS;
  }

  /** Counts the memory of the request for a user that the cluster has authenticated. */
  identify(user: string): void {
    const address = this.request.remoteAddress;
    this.#reservation.party = { user, address };
    this.#world.memory.clients.identify(address, user);
  }

  /** Counts memory until the response ends, or returns it if `bytes` is negative. */
  tryCharge(bytes: number): boolean {
    return this.#reservations.take(this.#reservation, bytes) || bytes <= 0;
  }

  /** Like `tryCharge`. @throws HttpError 503 */
  charge(bytes: number): void {
    if (!this.tryCharge(bytes)) throw new HttpError(503, NO_MEMORY);
  }

  /** The body; null if it exceeds `bytesMax`. A later call may ask with a higher limit. */
  async body(bytesMax: number): Promise<Buffer | null> {
    const { clock } = this.#world;
    const isTooLarge = (): boolean => (this.#body?.length ?? 0) > bytesMax;
    this.#wantedBytes = bytesMax;
    this.#chargeBody(0);
    this.#response.holdInput(isTooLarge());
    const giveUp = (): void => this.#stop(408, "timeout while reading the body");
    const timer = clock.startTimer(BODY_TIMEOUT_MS, giveUp);
    try {
      await this.until(() => this.#isBodyComplete || isTooLarge());
    } finally {
      clock.cancelTimer(timer);
    }
    if (isTooLarge()) return null;
    return this.#body ? Buffer.from(this.#body.bytes.buffer, 0, this.#body.length) : Buffer.of();
  }

  /** Waits until `condition` holds. It is checked again after each `wake`. */
  async until(condition: () => boolean): Promise<void> {
    while (!this.signal.aborted && !condition()) {
      await new Promise<void>((resolve) => (this.#wake = resolve));
    }
    this.signal.throwIfAborted();
  }

  /** Makes `until` check its condition. */
  wake(): void {
    this.#wake?.();
  }

  /** Runs `work` within the time slice for requests, in turn with other users and addresses. */
  async step<T>(work: () => T): Promise<T> {
    const { scheduler } = this.#world;
    if (scheduler.hasTime("request")) return work();
    return new Promise((resolve) => {
      const runAsPromise = async (): Promise<T> => work();
      const client = this.#reservation.party.user ?? this.#host;
      const step = (): StepOutcome => {
        resolve(runAsPromise());
        return "done";
      };
      scheduler.add({ step }, "request", client);
    });
  }

  /** Runs each slice of `work` as a `step`. */
  async run<T>(work: Sliced<T>): Promise<T> {
    for (;;) {
      const next = await this.step(() => {
        this.signal.throwIfAborted();
        return work.next();
      });
      if (next.done === true) return next.value;
    }
  }

  /** Sends the head of a response. Its body follows by `write`, until the handler returns. */
  begin(status: number, headers: HttpHeaders): void {
    this.#hasBegun = true;
    this.#response.begin(status, [...this.#headers, ...headers]);
  }

  /** Sends a part of the body. Resolves when the client can take more. */
  write(pieces: Iterable<string>): Promise<void> {
    return this.#writeChunks(chunksOf(pieces));
  }

  onBody(bytes: Uint8Array, start: number, end: number): void {
    if (this.signal.aborted || !this.#chargeBody(end - start)) return;
    this.#body ??= new ByteWriter();
    this.#body.raw(bytes, start, end);
    if (this.#body.length <= this.#wantedBytes) return;
    this.#response.holdInput(true);
    this.wake();
  }

  onEnd(): void {
    this.#isBodyComplete = true;
    this.wake();
  }

  onWritable(): void {
    this.#isBlocked = false;
    this.wake();
  }

  onHalfClose(): boolean {
    const { clock } = this.#world;
    const leftMs = this.#halfCloseEndMs - clock.monotonicMs();
    if (leftMs <= 0) return false;
    this.#halfCloseTimer ??= clock.startTimer(leftMs, () => {
      this.#response.abort();
      this.onAbort();
    });
    return true;
  }

  onAbort(): void {
    this.#stop(400, "unexpected EOF");
  }

  /** A body that is longer than wanted is not parsed yet, so it has no copies. */
  #chargeBody(moreBytes: number): boolean {
    const length = (this.#body?.length ?? 0) + moreBytes;
    const bytes = length > this.#wantedBytes ? length : INPUT_COPIES * length;
    const isCharged = this.tryCharge(bytes - this.#chargedBodyBytes);
    if (isCharged) this.#chargedBodyBytes = bytes;
    else this.#stop(503, NO_MEMORY);
    return isCharged;
  }

  #stop(status: number, reason: string): void {
    this.#abort.abort(new HttpError(status, reason));
    this.wake();
  }

  #send(reply: HttpReply): void {
    this.#response.send({ ...reply, headers: [...this.#headers, ...reply.headers] });
  }

  async #stream({ status, headers, pieces }: StreamedReply): Promise<void> {
    const chunks = chunksOf(pieces);
    const first = await this.step(() => chunks.next());
    if (first.done === true) return this.#send({ status, headers, body: first.value });
    this.begin(status, headers);
    if (this.request.method !== "HEAD") {
      await this.#writeChunk(first.value);
      await this.#writeChunks(chunks);
    }
    this.#response.end();
  }

  async #writeChunks(chunks: Iterator<string, string>): Promise<void> {
    for (;;) {
      const { value, done } = await this.step(() => chunks.next());
      await this.#writeChunk(value);
      if (done === true) return;
    }
  }

  #writeChunk(text: string): Promise<void> {
    this.#reservations.take(this.#reservation, 0);
    this.#isBlocked = !this.#response.write(text);
    return this.until(() => !this.#isBlocked);
  }
}

/** Joins pieces to chunks that are worth one step. Returns the last chunk, which is shorter. */
export function* chunksOf(pieces: Iterable<string>): Generator<string, string> {
  let chunk = "";
  for (const piece of pieces) {
    chunk += piece;
    if (chunk.length < CHUNK_CHARACTERS) continue;
    yield chunk;
    chunk = "";
  }
  return chunk;
}
