import { isUtf8 } from "node:buffer";
import { byteText } from "../../../base/text.ts";
import { FRAME_MAGIC, unframe } from "../../../kubernetes/compression.ts";
import { decodeObject } from "../../../kubernetes/decode.ts";
import { inspectValue } from "../../../kubernetes/inspect.ts";
import { parseKubernetesKey } from "../../../kubernetes/keys.ts";
import { hasKubernetesMagic, isOpaque, kubernetesObject } from "../../../kubernetes/recognize.ts";

/** An API server writes the keys of a custom resource in alphabetical order. */
const JSON_START = '{"apiVersion":';
const PROTOBUF_START = "k8s\0";

/**
 * Returns a test that is true for a Kubernetes object that cannot be decoded. An API server fails
 * every list that has such a value, so an undo must never get it from a damaged file.
 *
 * Give it the changes of one file, oldest first. If damage has hit the start of a value, only the
 * key shows that it was an object. Other programs use such keys too, so keys count only after a
 * first object of an API server.
 */
export function damagedObjectTest(): (kv: { key: Uint8Array; value: Uint8Array }) => boolean {
  const resources = new Set<string>();
  return ({ key, value }) => {
    if (isDamagedObject(value)) return true;
    const resource = parseKubernetesKey(byteText(key))?.resource;
    if (resource === undefined) return false;
    const start = byteText(value.subarray(0, JSON_START.length));
    if (start === JSON_START || hasKubernetesMagic(start) || isOpaque(start)) {
      resources.add(resource);
      return false;
    }
    if (resources.size === 0) return false;
    // The folder of a custom resource begins with its group, which has a dot.
    if (resource.includes(".")) resources.add(resource);
    return inspectValue(key, value, resources).state === "damaged";
  };
}

/** True if `value` begins as a Kubernetes object, and cannot be decoded as one. */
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
