import type { Sliced } from "../../base/sliced.ts";
import { SlicedSort } from "../../state/kv/range/sliced-sort.ts";
import type { ByteWriter } from "../../base/byte-writer.ts";
import { newSpan } from "../../base/span.ts";
import { newLeaseId } from "../../state/lease/lease-id.ts";
import type { Lessor } from "../../state/lease/lessor.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";
import { LeaseTag, writeIdField } from "./lease-fields.ts";
import type { KeySet } from "../../state/auth/key-set.ts";

/** Elements that one step looks at: a tenth of a millisecond. */
const STEP_ELEMENTS = 500;
/** Bytes after which a step ends: keys may be long. */
const STEP_BYTES = 64 * 1024;
/**
 * Up to this many keys the lease's key ids are collected at once; with more, the ids of all keys
 * are searched.
 */
const COLLECTED_KEYS_MAX = 5000;
/** LeaseLeasesResponse.leases, and LeaseStatus.ID in it. */
const TAG_LEASES = 0x12;
const TAG_STATUS_ID = 0x08;
/** Maximum size of a LeaseStatus: two tags, the length, a ten-byte id and the writer's slack. */
const STATUS_BYTES_MAX = 32;
/** Memory per lease during the sort: expiry, id and two sort indexes. */
const SORTED_LEASE_BYTES = 8 + 8 + 8;

/** Where the body of a list is written. */
export interface ListBody {
  readonly out: ByteWriter;
  /** Bytes in use besides those of `out`. */
  workBytes: number;
}

/** Writes all leases as LeaseLeasesResponse has them, those that expire first at the front. */
export function* writeLeases(lessor: Lessor, body: ListBody): Sliced<void> {
  const slotsEnd = lessor.slotsEnd;
  body.workBytes = slotsEnd * SORTED_LEASE_BYTES;
  if (slotsEnd > STEP_ELEMENTS) yield;
  const expiriesMs = new Float64Array(slotsEnd);
  const highs = new Int32Array(slotsEnd);
  const lows = new Int32Array(slotsEnd);
  const id = newLeaseId();
  let count = 0;
  for (let slot = 1; slot < slotsEnd; slot += 1) {
    if (slot % STEP_ELEMENTS === 0) yield;
    // A free slot.
    if (lessor.ttlOf(slot) === 0) continue;
    expiriesMs[count] = lessor.expiryMsOf(slot);
    lessor.readId(slot, id);
    highs[count] = id.high;
    lows[count] = id.low;
    count += 1;
  }
  const sort = new SlicedSort(count, (x, y) => (expiriesMs[x]! < expiriesMs[y]! ? -1 : 1));
  while (!sort.step(STEP_ELEMENTS)) yield;
  for (let at = 0; at < count; at += 1) {
    if ((at + 1) % STEP_ELEMENTS === 0) yield;
    const lease = sort.order[at]!;
    writeLease(highs[lease]!, lows[lease]!, body.out);
  }
  body.workBytes = 0;
}

/**
 * Encodes a lease's keys for LeaseTimeToLiveResponse, unordered. Includes every key that stays
 * attached from the first step to the last. `life` detects reuse of the slot.
 */
export function* writeKeys(
  { lessor, store }: { readonly lessor: Lessor; readonly store: KvStore },
  { slot, life }: { readonly slot: number; readonly life: number },
  { out }: ListBody,
  readable: KeySet | null = null,
): Sliced<void> {
  if (lessor.lifeOf(slot) !== life) return;
  const collected = lessor.keyCountOf(slot) <= COLLECTED_KEYS_MAX ? lessor.keysOf(slot) : undefined;
  const end = collected?.length ?? lessor.keyIdsEnd;
  const key = newSpan();
  let stepBytes = 0;
  for (let at = 0; at < end; at += 1) {
    const keyId = collected === undefined ? at : collected[at]!;
    const isAttached = lessor.leaseOf(keyId) === slot;
    if (isAttached) store.keyOf(keyId, key);
    if (isAttached && (readable === null || readable.has(key))) {
      out.byte(LeaseTag.keys);
      out.varint(key.end - key.start);
      out.raw(key.bytes, key.start, key.end);
      stepBytes += key.end - key.start;
    }
    if ((at + 1) % STEP_ELEMENTS !== 0 && stepBytes < STEP_BYTES) continue;
    stepBytes = 0;
    yield;
    if (lessor.lifeOf(slot) !== life) return;
  }
}

function writeLease(high: number, low: number, out: ByteWriter): void {
  out.reserve(STATUS_BYTES_MAX);
  out.byte(TAG_LEASES);
  const lengthAt = out.length;
  out.byte(0);
  writeIdField(out, TAG_STATUS_ID, high, low);
  out.bytes[lengthAt] = out.length - lengthAt - 1;
}
