import { copyOf, joinBytes } from "../../base/span.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Network } from "../../platform/network.ts";
import { encodeHead, type HeadField } from "../../wire/http1/head.ts";
import { MessageReader } from "../../wire/http1/message-reader.ts";
import { type KeptConnections, Line } from "./kept-connections.ts";
import { hostField, peerAddress } from "./peer-address.ts";

/** Largest answer that is accepted, unless the question names another limit. */
const ANSWER_BYTES_MAX = 128 * 1024 * 1024;

/** A request to another member. */
export interface Question {
  readonly url: string;
  readonly method: "GET" | "POST";
  readonly path: string;
  readonly fields?: readonly HeadField[];
  readonly body?: Uint8Array;
  readonly timeoutMs: number;
  readonly answerBytesMax?: number;
  /** Called when the connection is there and the request leaves. */
  readonly onSent?: () => void;
  /** Where a connection is taken from and left; without this the request has one of its own. */
  readonly kept?: KeptConnections;
}

/** What came back. */
export interface Answer {
  readonly status: number;
  readonly fields: ReadonlyMap<string, string>;
  readonly body: Uint8Array;
}

const NO_BODY = new Uint8Array(0);

/**
 * Sends one request; `done` is called once, with null when there was no answer.
 * Returns what gives the request up; then `done` is not called.
 */
export function ask(
  { clock, network }: { readonly clock: Clock; readonly network: Network },
  question: Question,
  done: (answer: Answer | null) => void,
): () => void {
  const { url, kept } = question;
  const address = peerAddress(url);
  let line: Line | null = null;
  let isOver = false;
  const cancel = (): void => {
    if (isOver) return;
    isOver = true;
    clock.cancelTimer(timer);
    line?.socket.destroy();
  };
  const finish = (answer: Answer | null, isReusable = false): void => {
    if (isOver) return;
    if (isReusable && kept !== undefined) {
      kept.keep(url, line!);
      line = null;
    }
    cancel();
    done(answer);
  };
  const timer = clock.startTimer(question.timeoutMs, () => finish(null));
  if (address === null) {
    clock.defer(() => finish(null));
    return cancel;
  }
  const connected = (opened: Line): void => {
    if (isOver) {
      opened.socket.destroy();
      return;
    }
    line = opened;
    question.onSent?.();
    converse(opened, question, finish);
  };
  const failed = (): void => finish(null);
  const idle = kept?.take(url);
  if (idle === undefined) network.connect(address, (socket) => connected(new Line(socket)), failed);
  else connected(idle);
  return cancel;
}

function converse(
  connection: Line,
  question: Question,
  finish: (answer: Answer | null, isReusable?: boolean) => void,
): void {
  const { answerBytesMax = ANSWER_BYTES_MAX } = question;
  let isReusable = false;
  const parts: Uint8Array[] = [];
  let bytes = 0;
  let head: Pick<Answer, "status" | "fields"> | null = null;
  const reader = new MessageReader(
    {
      onHead: ({ line, fields: answered }) => {
        head = { status: Number(line[1]), fields: answered };
        isReusable = answered.has("content-length") && !answered.has("connection");
      },
      onBody: (chunk, start, end) => {
        bytes += end - start;
        if (bytes > answerBytesMax) finish(null);
        else parts.push(copyOf(chunk, start, end));
      },
      onEnd: () => finish(head === null ? null : { ...head, body: joinBytes(parts) }, isReusable),
      onMalformed: () => finish(null),
    },
    true,
  );
  connection.onData = (chunk) => reader.push(chunk);
  connection.onEnd = (isOrderly) => {
    if (isOrderly) reader.end();
    finish(null);
  };
  send(connection, question);
}

function send({ socket }: Line, question: Question): void {
  const { url, method, path, fields = [], body = NO_BODY, kept } = question;
  const own: HeadField[] = [hostField(url)];
  if (kept === undefined) own.push(["Connection", "close"]);
  if (method === "POST" || body.length > 0) own.push(["Content-Length", String(body.length)]);
  socket.write(encodeHead(`${method} ${path} HTTP/1.1`, [...own, ...fields]));
  if (body.length > 0) socket.write(body);
}
