import { byteText } from "../../base/text.ts";
import type { KeyRange } from "../../state/mvcc/types.ts";
import { newSpan } from "../../base/span.ts";
import type { AuthorizedRequest } from "../../state/kv/authorizer.ts";

const SLASH = 0x2f;
/** The byte after `/`, used as the range end of a prefix. */
const AFTER_SLASH = 0x30;
const LEASE_SUFFIX = /\/(-?)([1-9a-f][0-9a-f]*)$/u;
/** A slash, a sign and 16 digits. */
const LEASE_SUFFIX_BYTES_MAX = 18;

/** The prefix of all keys of the lock or election `name`: `NAME/`. */
export function prefixOf(name: Uint8Array): Uint8Array {
  const prefix = new Uint8Array(name.length + 1);
  prefix.set(name);
  prefix[name.length] = SLASH;
  return prefix;
}

/** All keys that begin with a prefix of `prefixOf`. */
export function keysBelow(prefix: Uint8Array): KeyRange {
  return { key: newSpan(prefix), end: newSpan(endOf(prefix)) };
}

/** The exclusive range end of a prefix from `prefixOf`. */
export function endOf(prefix: Uint8Array): Uint8Array {
  const end = new Uint8Array(prefix);
  end[end.length - 1] = AFTER_SLASH;
  return end;
}

/** The key of the caller with this lease: its id in hexadecimal as Go prints it, with a sign. */
export function keyOf(prefix: Uint8Array, lease: bigint): Uint8Array {
  const id = lease.toString(16);
  const key = new Uint8Array(prefix.length + id.length);
  key.set(prefix);
  for (let i = 0; i < id.length; i += 1) key[prefix.length + i] = id.charCodeAt(i);
  return key;
}

/** The inverse of `keyOf`: the lease that a key is named after, or null for any other name. */
export function leaseInName(key: Uint8Array): bigint | null {
  const match = LEASE_SUFFIX.exec(byteText(key.subarray(-LEASE_SUFFIX_BYTES_MAX)));
  if (match === null) return null;
  const magnitude = BigInt(`0x${match[2]}`);
  const lease = match[1] === "-" ? -magnitude : magnitude;
  return lease === BigInt.asIntN(64, lease) ? lease : null;
}

/** The read that a caller must be allowed before the service looks at those keys for it. */
export function readBelow(prefix: Uint8Array): AuthorizedRequest {
  return { case: "read", value: { key: prefix, rangeEnd: endOf(prefix) } };
}
