import { isUtf8 } from "node:buffer";
import { byteText } from "../../../base/text.ts";
import { FRAME_MAGIC, unframe } from "../../../kubernetes/compression.ts";
import { decodeObject } from "../../../kubernetes/decode.ts";
import { kubernetesObject } from "../../../kubernetes/recognize.ts";

/** An API server writes the keys of a custom resource in alphabetical order. */
const JSON_START = '{"apiVersion":';
const PROTOBUF_START = "k8s\0";

/**
 * True if `value` begins as a Kubernetes object, and cannot be decoded as one. An API server fails
 * every list that has such a value, so an undo must never get it from a damaged file.
 */
export function isDamagedObject(value: Uint8Array): boolean {
  const start = byteText(value.subarray(0, JSON_START.length));
  // A frame has a checksum.
  if (start.startsWith(FRAME_MAGIC)) return unframe(value) === "damaged";
  try {
    if (start === JSON_START) {
      JSON.parse(Buffer.from(value).toString());
      return !isUtf8(value);
    }
    if (!start.startsWith(PROTOBUF_START)) return false;
    const object = kubernetesObject(byteText(value));
    if (object !== null) decodeObject(object);
    return object === null;
  } catch (error) {
    if (error instanceof SyntaxError || error instanceof RangeError) return true;
    throw error;
  }
}
