import type { BufferMessage } from "./ring.ts";

/**
 * Minimum size of a staging buffer, and maximum size of one that is pooled. A staging buffer is a
 * shared-memory copy of bytes that the disk thread cannot access.
 */
const STAGING_BYTES_MIN = 4096;
const STAGING_BYTES_MAX = 1024 * 1024;

/** Bytes of unused staging buffers that are kept; the others are left to the garbage collector. */
const STAGING_IDLE_BYTES_MAX = 4 * 1024 * 1024;

/** Registers shared buffers with the disk thread, and stages bytes that are not shared. */
export class DiskBuffers {
  readonly #send: (message: BufferMessage) => void;
  readonly #ids = new WeakMap<SharedArrayBuffer, number>();
  /**
   * Tells the thread to forget a buffer that is no longer used here, so that its memory is freed.
   */
  readonly #gone: FinalizationRegistry<number>;
  readonly #idle = new Map<number, Uint8Array[]>();
  #idleBytes = 0;
  #nextId = 1;

  constructor(send: (message: BufferMessage) => void) {
    this.#send = send;
    this.#gone = new FinalizationRegistry((id) => send({ id, buffer: null }));
  }

  /** The id of `buffer`; a new buffer is sent to the thread. */
  idOf(buffer: SharedArrayBuffer): number {
    const known = this.#ids.get(buffer);
    if (known !== undefined) return known;
    const id = this.#nextId++;
    this.#ids.set(buffer, id);
    this.#gone.register(buffer, id);
    this.#send({ id, buffer });
    return id;
  }

  /**
   * Copies `bytes[start, end)` to the start of a shared buffer. Pass that to `recycle` when it is
   * not needed any more.
   */
  stage(bytes: Uint8Array, start: number, end: number): Uint8Array {
    const wanted = Math.max(end - start, STAGING_BYTES_MIN);
    const size = 2 ** Math.ceil(Math.log2(wanted));
    const idle = this.#idle.get(size)?.pop();
    if (idle !== undefined) this.#idleBytes -= size;
    const staged = idle ?? new Uint8Array(new SharedArrayBuffer(size));
    staged.set(bytes.subarray(start, end));
    return staged;
  }

  recycle(staged: Uint8Array): void {
    const size = staged.length;
    if (size > STAGING_BYTES_MAX || this.#idleBytes + size > STAGING_IDLE_BYTES_MAX) return;
    this.#idleBytes += size;
    const list = this.#idle.get(size);
    if (list === undefined) this.#idle.set(size, [staged]);
    else list.push(staged);
  }
}
