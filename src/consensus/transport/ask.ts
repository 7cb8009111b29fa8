import { copyOf, joinBytes } from "../../base/span.ts";
import type { Clock } from "../../platform/clock.ts";
import type { ByteSocket, Network } from "../../platform/network.ts";
import { encodeHead, type HeadField } from "../../wire/http1/head.ts";
import { MessageReader } from "../../wire/http1/message-reader.ts";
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
}

/** What came back. */
export interface Answer {
  readonly status: number;
  readonly fields: ReadonlyMap<string, string>;
  readonly body: Uint8Array;
}

const NO_BODY = new Uint8Array(0);

/**
 * Sends one request on a connection of its own; `done` is called once, with null when there was no
 * answer. Returns what gives the request up; then `done` is not called.
 */
export function ask(
  { clock, network }: { readonly clock: Clock; readonly network: Network },
  question: Question,
  done: (answer: Answer | null) => void,
): () => void {
  const address = peerAddress(question.url);
  let socket: ByteSocket | null = null;
  let isOver = false;
  const cancel = (): void => {
    if (isOver) return;
    isOver = true;
    clock.cancelTimer(timer);
    socket?.destroy();
  };
  const finish = (answer: Answer | null): void => {
    if (isOver) return;
    cancel();
    done(answer);
  };
  const timer = clock.startTimer(question.timeoutMs, () => finish(null));
  if (address === null) {
    clock.defer(() => finish(null));
    return cancel;
  }
  const connected = (opened: ByteSocket): void => {
    if (isOver) {
      opened.destroy();
      return;
    }
    socket = opened;
    question.onSent?.();
    converse(opened, question, finish);
  };
  network.connect(address, connected, () => finish(null));
  return cancel;
}

function converse(
  socket: ByteSocket,
  { url, method, path, fields = [], body = NO_BODY, answerBytesMax = ANSWER_BYTES_MAX }: Question,
  finish: (answer: Answer | null) => void,
): void {
  const parts: Uint8Array[] = [];
  let bytes = 0;
  let head: Pick<Answer, "status" | "fields"> | null = null;
  const reader = new MessageReader(
    {
      onHead: ({ line, fields: answered }) => {
        head = { status: Number(line[1]), fields: answered };
      },
      onBody: (chunk, start, end) => {
        bytes += end - start;
        if (bytes > answerBytesMax) finish(null);
        else parts.push(copyOf(chunk, start, end));
      },
      onEnd: () => finish(head === null ? null : { ...head, body: joinBytes(parts) }),
      onMalformed: () => finish(null),
    },
    true,
  );
  socket.attach({
    onData: (chunk) => reader.push(chunk),
    onDrain: () => {},
    onEnd: () => {
      reader.end();
      finish(null);
    },
    onClose: () => finish(null),
  });
  const own: HeadField[] = [hostField(url), ["Connection", "close"]];
  if (method === "POST" || body.length > 0) own.push(["Content-Length", String(body.length)]);
  socket.write(encodeHead(`${method} ${path} HTTP/1.1`, [...own, ...fields]));
  if (body.length > 0) socket.write(body);
}
