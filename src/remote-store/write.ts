// Conditional writes of values up to the server's size limit, for import and undo.

import { isErrorNamed } from "../wire/grpc/error-names.ts";
import { firstOf } from "./scan.ts";
import {
  type ByteString,
  type KeyRevision,
  oneKey,
  type Store,
  type TxnOutcome,
  type Write,
} from "./store.ts";

/** Smaller values are assumed to fit, so that most previews need no probe. */
const PROBED_BYTES_MIN = 16 * 1024;

/** A value was put, but it may have replaced the write of another client. */
export class UncheckedPutError extends Error {}

/** True if a request was refused for its size or for its number of operations. */
export function isTooLarge(error: unknown): boolean {
  return isErrorNamed(error, "TooManyOps", "RequestTooLarge", "MessageTooLarge");
}

/** Finds out which values a server would store, because no call reports --max-request-bytes. */
export class SizeLimit {
  readonly #store: Store;
  #acceptedBytes = PROBED_BYTES_MIN;

  constructor(store: Store) {
    this.#store = store;
  }

  /** False if a put would be refused as too large. Only a size above all accepted ones is sent. */
  async allows(key: ByteString, value: ByteString): Promise<boolean> {
    if (key.length + value.length <= this.#acceptedBytes) return true;
    // A probe has this much more framing than a put. From 2 MiB on, a length takes another byte.
    const framingBytes = key.length + value.length < 2 ** 21 ? 10 : 11;
    try {
      await this.#store.probe(key, "\0".repeat(Math.max(0, value.length - framingBytes)));
    } catch (error) {
      if (isTooLarge(error)) return false;
      // A server that takes no probe, such as a snapshot's, leaves the question to the write.
      if (this.#store.statusOf(error) === undefined) throw error;
    }
    this.#acceptedBytes = key.length + value.length;
    return true;
  }
}

/**
 * Like `Store.txn`, but it also writes a single value that leaves no room for a comparison in its
 * request. That key is compared before and after a plain put. If another client has written it in
 * between, that write is restored. @throws UncheckedPutError, and the errors of the store.
 */
export async function writeIf(
  store: Store,
  expected: readonly KeyRevision[],
  writes: readonly Write[],
): Promise<TxnOutcome> {
  const { key, past } = writes[0]!;
  try {
    return await store.txn(expected, writes);
  } catch (error) {
    const isOnePut = writes.length === 1 && past !== undefined;
    if (!isOnePut || !isErrorNamed(error, "RequestTooLarge", "MessageTooLarge")) throw error;
  }
  const compareAt = async (revision: number) => {
    const kv = await firstOf(store.scan(oneKey(key), revision));
    const found = kv?.modRevision ?? 0;
    const succeeded = expected.every(({ modRevision }) => modRevision === found);
    return { kv, outcome: { succeeded, revision, found: [found] } };
  };
  const before = await compareAt(await store.revision(key));
  if (!before.outcome.succeeded) return before.outcome;
  const revision = await store.put(key, past);
  try {
    const { kv, outcome } = await compareAt(revision - 1);
    if (!outcome.succeeded) {
      await writeIf(store, [{ key, modRevision: revision }], [{ key, past: kv }]);
    }
    return { ...outcome, revision };
  } catch (cause) {
    const risk = "may have replaced another client's write. Check that key's history";
    throw new UncheckedPutError(`the large value put at revision ${revision} ${risk}`, { cause });
  }
}
