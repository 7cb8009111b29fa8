// A member that replaces a voter joins as a learner, and must promote itself later. It may lose its
// files again before that, so its id carries the intent: the lower half is a checksum of the upper.
// The membership keeps the id, also on etcd members.

import { crc32c } from "../../base/crc32c.ts";
import type { Random } from "../../platform/random.ts";

/** A random id for a member that replaces its earlier id. */
export function replacementId(random: Random, isForVoter: boolean): bigint {
  const upper = BigInt(random.uint32());
  return (upper << 32n) | (checksumOf(upper) ^ (isForVoter ? 0n : 1n));
}

/** Whether `replacementId` has made `id` for a voter. One other id in 2^32 looks like that. */
export function replacesVoter(id: bigint): boolean {
  return BigInt.asUintN(32, id) === checksumOf(id >> 32n);
}

function checksumOf(upper: bigint): bigint {
  return BigInt(crc32c(new TextEncoder().encode(`voter ${upper}`)) >>> 0);
}
