// A request is decoded in one step, often before its caller is known. The cost of that step grows
// with the number of fields, and protobuf lets any field occur a million times in one request.

import type { Sliced } from "../base/sliced.ts";
import { messageDescriptors } from "../proto/gen/descriptors.ts";
import type { MessageDescriptor } from "../proto/json/descriptor.ts";
import { Cursor, enter, leave, malformed, readLength, readUint, skipField } from "../proto/wire.ts";

/** The fields of a request, at all depths. Real requests have a dozen; these take under 1 ms. */
export const FIELDS_MAX = 4096;
/** What each compare or operation of a transaction adds. A range with all its options needs 15. */
export const FIELDS_PER_PART = 20;
/** Invariant: no code decodes more parts of an unknown caller's transaction in one step. */
export const PARTS_PER_STEP = 16_384;

/** The only message whose lists may be long, because it is decoded in steps. */
export const TXN_REQUEST = "etcdserverpb.TxnRequest";

const WireType = { delimited: 2, groupStart: 3, groupEnd: 4 } as const;

/**
 * Whether the request of `type` in `bytes[start, end)` has too many fields. Unknown and duplicate
 * fields count, and so does each byte of a packed list. Only a transaction can take several steps.
 * Nothing decodes a type that has no descriptor.
 * @throws ProtoError if it meets a malformed field.
 */
export function* hasTooManyFields(
  type: string,
  bytes: Uint8Array,
  start: number,
  end: number,
): Sliced<boolean> {
  if (!(type in messageDescriptors)) return false;
  const c = new Cursor(bytes, start, end);
  const enclosing: { fields: MessageDescriptor; end: number }[] = [];
  const txnFields = messageDescriptors[TXN_REQUEST];
  let fields = messageDescriptors[type]!;
  let left = FIELDS_MAX;
  let parts = 0;
  let openGroups = 0;
  while (left >= 0) {
    if (c.pos === c.end) {
      const outer = enclosing.pop();
      if (outer === undefined) return false;
      if (openGroups > 0) malformed();
      leave(c, outer.end);
      fields = outer.fields;
      continue;
    }
    left -= 1;
    const tag = readUint(c);
    const wireType = tag % 8;
    const isKnown = wireType === WireType.delimited && openGroups === 0;
    const field = isKnown ? fields.find(({ number }) => 8 * number + wireType === tag) : undefined;
    if (field?.message !== undefined) {
      if (fields === txnFields) {
        // Small parts save nothing up for a large one.
        left = Math.min(FIELDS_MAX, left + FIELDS_PER_PART);
        if (parts > 0 && parts % PARTS_PER_STEP === 0) yield;
        parts += 1;
      }
      enclosing.push({ fields, end: enter(c, readUint(c)) });
      fields = messageDescriptors[field.message]!;
    } else if (field?.repeated === true && field.kind !== "bytes" && field.kind !== "string") {
      const length = readLength(c);
      c.pos += length;
      left -= length;
    } else if (wireType === WireType.groupStart) openGroups += 1;
    else if (wireType === WireType.groupEnd && openGroups > 0) openGroups -= 1;
    else skipField(c, wireType);
  }
  return true;
}
