/** Txn requests that make etcd members panic if they are logged as they were sent. */
import { field, message } from "../errors/proto-writer.ts";

/** A nested Txn that deletes all keys, then a put of `a` with `ignore_value`. */
export const DELETE_THEN_KEEP_VALUE: Uint8Array = message(
  [2, field(4, field(2, field(3, message([1, "\0"], [2, "\0"]))))],
  [2, field(2, message([1, "a"], [5, true]))],
);

/** One operation: a Txn nested `depth` messages deep, which a put of `a` replaces in the oneof. */
export function replacedDeepTxn(depth: number): Uint8Array {
  let nested: Uint8Array = new Uint8Array(0);
  for (let level = depth; level > 1; level -= 1) nested = field(level % 2 === 0 ? 2 : 4, nested);
  return field(2, message([4, nested], [2, message([1, "a"], [2, "deep"])]));
}
