// JSON replies. Lists are encoded item by item, as fast as the client reads.

import type { StreamedReply } from "../../../edge/http/exchange.ts";
import type { HttpReply } from "../../../platform/http.ts";

/** An answer to which headers can still be added. */
export type Reply = HttpReply | StreamedReply;

/** Success, without a body. */
export const EMPTY: HttpReply = { status: 200, headers: [], body: "" };
/** The answer for a missing key. */
export const NOT_FOUND: HttpReply = { status: 404, headers: [], body: "" };

/** A reply with the concatenation of `parts`, which is JSON. */
export function streamed(...parts: (string | Iterable<string>)[]): StreamedReply {
  function* pieces(): Generator<string> {
    for (const part of parts) yield* typeof part === "string" ? [part] : part;
  }
  return { status: 200, headers: [["Content-Type", "application/json"]], pieces: pieces() };
}

/** A reply with a small value. */
export function json(value: unknown, status = 200): StreamedReply {
  return { ...streamed(JSON.stringify(value)), status };
}

/** A JSON array with the `view` of each row, or with `nameOf` a JSON object. */
export function* items<T>(
  rows: Iterable<T>,
  view: (row: T) => unknown,
  nameOf?: (row: T) => string,
): Generator<string> {
  yield nameOf ? "{" : "[";
  let separator = "";
  for (const row of rows) {
    const name = nameOf ? `${JSON.stringify(nameOf(row))}:` : "";
    yield separator + name + JSON.stringify(view(row));
    separator = ",";
  }
  yield nameOf ? "}" : "]";
}

/** Plain text that a browser never runs, whoever has written it. */
export function plain(status: number, body: string | Uint8Array): HttpReply {
  const headers = [
    ["Content-Type", "text/plain; charset=utf-8"],
    ["X-Content-Type-Options", "nosniff"],
  ] as const;
  return { status, headers, body };
}

/**
 * Lets go of `source`, and so of its rows, as soon as `signal` aborts. A request that has lost its
 * memory may wait long for the step in which it ends.
 */
export function untilAborted(source: Iterator<string>, signal: AbortSignal): Iterable<string> {
  signal.throwIfAborted();
  signal.addEventListener("abort", () => (source = [].values()));
  const next = (): IteratorResult<string> => {
    signal.throwIfAborted();
    return source.next();
  };
  return { [Symbol.iterator]: () => ({ next }) };
}
