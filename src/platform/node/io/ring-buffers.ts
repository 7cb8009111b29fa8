import { BufferPool } from "../../../base/buffer-pool.ts";

/** As much as the connections of a thread read ahead, and the write windows of two connections. */
const FREE_BYTES_MAX = 4 * 1024 * 1024;

/** True if a test has asked this process for `BufferPool.overwrites`. */
export function overwritesBuffers(): boolean {
  return process.env["SKEIN_OVERWRITE_BUFFERS"] === "1";
}

/** A pool for the data that one thread takes out of a ring. */
export function newRingBuffers(): BufferPool {
  const pool = new BufferPool(FREE_BYTES_MAX);
  pool.overwrites = overwritesBuffers();
  return pool;
}
