/** Separates the log entries that all clusters apply from those that concern only one cluster. */
import { RequestField } from "../proto/log-request.ts";
import { peekV2Method } from "../proto/v2-request.ts";
import { Cursor, readLength, readTag, skipField } from "../proto/wire.ts";

const FIELD_HEADER = 100;
/** The fields with lower numbers are InternalRaftRequest.ID and a v2 request. */
const FIELD_FIRST_REQUEST = 3;
const LENGTH_DELIMITED = 2;

/**
 * - `request`: about keys, leases, users, alarms or settings. The primary orders it for all.
 * - `control`: a federationpb.Control.
 * - `local`: about this cluster's members, versions or auth tokens.
 */
export type EntryKind = "request" | "control" | "local";

/** The kind of a normal entry. */
export function kindOf(data: Uint8Array): EntryKind {
  const field = requestFieldOf(data);
  if (field === RequestField.federation) return "control";
  if (field === RequestField.settingsChange) return "request";
  const isLocal = field >= RequestField.clusterVersionSet || field === RequestField.authenticate;
  return field === 0 || isLocal ? "local" : "request";
}

/** The field of InternalRaftRequest that holds the request; 0 if there is none. */
export function requestFieldOf(data: Uint8Array): number {
  const first = data[0] ?? 0;
  if (first < 0x80 && first >>> 3 >= FIELD_FIRST_REQUEST) return first >>> 3;
  if (data.length === 0 || peekV2Method(data, 0, data.length) !== undefined) return 0;
  const cursor = new Cursor(data, 0, data.length);
  while (cursor.pos < cursor.end) {
    const tag = readTag(cursor);
    if (tag >>> 3 >= FIELD_FIRST_REQUEST && tag >>> 3 !== FIELD_HEADER) return tag >>> 3;
    skipField(cursor, tag);
  }
  return 0;
}

/** The bytes of a field of an entry; empty if it has none. */
export function fieldOf(data: Uint8Array, field: number): Uint8Array {
  const cursor = new Cursor(data, 0, data.length);
  while (cursor.pos < cursor.end) {
    const tag = readTag(cursor);
    if (tag === field * 8 + LENGTH_DELIMITED) {
      const length = readLength(cursor);
      return data.subarray(cursor.pos, cursor.pos + length);
    }
    skipField(cursor, tag);
  }
  return data.subarray(0, 0);
}
