import type { ClientHttp2Session } from "node:http2";
import { message, parse, type Value } from "../errors/proto-writer.ts";
import { MessageStream } from "./message-stream.ts";

/** Path of the Watch method. */
export const WATCH_PATH = "/etcdserverpb.Watch/Watch";

/** The fields of a create request, named as in the protocol. */
export interface CreateFields {
  readonly key: string;
  readonly rangeEnd?: string;
  readonly startRevision?: number | bigint;
  readonly progressNotify?: boolean;
  readonly filters?: readonly number[];
  readonly prevKv?: boolean;
  readonly watchId?: number | bigint;
  readonly fragment?: boolean;
}

/** Encodes a WatchRequest that creates a watcher. */
export function createRequest(fields: CreateFields): Uint8Array {
  const filters = (fields.filters ?? []).map((filter): readonly [number, Value] => [5, filter]);
  const create = message(
    [1, fields.key],
    [2, fields.rangeEnd],
    [3, fields.startRevision],
    [4, fields.progressNotify],
    ...filters,
    [6, fields.prevKv],
    [7, fields.watchId],
    [8, fields.fragment],
  );
  return message([1, create]);
}

/** Encodes a WatchRequest that cancels a watcher. */
export function cancelRequest(watchId: bigint): Uint8Array {
  return message([2, message([1, watchId])]);
}

/** Encodes a WatchRequest for a progress report. */
export function progressRequest(): Uint8Array {
  return message([3, new Uint8Array(0)]);
}

/** The parts of a response that clients may rely on. */
export interface Response {
  readonly watchId: bigint;
  /** Everything except the events and the ids of cluster, member and term, as text. */
  readonly head: string;
  readonly events: readonly string[];
  /** True for the answer to a create request, also if it was refused. */
  readonly isCreated: boolean;
  readonly isFragment: boolean;
  readonly bytes: number;
}

/** One Watch call. Keeps all responses, decoded by `read`. */
export class WatchCall<Told> {
  readonly responses: Told[] = [];
  readonly #stream: MessageStream;

  constructor(session: ClientHttp2Session, read: (bytes: Uint8Array) => Told) {
    this.#stream = new MessageStream(session, WATCH_PATH, (bytes) => {
      this.responses.push(read(bytes));
    });
  }

  /** Code and text of the status when the call has ended. */
  get status(): string | null {
    return this.#stream.status;
  }

  set status(text: string | null) {
    this.#stream.status = text;
  }

  send(request: Uint8Array): void {
    this.#stream.send(request);
  }

  close(): void {
    this.#stream.close();
  }
}

/** Decodes a response into what the watch suite compares. */
export function readResponse(bytes: Uint8Array): Response {
  const fields = parse(bytes);
  const header = parse(bytesOf(fields.get(1)?.[0]));
  const watchId = BigInt.asIntN(64, (fields.get(2)?.[0] as bigint) ?? 0n);
  const parts = [`revision ${header.get(3)?.[0] ?? 0n}`];
  if (fields.has(3)) parts.push("created");
  if (fields.has(4)) parts.push("canceled");
  if (fields.has(5)) parts.push(`compacted at ${fields.get(5)![0]}`);
  if (fields.has(6)) parts.push(`because ${textOf(fields.get(6)![0])}`);
  if (fields.has(7)) parts.push("fragment");
  const events = (fields.get(11) ?? []).map((event) => readEvent(bytesOf(event)));
  const head = parts.join(", ");
  const flags = { isCreated: fields.has(3), isFragment: fields.has(7) };
  return { watchId, head, events, ...flags, bytes: bytes.length };
}

function readEvent(bytes: Uint8Array): string {
  const fields = parse(bytes);
  const type = fields.get(1)?.[0] === 1n ? "DELETE" : "PUT";
  const prev = fields.has(3) ? ` before: ${readKeyValue(bytesOf(fields.get(3)![0]))}` : "";
  return `${type} ${readKeyValue(bytesOf(fields.get(2)?.[0]))}${prev}`;
}

function readKeyValue(bytes: Uint8Array): string {
  const fields = parse(bytes);
  const number = (at: number): bigint => (fields.get(at)?.[0] as bigint) ?? 0n;
  const value = textOf(fields.get(5)?.[0]);
  const shown = value.length > 40 ? `${value.length} bytes` : value;
  const numbers = `created ${number(2)} mod ${number(3)} version ${number(4)} lease ${number(6)}`;
  return `${textOf(fields.get(1)?.[0])}=${shown} ${numbers}`;
}

function bytesOf(value: bigint | Uint8Array | undefined): Uint8Array {
  return value instanceof Uint8Array ? value : new Uint8Array(0);
}

function textOf(value: bigint | Uint8Array | undefined): string {
  return Buffer.from(bytesOf(value)).toString("latin1");
}
