import { DiskWait } from "../platform/disk-reads.ts";
import type { WireError } from "./errors.ts";
import { PartsSource } from "./parts.ts";
import type { ByteSource } from "./rpc.ts";

/** Reads the remaining `bytes` of a source at once and releases it. Null if the source fails. */
export function drainSource(source: ByteSource, bytes: number): Uint8Array | null {
  const all = new Uint8Array(bytes);
  let count = 0;
  for (let at = 0; at < bytes && count >= 0; at += count) count = source.read(all, at, bytes - at);
  source.release();
  return count < 0 ? null : all;
}

/** Enough for the largest response header (46 bytes) and the field after it. */
const RESPONSE_HEAD_BYTES = 64;

/** Wraps a source, and calls `onHead` once its first RESPONSE_HEAD_BYTES have been read. */
export function tapHead(
  source: ByteSource,
  totalBytes: number,
  onHead: (head: Uint8Array) => void,
): ByteSource {
  const head = new Uint8Array(Math.min(totalBytes, RESPONSE_HEAD_BYTES));
  let length = 0;
  return {
    read(into, at, maxBytes) {
      const count = source.read(into, at, maxBytes);
      const wanted = Math.min(count, head.length - length);
      if (wanted <= 0) return count;
      head.set(into.subarray(at, at + wanted), length);
      length += wanted;
      if (length === head.length) onHead(head);
      return count;
    },
    release: () => source.release(),
    isInMemory: source.isInMemory === true,
    get failure() {
      return source.failure;
    },
  };
}

/** See `DiskReads.attempt`. */
type Attempt = (read: () => number) => number | DiskWait;

/**
 * A message that a front end is pulling from a service. Sources read from the store, and a slow
 * client can outlive the store, so this wrapper can disconnect the front end from the source.
 */
export class PulledMessage implements ByteSource {
  remainingBytes: number;
  #source: ByteSource | null;
  #failure: WireError | undefined;
  readonly #onDisconnect: () => void;
  readonly #attempt: Attempt;
  #wake: (() => void) | null = null;
  #wait: DiskWait | null = null;

  /** `onDisconnect` is called once the message no longer uses a source. */
  constructor(
    source: ByteSource,
    totalBytes: number,
    onDisconnect: () => void,
    attempt: Attempt = (read) => read(),
  ) {
    this.#attempt = attempt;
    this.#source = source;
    this.remainingBytes = totalBytes;
    this.#onDisconnect = onDisconnect;
  }

  get failure(): WireError | undefined {
    return this.#source?.failure ?? this.#failure;
  }

  get isInMemory(): boolean {
    return this.#source?.isInMemory === true;
  }

  get isWaiting(): boolean {
    return this.#wait !== null;
  }

  wakeWith(wake: () => void): void {
    this.#wake = wake;
  }

  repeat(): void {
    this.remainingBytes *= 2;
    this.#source?.repeat!();
  }

  readonly #endWait = (): void => {
    if (this.#wait === null) return;
    this.#wait.forget(this.#endWait);
    this.#wait = null;
    this.#wake?.();
  };

  read(into: Uint8Array, at: number, maxBytes: number): number {
    if (this.#wait !== null) return 0;
    const read = (): number => this.#source?.read(into, at, maxBytes) ?? -1;
    const count = this.#wake === null ? read() : this.#attempt(read);
    if (count instanceof DiskWait) {
      this.#wait = count;
      count.listen(this.#endWait);
      return 0;
    }
    if (count > 0) this.remainingBytes -= count;
    return count;
  }

  release(): void {
    this.#wake = null;
    this.fail(this.failure);
  }

  /** Releases the source. Further reads fail with `error`. */
  fail(error: WireError | undefined): void {
    const source = this.#source;
    if (source === null) return;
    this.#source = null;
    this.#failure = error;
    this.#onDisconnect();
    source.release();
    this.#endWait();
  }

  /**
   * Copies the unread part into memory and releases the source. `onFree` is called when the copy
   * is no longer needed. If the source fails, returns false, and reads fail with `error`.
   */
  buffer(onFree: () => void, error: WireError): boolean {
    const rest = drainSource(this.#source!, this.remainingBytes);
    this.#source = new PartsSource([rest ?? new Uint8Array(0)], onFree);
    if (rest === null) this.fail(error);
    return rest !== null;
  }
}
