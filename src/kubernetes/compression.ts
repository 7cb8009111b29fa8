// Since Kubernetes 1.38, an API server can compress a value before it encrypts it (KEP-6264).
// It stores such a value in a frame:
//
//   bytes 0-3   00 "k8s"
//   byte  4     the algorithm: 0 keeps the object as it is, and 1 is DEFLATE
//   bytes 5-8   the CRC-32C of all other bytes, little-endian
//   the rest    the object; for DEFLATE, its length as a varint and then the raw stream

// Node's zlib is missing in a browser, and a browser's own inflater is asynchronous.
import { Inflate } from "fflate/browser";
import { crc32c, crc32cUpdate } from "../base/crc32c.ts";

/** The first bytes of a frame, as a byte string. */
export const FRAME_MAGIC = "\0k8s";
const ALGORITHM_OFFSET = 4;
const CHECKSUM_OFFSET = 5;
const HEADER_BYTES = 9;
const STORED = 0;
const DEFLATE = 1;
/** An API server compresses no larger object, and inflates none. */
export const INFLATED_BYTES_MAX = 1472 * 1024;
/** The varint of `INFLATED_BYTES_MAX` has this many bytes. */
const LENGTH_BYTES_MAX = 3;
/** DEFLATE expands by at most 1,032 times, so one step of a hostile stream yields about 4 MiB. */
const STEP_BYTES = 4096;

/**
 * The object in a frame, or why there is none. A frame is "damaged" if it fails its checksum. An
 * intact one is "unreadable" if it has a later algorithm, or if no API server has written it.
 */
export type Unframed = Uint8Array | "damaged" | "unreadable";

function hasValidChecksum(frame: Uint8Array): boolean {
  if (frame.length < HEADER_BYTES) return false;
  const stored = new DataView(frame.buffer, frame.byteOffset).getUint32(CHECKSUM_OFFSET, true);
  const ofStart = crc32c(frame, 0, CHECKSUM_OFFSET);
  return stored === crc32cUpdate(ofStart, frame, HEADER_BYTES, frame.length);
}

function inflateExactly(stream: Uint8Array, length: number): Unframed {
  const object = new Uint8Array(length);
  let filled = 0;
  const inflater = new Inflate((part) => {
    if (filled + part.length <= length) object.set(part, filled);
    filled += part.length;
  });
  try {
    for (let at = 0; at < stream.length; at += STEP_BYTES) {
      inflater.push(stream.subarray(at, at + STEP_BYTES), at + STEP_BYTES >= stream.length);
      if (filled > length) break;
    }
  } catch {
    // The library has no class for the errors of a malformed stream.
    return "unreadable";
  }
  return filled === length ? object : "unreadable";
}

function inflate(body: Uint8Array, bytesMax: number): Unframed {
  let length = 0;
  for (const [at, byte] of body.subarray(0, LENGTH_BYTES_MAX).entries()) {
    length |= (byte & 127) << (7 * at);
    if (byte >= 128) continue;
    if (length === 0 || length > Math.min(bytesMax, INFLATED_BYTES_MAX)) break;
    return inflateExactly(body.subarray(at + 1), length);
  }
  return "unreadable";
}

/** Opens a value that begins with `FRAME_MAGIC`. It inflates no more than `bytesMax`. */
export function unframe(frame: Uint8Array, bytesMax = Infinity): Unframed {
  if (!hasValidChecksum(frame)) return "damaged";
  const algorithm = frame[ALGORITHM_OFFSET];
  const body = frame.subarray(HEADER_BYTES);
  if (algorithm === STORED) return body;
  return algorithm === DEFLATE ? inflate(body, bytesMax) : "unreadable";
}
