// The messages of every watch that the client library or one of our programs makes
// (docs/design/backup.md#watch-cost).
//
// Invariant: no watch asks for fragments. etcd measures a fragment again after each event that it
// adds, so a deletion of 60,000 keys would cost it a minute of CPU time, which a cancellation does
// not stop. A response arrives whole instead, and is cut into fragments here.

import {
  createWatchCreateRequest,
  decodeWatchResponse,
  encodeWatchRequestToBytes,
  type WatchCreateRequest,
  type WatchResponse,
} from "../../proto/gen/etcdserverpb.ts";
import { Cursor, readTag, skipField } from "../../proto/wire.ts";

/** Decoded events take up to thirty times their encoded size, so this much is decoded at a time. */
export const FRAGMENT_BYTES = 256 * 1024;
/** The tag of WatchResponse.events: field 11, length-delimited. */
const EVENT_TAG = 11 * 8 + 2;

/** A part of a watch response, with the header and the flags of the whole response. */
export interface Fragment {
  /** Its `fragment` is true if more events follow. */
  readonly response: WatchResponse;
  /** The encoded size. */
  readonly bytes: number;
}

/** Encodes the request that creates a watch. Absent fields have their defaults. */
export function encodeWatchCreation(
  fields: Partial<Omit<WatchCreateRequest, "fragment">>,
): Uint8Array {
  const value = { ...createWatchCreateRequest(), ...fields, fragment: false };
  return encodeWatchRequestToBytes({ requestUnion: { case: "createRequest", value } });
}

/**
 * Decodes a response as the caller iterates. Each fragment ends with the event that brings it to
 * `FRAGMENT_BYTES`. Protobuf encoders write fields by number, so all others precede the events.
 * @throws as `decodeWatchResponse`.
 */
export function* decodeFragments(message: Uint8Array): Generator<Fragment, void, undefined> {
  let first: WatchResponse | undefined;
  let start = 0;
  do {
    const end = fragmentEnd(message, start);
    const decoded = decodeWatchResponse(message, start, end);
    first ??= decoded;
    const fragment = first.fragment || end < message.length;
    yield { response: { ...first, events: decoded.events, fragment }, bytes: end - start };
    start = end;
  } while (start < message.length);
}

function fragmentEnd(message: Uint8Array, start: number): number {
  if (message.length - start <= FRAGMENT_BYTES) return message.length;
  const cursor = new Cursor(message, start, message.length);
  let isFull = false;
  while (cursor.pos < cursor.end) {
    const fieldStart = cursor.pos;
    const tag = readTag(cursor);
    if (isFull && tag === EVENT_TAG) return fieldStart;
    skipField(cursor, tag);
    isFull ||= tag === EVENT_TAG && cursor.pos - start >= FRAGMENT_BYTES;
  }
  return message.length;
}
