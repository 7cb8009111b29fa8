import { within } from "../../client/transport/within.ts";
import type { ClientPlatform } from "../../client/index.ts";
import type {
  HttpHeaders,
  HttpListener,
  HttpReply,
  HttpRequest,
  HttpResponse,
} from "../../platform/http.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import { KeyError } from "./errors.ts";
import { textOf } from "./layout.ts";
import type { Logins } from "./logins.ts";
import type { Access } from "./snapshot.ts";

/** Go's limit on a form. The cluster's `--max-request-bytes` limits the value further. */
const BODY_BYTES_MAX = 10 * 1024 * 1024;
/** A stalled upload gives its memory back after this time. */
const BODY_TIMEOUT_MS = 30_000;
/** Estimated memory of a request in flight, without its body and result. */
const REQUEST_BYTES = 4096;
/** etcd's request timeout, with its default election timeout. */
const TIMEOUT_MS = 7000;
const OUT_OF_MEMORY =
  "no memory for this request; retry later, list a smaller directory, or raise the memory limit";

/** What all exchanges share. */
export interface ExchangeParts {
  readonly logins: Logins;
  readonly memory: MemoryAccount;
  readonly platform: ClientPlatform;
}

/** One HTTP request with its response, its caller's rights and the memory that it holds. */
export class Exchange implements HttpListener {
  readonly request: HttpRequest;
  readonly response: HttpResponse;
  readonly #parts: ExchangeParts;
  readonly #cors: HttpHeaders;
  readonly #abort = new AbortController();
  readonly #complete = Promise.withResolvers<void>();
  #body = "";
  #refusal: KeyError | null = null;
  #heldBytes = 0;
  #onWritable: (() => void) | null = null;

  constructor(
    parts: ExchangeParts,
    request: HttpRequest,
    response: HttpResponse,
    cors: HttpHeaders,
  ) {
    this.#parts = parts;
    this.request = request;
    this.response = response;
    this.#cors = cors;
  }

  /** Aborts when the client has left. */
  get signal(): AbortSignal {
    return this.#abort.signal;
  }

  /** The request body, as a byte string. @throws KeyError if there is no memory for it. */
  async body(): Promise<string> {
    this.charge(REQUEST_BYTES);
    const { platform } = this.#parts;
    const timer = platform.startTimer(BODY_TIMEOUT_MS, () => {
      this.#refusal ??= new KeyError("invalidForm", "timeout while reading the body");
      this.#complete.resolve();
    });
    await this.#complete.promise;
    platform.cancelTimer(timer);
    if (this.#refusal !== null) throw this.#refusal;
    // An incomplete body must not be written as a value.
    if (this.signal.aborted) throw new KeyError("invalidForm", "unexpected EOF");
    return this.#body;
  }

  /** Runs `work` with the caller's rights and a time limit; see `Logins.run`. */
  asCaller<T>(work: (access: Access) => Promise<T>): Promise<T> {
    const { logins, platform } = this.#parts;
    const authorization = this.request.headers.get("authorization");
    const limits = { platform, signal: this.signal, timeoutMs: TIMEOUT_MS };
    return within(limits, (signal) => logins.run(authorization, signal, work));
  }

  /** Counts memory until `close`, or returns it if `bytes` is negative. @throws KeyError */
  charge(bytes: number): void {
    const { memory } = this.#parts;
    if (bytes > 0 && memory.usedBytes + bytes > memory.limitBytes) {
      throw new KeyError("internal", OUT_OF_MEMORY);
    }
    memory.take(bytes);
    this.#heldBytes += bytes;
  }

  /** Returns the memory of the exchange. */
  close(): void {
    this.charge(-this.#heldBytes);
    this.#refusal ??= new KeyError("invalidForm", "the request has been answered");
  }

  /** Sends a complete response. */
  send(reply: HttpReply): void {
    this.response.send({ ...reply, headers: [...this.#cors, ...reply.headers] });
  }

  /** Sends the head of a response whose body follows. */
  begin(headers: HttpHeaders): void {
    this.response.begin(200, [...this.#cors, ...headers]);
  }

  /** Sends a part of the body. Resolves when the client can take more, or has left. */
  async write(text: string): Promise<void> {
    if (this.response.write(text) || this.signal.aborted) return;
    await new Promise<void>((resolve) => (this.#onWritable = resolve));
  }

  onBody(bytes: Uint8Array, start: number, end: number): void {
    if (this.#refusal !== null) return;
    try {
      if (this.#body.length + end - start > BODY_BYTES_MAX) {
        throw new KeyError("invalidForm", "http: POST too large");
      }
      this.charge(end - start);
      this.#body += textOf(bytes.subarray(start, end));
    } catch (error) {
      this.#refusal = error as KeyError;
      this.#complete.resolve();
    }
  }

  onEnd(): void {
    this.#complete.resolve();
  }

  onWritable(): void {
    this.#onWritable?.();
  }

  onAbort(): void {
    this.#abort.abort();
    this.#complete.resolve();
    this.#onWritable?.();
  }
}
