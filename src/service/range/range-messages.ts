import { rangeEndSize, writeRangeEnd } from "../../state/kv/range/range-reader.ts";
import { ByteWriter } from "../../base/byte-writer.ts";
import type { RangeRequest } from "../../proto/gen/etcdserverpb.ts";
import { type WireError, WIRE_ERRORS } from "../../rpc/errors.ts";

/** The wire error of a revision that cannot be read. */
export function revisionError(error: "compacted" | "future"): WireError {
  return error === "future" ? WIRE_ERRORS.futureRevision : WIRE_ERRORS.compacted;
}

/** Copies a request, whose views of the socket's buffer are valid only during the call. */
export function copyRequest(request: RangeRequest): RangeRequest {
  return { ...request, key: request.key.slice(), rangeEnd: request.rangeEnd.slice() };
}

/** Bytes of the ends of its range, which a copy of `request` holds. */
export function endsBytes({ key, rangeEnd }: RangeRequest): number {
  return key.length + rangeEnd.length;
}

/** A tail as bytes: more and count. */
export function rangeTail(more: boolean, count: number): Uint8Array {
  const out = new ByteWriter();
  writeRangeEnd(out, more, count);
  return out.bytes.slice(0, rangeEndSize(more, count));
}
