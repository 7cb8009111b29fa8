/** gRPC calls to another cluster, on callbacks, so that the simulator can step them. */
import { GrpcCode, isTokenError } from "../client/errors.ts";
import { nodePlatform } from "../client/node-socket.ts";
import type { ClientPlatform, SocketHandler, Target, TlsOptions } from "../client/platform.ts";
import { statusError } from "../client/transport/channel.ts";
import { Connection } from "../client/transport/connection.ts";
import { parseEndpoint } from "../client/transport/endpoint.ts";
import type { CallStatus, LiveCall } from "../client/transport/live-call.ts";
import { METHODS } from "../client/transport/method.ts";
import type { TimerHandle } from "../platform/clock.ts";
import type { ByteSocket } from "../platform/network.ts";
import type { Platform } from "../platform/platform.ts";
import * as pb from "../proto/gen/etcdserverpb.ts";
import { ProtoError } from "../proto/wire.ts";
import type { RemoteCredentials } from "../replica/config.ts";
import { proofOf, URL_PROOF } from "./new-urls.ts";

/** Time limit for connecting, with TLS, to another continent. */
const CONNECT_TIMEOUT_MS = 2000;
/** bcrypt takes a tenth of a second, and the login then goes through the log. */
const LOGIN_TIMEOUT_MS = 5000;
/** Far above the largest entry that `--max-request-bytes` should allow. */
const RECEIVE_BYTES_MAX = 256 * 1024 * 1024;

/** Why a call failed. */
export class CallError {
  readonly code: number;
  readonly message: string;
  /** True if the call certainly had no effect. */
  readonly isUnprocessed: boolean;

  constructor(code: number, message: string, isUnprocessed = false) {
    this.code = code;
    this.message = message;
    this.isUnprocessed = isUnprocessed;
  }
}

/** Receives the events of a call. A handler may throw ProtoError, which ends the call. */
export interface Receiver {
  onMessage(message: Uint8Array): void;
  /** Bytes of a message have arrived, perhaps not all. */
  onData?(): void;
  /** A result of false withholds flow-control credit until `RemoteCall.release`. */
  wantsMore?(): boolean;
  onEnd(error: CallError | null): void;
}

/** A call in flight. After `cancel` its receiver gets nothing more. */
export interface RemoteCall {
  cancel(): void;
  release(): void;
}

/** A method, with the metadata that a call of it has besides the token. */
interface Method {
  readonly path: string;
  readonly metadata?: readonly (readonly [key: string, value: string])[] | undefined;
}

interface Pending extends Method {
  readonly request: Uint8Array;
  readonly receiver: Receiver;
  live: LiveCall | null;
  /** `failing`: the call's connection is gone, and its receiver is about to get the error. */
  state: "ready" | "loggingIn" | "failing";
  timer: TimerHandle;
  /** A call is repeated once after a login, unless it has had a response. */
  mayLogIn: boolean;
}

/** Why `url` cannot be dialled, or null. */
export function urlProblem(url: string): string | null {
  try {
    parseEndpoint(url, false);
    return null;
  } catch (error) {
    return (error as RangeError).message;
  }
}

/** One connection to one of several URLs of a cluster. No callback runs inside a method. */
export class Remote {
  /** The cluster's URLs. A change takes effect with the next connection. */
  urls: readonly string[];
  readonly #platform: Platform;
  readonly #credentials: RemoteCredentials;
  readonly #calls = new Set<Pending>();
  #connection: Connection | null = null;
  #at: number;
  #token = "";
  #isLoggingIn = false;
  #isClosed = false;

  constructor(platform: Platform, credentials: RemoteCredentials, urls: readonly string[]) {
    this.#platform = platform;
    this.#credentials = credentials;
    this.urls = urls;
    this.#at = platform.random.uint32();
  }

  /** The URL of the present connection, or else of the next one. */
  get url(): string {
    return this.#connection?.endpoint.text ?? this.urls[this.#at % this.urls.length] ?? "";
  }

  /** The number of calls in flight. */
  get callCount(): number {
    return this.#calls.size;
  }

