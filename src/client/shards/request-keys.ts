// Finds the keys in an encoded request. The proxy does this before a member has seen the caller's
// token, so the work is bounded, which that of the decoders is not.
import { Cursor, ProtoError, readLength, readTag, skipField } from "../../proto/wire.ts";

/** Enough for a transaction of 128 puts, the default `--max-txn-ops`. It also bounds the depth. */
const FIELDS_MAX = 1024;
const LENGTH_DELIMITED = 2;

type Message = "range" | "put" | "delete" | "txn" | "compare" | "op";

/** The fields that lead to keys, by their numbers in etcdserverpb.proto. */
const FIELDS: Readonly<Record<Message, Partial<Record<number, Message | "key" | "rangeEnd">>>> = {
  range: { 1: "key", 2: "rangeEnd" },
  put: { 1: "key" },
  delete: { 1: "key", 2: "rangeEnd" },
  txn: { 1: "compare", 2: "op", 3: "op" },
  compare: { 3: "key", 64: "rangeEnd" },
  op: { 1: "range", 2: "put", 3: "delete", 4: "txn" },
};

/** The request of each method that can be routed. */
export const ROUTED_REQUESTS: ReadonlyMap<string, Message> = new Map([
  ["/etcdserverpb.KV/Range", "range"],
  ["/etcdserverpb.KV/Put", "put"],
  ["/etcdserverpb.KV/DeleteRange", "delete"],
  ["/etcdserverpb.KV/Txn", "txn"],
]);

interface Found {
  /** Views of the request. */
  readonly keys: Uint8Array[];
  mayWrite: boolean;
  fields: number;
}

/** Null if the request names a range or no key, has too many fields, or is malformed. */
export function keysOf(message: Message, request: Uint8Array): Readonly<Found> | null {
  const found: Found = { keys: [], mayWrite: false, fields: 0 };
  try {
    const isComplete = collect(message, new Cursor(request, 0, request.length), found);
    return isComplete && found.keys.length > 0 ? found : null;
  } catch (error) {
    if (error instanceof ProtoError) return null;
    throw error;
  }
}

function collect(message: Message, cursor: Cursor, found: Found): boolean {
  found.mayWrite ||= message === "put" || message === "delete";
  while (cursor.pos < cursor.end) {
    if (++found.fields > FIELDS_MAX) return false;
    const tag = readTag(cursor);
    const field = (tag & 7) === LENGTH_DELIMITED ? FIELDS[message][tag >>> 3] : undefined;
    if (field === undefined) {
      skipField(cursor, tag);
      continue;
    }
    const length = readLength(cursor);
    const { bytes, pos } = cursor;
    cursor.pos += length;
    if (field === "key") found.keys.push(bytes.subarray(pos, cursor.pos));
    else if (field === "rangeEnd") {
      if (length > 0) return false;
    } else if (!collect(field, new Cursor(bytes, pos, cursor.pos), found)) return false;
  }
  return true;
}
