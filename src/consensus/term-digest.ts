import { crc32cUpdate } from "../base/crc32c.ts";

/**
 * The identity of a Raft term: an unsigned 32-bit checksum of its first request, and of that
 * request's index. Members that were wiped, rolled back or restored use terms and indexes again.
 * But every such fork begins with an election, and every request has a unique id.
 */
export type TermDigest = number;

/** The digest of the term that begins with `request`. With `earlier`, it covers those terms too. */
export function termDigest(
  index: number,
  request: Uint8Array,
  earlier: TermDigest = 0,
): TermDigest {
  return crc32cUpdate((earlier + index) >>> 0, request, 0, request.length) >>> 0;
}
