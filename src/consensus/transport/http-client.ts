import { ChunkQueue } from "../../base/chunk-queue.ts";
import { copyOf, joinBytes } from "../../base/span.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Network } from "../../platform/network.ts";
import { encodeHead, type HeadField } from "../../wire/http1/head.ts";
import { Http1Reader } from "../../wire/http1/message-reader.ts";
import { type Dial, type IdleConnections, ReusableConnection } from "./idle-connections.ts";
import { closedEarly, dialPeer, hostField } from "./peer-address.ts";
import { CAPABILITIES_FIELD } from "./identity.ts";

/** The default limit for a response body. It must hold the keys of a large lease. */
const RESPONSE_BYTES_MAX = 128 * 1024 * 1024;

/** A request to another member. */
export interface PeerRequest {
  readonly url: string;
  readonly method: "GET" | "POST";
  readonly path: string;
  readonly fields?: readonly HeadField[];
  readonly body?: Uint8Array;
  readonly timeoutMs: number;
  readonly responseBytesMax?: number;
  /** Called when the connection is established, just before the request is written. */
  readonly onSent?: () => void;
  /** Called with the cause, before a request ends without a response. */
  readonly onFailure?: (cause: string, url: string) => void;
  /** The connection pool. Without one, the request opens and closes its own connection. */
  readonly pool?: IdleConnections;
}

/** A complete HTTP response. Field names are in lower case. */
export interface PeerResponse {
  readonly status: number;
  readonly fields: ReadonlyMap<string, string>;
  readonly body: Uint8Array;
}

const NO_BODY = new Uint8Array(0);

/**
 * Sends one HTTP request to a peer. `done` is called once, with null if there was no valid
 * response. Returns a function that cancels the request without calling `done`.
 */
export function sendRequest(
  platform: { readonly clock: Clock; readonly network: Network },
  request: PeerRequest,
  done: (answer: PeerResponse | null) => void,
): () => void {
  const { url, pool } = request;
  const { clock } = platform;
  let connection: ReusableConnection | null = null;
  let isOver = false;
  let cause: string | undefined;
  const cancel = (): void => {
    if (isOver) return;
    isOver = true;
    clock.cancelTimer(timer);
    if (pool === undefined) connection?.socket.destroy();
    else if (connection === null) pool.withdraw(borrower);
    else pool.discard(connection);
  };
  const finish = (answer: PeerResponse | null, isReusable = false): void => {
    if (isOver) return;
    if (isReusable && pool !== undefined) {
      pool.keep(url, connection!);
      connection = null;
    }
    cancel();
    if (answer === null) request.onFailure?.(cause ?? closedEarly(url), url);
    done(answer);
  };
  const failed = ({ message }: { readonly message: string }): void => {
    cause = message;
    finish(null);
  };
  const timer = clock.startTimer(request.timeoutMs, () => failed({ message: "no answer" }));
  const connected = (opened: ReusableConnection): void => {
    if (isOver) {
      opened.socket.destroy();
      return;
    }
    connection = opened;
    request.onSent?.();
    exchange(opened, request, finish);
  };
  const borrower = { connected, failed };
  const dial: Dial = (onSocket, onError) => dialPeer(platform, url, onSocket, onError);
  if (pool === undefined) dial((socket) => connected(new ReusableConnection(socket)), failed);
  else pool.borrow(url, dial, borrower);
  return cancel;
}

function exchange(
  connection: ReusableConnection,
  request: PeerRequest,
  finish: (answer: PeerResponse | null, isReusable?: boolean) => void,
): void {
  const { responseBytesMax = RESPONSE_BYTES_MAX } = request;
  let isReusable = false;
  const parts = new ChunkQueue();
  let bytes = 0;
  let head: Pick<PeerResponse, "status" | "fields"> | null = null;
  const reader = new Http1Reader(
    {
      onHead: ({ line, fields: answered }) => {
        head = { status: Number(line[1]), fields: answered };
        isReusable = answered.has("content-length") && !answered.has("connection");
      },
      onBody: (chunk, start, end) => {
        bytes += end - start;
        if (bytes > responseBytesMax) finish(null);
        else parts.push(copyOf(chunk, start, end));
      },
      onEnd: () =>
        finish(head === null ? null : { ...head, body: joinBytes(parts.shiftAll()) }, isReusable),
      onMalformed: () => finish(null),
    },
    true,
  );
  connection.onData = (chunk) => reader.push(chunk);
  connection.onEnd = (isOrderly) => {
    if (isOrderly) reader.end();
    finish(null);
  };
  send(connection, request);
}

function send({ socket }: ReusableConnection, request: PeerRequest): void {
  const { url, method, path, fields = [], body = NO_BODY, pool } = request;
  const own: HeadField[] = [hostField(url), CAPABILITIES_FIELD];
  if (pool === undefined) own.push(["Connection", "close"]);
  if (method === "POST" || body.length > 0) own.push(["Content-Length", String(body.length)]);
  socket.write(encodeHead(`${method} ${path} HTTP/1.1`, [...own, ...fields]));
  if (body.length > 0) socket.write(body);
}
