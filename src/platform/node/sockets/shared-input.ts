import net from "node:net";
import type { SocketHandler } from "../../network.ts";

/**
 * `write` returns false above this many queued bytes. It is enough for one event-loop iteration of
 * a fast reader (1 ms at 2 Gbit/s). Each stalled reader holds this much memory.
 */
export const WRITE_HIGH_WATER_BYTES = 256 * 1024;

/** Most bytes of one read from a socket, the same as in Node. */
const READ_BYTES = 64 * 1024;

/** All sockets read into this buffer. The handler may use what has arrived until the next read. */
const READ_BUFFER = Buffer.allocUnsafeSlow(READ_BYTES);

/** Views up to this length are cached, because most requests have one of a few sizes. */
const KEPT_VIEW_BYTES = 2048;

/** `views[n]` has the first n bytes. Making a new view takes as long as parsing a frame. */
const VIEWS: (Uint8Array | undefined)[] = new Array(KEPT_VIEW_BYTES + 1).fill(undefined);

/** The start of the buffer that all sockets of this thread read into. */
export function firstBytes(length: number): Uint8Array {
  const view = VIEWS[length];
  if (view !== undefined) return view;
  const made = new Uint8Array(READ_BUFFER.buffer, READ_BUFFER.byteOffset, length);
  if (length <= KEPT_VIEW_BYTES) VIEWS[length] = made;
  return made;
}

/**
 * The `onread` option of a `net.Socket`, which makes all sockets read into one buffer. By default
 * Node allocates 64 KiB per read, shrinks it and passes it through a stream. That costs a fifth of
 * the CPU time of a single small request (docs/design/threads.md#shared-read-buffer).
 */
export class SharedInput implements net.OnReadOpts {
  readonly buffer = READ_BUFFER;
  /** Gets the data; to be set before the socket reads. */
  handler: Pick<SocketHandler, "onData"> | null = null;

  /**
   * Called by the socket with the number of bytes that were read; returns true to go on reading.
   */
  readonly callback = (length: number): boolean => {
    this.handler?.onData(firstBytes(length));
    return true;
  };
}

/** A part of Node's sockets that has no public type. */
interface WithHandle {
  _handle: { useUserBuffer?: unknown } | null;
}

/**
 * Returns a socket that reads the paused connection `accepted` through `input`. Node's servers have
 * no `onread` option, so the handle is moved to a new socket. Falls back to the slower "data"
 * events if this Node version's handles do not support that.
 */
export function withSharedInput(accepted: net.Socket, input: SharedInput): net.Socket {
  const holder = accepted as unknown as WithHandle;
  const handle = holder._handle;
  if (typeof handle?.useUserBuffer !== "function") {
    return accepted.on("data", (chunk: Uint8Array) => input.handler?.onData(chunk));
  }
  holder._handle = null;
  // The types do not have this kind of handle, manualStart and highWaterMark.
  const untyped: object = { handle, manualStart: true, highWaterMark: WRITE_HIGH_WATER_BYTES };
  return new net.Socket({ ...untyped, allowHalfOpen: true, onread: input });
}
