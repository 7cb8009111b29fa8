import net from "node:net";
import type { SocketHandler } from "../network.ts";

/**
 * Bytes that are queued in the process before `write` returns false. This keeps a fast reader busy
 * for a turn of the event loop (2 Gbit/s for 1 ms). A reader that stalls costs this memory, too.
 */
export const WRITE_HIGH_WATER_BYTES = 256 * 1024;

/** Most bytes of one read from a socket, the same as in Node. */
const READ_BYTES = 64 * 1024;

/** All sockets read into this buffer. The handler may use what has arrived until the next read. */
const shared = Buffer.allocUnsafeSlow(READ_BYTES);

/**
 * Views of the first bytes, up to this length, are kept for the next read: most requests have one
 * of few sizes.
 */
const KEPT_VIEW_BYTES = 2048;

/** `views[n]` has the first n bytes. Making a new view takes as long as parsing a frame. */
const views: (Uint8Array | undefined)[] = new Array(KEPT_VIEW_BYTES + 1).fill(undefined);

function firstBytes(length: number): Uint8Array {
  const view = views[length];
  if (view !== undefined) return view;
  const made = new Uint8Array(shared.buffer, shared.byteOffset, length);
  if (length <= KEPT_VIEW_BYTES) views[length] = made;
  return made;
}

/**
 * The input of one socket, for the option `onread` of `net.Socket`: all sockets read into one
 * buffer. Otherwise Node allocates 64 KiB for every read, shortens them, and passes the data
 * through a stream. That takes a fifth of the CPU time of a small request that comes alone
 * (docs/decisions/0005-shared-read-buffer.md).
 */
export class SharedInput implements net.OnReadOpts {
  readonly buffer = shared;
  /** Gets the data; to be set before the socket reads. */
  handler: SocketHandler | null = null;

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
 * A socket with the connection of `accepted`, which must be paused, that reads through `input`.
 * Servers of Node have no option `onread`, so the connection's handle moves to a new socket. If
 * this version of Node has no such handles, the events of the stream are used, which is slower.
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
