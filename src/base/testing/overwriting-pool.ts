import { BufferPool } from "../buffer-pool.ts";

/** A pool that overwrites each buffer that it gets back. */
export function overwritingPool(freeBytesMax?: number): BufferPool {
  const pool = new BufferPool(freeBytesMax);
  pool.overwrites = true;
  return pool;
}
