// A keys-only range returns leases, as in etcd 3.4 to 3.6. The index knows only whether a key has
// one, so the id is read from the stored entry.

import type { ByteSpan } from "../../../base/span.ts";
import type { KeyState } from "../types.ts";
import type { StoreData } from "./store-data.ts";

/** Finding a stored entry takes about as long as visiting this many keys of the index. */
const LOOKUP_KEYS = 4;
/** With this, a step of 2,000 keys reads at most about 512 KiB of values. */
const BYTES_PER_KEY = 256;

/** The work of `readLeaseField`, in visited keys. */
export function leaseFieldCost({ hasLease, sizeBytes }: KeyState): number {
  return hasLease ? LOOKUP_KEYS + Math.floor(sizeBytes / BYTES_PER_KEY) : 0;
}

/**
 * Points `out` at the encoded lease field of an entry; it is empty if the entry has no lease.
 * Returns false if the entry was compacted.
 */
export function readLeaseField({ backend }: StoreData, state: KeyState, out: ByteSpan): boolean {
  out.start = out.end;
  if (!state.hasLease) return true;
  if (!backend.getChange(state.modRevision, state.sub, out)) return false;
  // The lease is the last field. Only its tag and the last byte of its varint are below 0x80.
  out.start = out.end - 2;
  while (out.bytes[out.start] >= 0x80) out.start -= 1;
  return true;
}