  /** Replaces the URLs. The next connection goes to `first`. */
  use(urls: readonly string[], first: string): void {
    this.urls = urls;
    this.#at = Math.max(0, urls.indexOf(first));
  }

  /** The metadata for a call that names `urls` for the other cluster to dial. */
  vouchFor(urls: readonly string[]): Method["metadata"] {
    const proof = proofOf(this.#platform, this.#credentials, urls);
    return proof === null ? [] : [[URL_PROOF, proof]];
  }

  /** Makes a unary call. `decode` may throw ProtoError. */
  call<T>(
    { timeoutMs, ...method }: Method & { readonly timeoutMs: number },
    request: Uint8Array,
    decode: (bytes: Uint8Array, start: number, end: number) => T,
    done: (result: T | CallError) => void,
  ): void {
    let result: T | CallError = new CallError(GrpcCode.internal, "an answer without a message");
    const call = this.#add(method, request, {
      onMessage: (message) => void (result = decode(message, 0, message.length)),
      onEnd: (error) => done(error ?? result),
    });
    if (this.#isClosed) return;
    call.timer = this.#platform.clock.startTimer(timeoutMs, () => {
      call.live?.abandon();
      const error = new CallError(GrpcCode.deadlineExceeded, "no answer in time", !call.live);
      this.#end(call, error);
    });
  }

  /** Makes a call with any number of responses. */
  stream(path: string, request: Uint8Array, receiver: Receiver): RemoteCall {
    const call = this.#add({ path }, request, receiver);
    return {
      cancel: () => {
        if (this.#calls.delete(call)) call.live?.abandon();
      },
      release: () => call.live?.release(),
    };
  }

  #add(method: Method, request: Uint8Array, receiver: Receiver): Pending {
    const initial = { live: null, state: "ready", timer: 0, mayLogIn: true } as const;
    const call: Pending = { ...method, request, receiver, ...initial };
    if (!this.#isClosed) this.#calls.add(call);
    this.#platform.clock.defer(() => this.#start(call));
    return call;
  }

  /** Fails the calls in flight, and uses the next URL from now on. */
  rotate(reason = "another member is tried"): void {
    const connection = this.#connection;
    this.#connection = null;
    this.#at += 1;
    const calls = [...this.#calls];
    for (const call of calls) call.state = "failing";
    for (const { live } of calls) live?.abandon();
    connection?.close();
    this.#platform.clock.defer(() => {
      for (const call of calls) {
        this.#end(call, new CallError(GrpcCode.unavailable, reason, call.live === null));
      }
    });
  }

  /** Closes the connection. No callback runs afterwards. */
  close(): void {
    this.#isClosed = true;
    for (const { timer } of this.#calls) this.#platform.clock.cancelTimer(timer);
    this.#calls.clear();
    this.#connection?.close();
  }

  #start(call: Pending): void {
    if (!this.#calls.has(call) || call.live !== null || call.state !== "ready") return;
    const problem = this.#connection === null ? urlProblem(this.url) : null;
    if (problem !== null || this.urls.length === 0)
      return this.rotate(problem ?? "no URL is known");
    const connection = (this.#connection ??= this.#connect());
    const { path, metadata = [], request: message, receiver } = call;
    call.live = connection.start(
      {
        path,
        extraFields: this.#token === "" ? metadata : [...metadata, ["token", this.#token]],
        message,
        isOpen: false,
        hasBackpressure: receiver.wantsMore !== undefined,
      },
      {
        onMessage: (bytes) => this.#received(call, bytes),
        onData: () => receiver.onData?.(),
        wantsMore: () => receiver.wantsMore?.() ?? true,
        onEnd: (status) => this.#ended(call, status),
      },
    );
  }

  #received(call: Pending, message: Uint8Array): void {
    if (!this.#calls.has(call)) return;
    call.mayLogIn = false;
    try {
      call.receiver.onMessage(message);
    } catch (error) {
      if (!(error instanceof ProtoError)) throw error;
      call.live?.fail(GrpcCode.internal, `a malformed answer: ${error.message}`);
    }
  }

  #ended(call: Pending, { code, message, unprocessed }: CallStatus): void {
    if (code === GrpcCode.ok) return this.#end(call, null);
    const isRefused = isTokenError(statusError(code, message));
    if (!isRefused || !call.mayLogIn || this.#credentials.user === "") {
      return this.#end(call, new CallError(code, message, unprocessed || isRefused));
    }
    call.live = null;
    call.mayLogIn = false;
    call.state = "loggingIn";
    if (!this.#isLoggingIn) this.#logIn();
  }

  #logIn(): void {
    const finish = (result: pb.AuthenticateResponse | CallError): void => {
      this.#isLoggingIn = false;
      if (!(result instanceof CallError)) this.#token = result.token;
      for (const call of [...this.#calls].filter(({ state }) => state === "loggingIn")) {
        call.state = "ready";
        if (!(result instanceof CallError)) this.#start(call);
        else this.#end(call, new CallError(result.code, `cannot log in: ${result.message}`, true));
      }
    };
    this.#token = "";
    let password: string;
    try {
      password = this.#credentials.readPassword?.() ?? "";
    } catch (error) {
      return finish(new CallError(GrpcCode.unavailable, (error as Error).message));
    }
    this.#isLoggingIn = true;
    const request = pb.encodeAuthenticateRequestToBytes({ name: this.#credentials.user, password });
    const method = { path: METHODS.authenticate.path, timeoutMs: LOGIN_TIMEOUT_MS };
    this.call(method, request, pb.decodeAuthenticateResponse, finish);
  }

  #end(call: Pending, error: CallError | null): void {
    this.#platform.clock.cancelTimer(call.timer);
    if (this.#calls.delete(call)) call.receiver.onEnd(error);
  }

  #connect(): Connection {
    const { certFile, keyFile, trustedCaFile: caFile } = this.#credentials;
    const files = Object.entries({ certFile, keyFile, caFile }).filter(([, path]) => path !== "");
    const startAll = (): void => {
      for (const call of this.#calls) this.#start(call);
    };
    const connection: Connection = new Connection(
      {
        platform: clientPlatformOf(this.#platform),
        endpoint: parseEndpoint(this.url, files.length > 0),
        tls: Object.fromEntries(files),
        keepalive: null,
        connectTimeoutMs: CONNECT_TIMEOUT_MS,
        maxReceiveBytes: RECEIVE_BYTES_MAX,
      },
      {
        onReady: startAll,
        onFree: () => {
          // Only calls beyond the server's limit of streams still wait.
          if (this.#calls.size > connection.liveCalls) startAll();
        },
        onGone: (reason) => {
          if (this.#connection === connection && !this.#isClosed) this.rotate(reason);
        },
        onClosed: () => {},
      },
    );
    return connection;
  }
}

/** TLS uses the client library's sockets, which read the files again for each connection. */
function clientPlatformOf({ clock, network, random }: Platform): ClientPlatform {
  const connect = (target: Target, tls: TlsOptions | null, handler: SocketHandler) => {
    if (tls !== null) return nodePlatform().connect(target, tls, handler);
    let socket: ByteSocket | null = null;
    let isClosed = false;
    const close = (reason: string): void => {
      if (!isClosed) handler.onClose(reason);
      isClosed = true;
    };
    const connected = (opened: ByteSocket): void => {
      opened.attach({
        onData: (chunk) => handler.onData(chunk),
        onDrain: () => handler.onDrain(),
        onEnd: () => opened.destroy(),
        onClose: (error) => close(error ?? "closed by the server"),
      });
      if (isClosed) return opened.destroy();
      socket = opened;
      handler.onOpen();
    };
    network.connect(target, connected, (error) => close(error.message));
    return {
      write: (bytes: Uint8Array) => socket?.write(bytes) ?? true,
      pause: () => socket?.pause(),
      resume: () => socket?.resume(),
      destroy: () => (socket === null ? clock.defer(() => close("closed")) : socket.destroy()),
    };
  };
  return {
    monotonicMs: () => clock.monotonicMs(),
    startTimer: (delayMs, callback) => clock.startTimer(delayMs, callback),
    cancelTimer: (handle) => clock.cancelTimer(handle),
    defer: (callback) => clock.defer(callback),
    random: () => random.uint32() / 2 ** 32,
    connect,
  };
}
