import type { Io } from "../io.ts";

/** A write for each line would be slow, and V8 has no strings above 512 MiB. */
const PIECE_BYTES = 64 * 1024;

/** Prints `head`, the text of each of `values`, and `tail`, in few writes. */
export function printAll<T>(
  io: Io,
  values: readonly T[],
  textOf: (value: T, at: number) => string,
  { head = "", tail = "" } = {},
): void {
  let piece = head;
  for (let at = 0; at < values.length; at++) {
    piece += textOf(values[at]!, at);
    if (piece.length < PIECE_BYTES) continue;
    io.out(piece);
    piece = "";
  }
  piece += tail;
  if (piece !== "") io.out(piece);
}
