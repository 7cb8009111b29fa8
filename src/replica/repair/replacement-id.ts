// A member that replaces a voter joins as a learner, and must promote itself later. It may lose its
// files again before the promotion, so its id records that it replaces a voter: the lower half of
// the id is a checksum of the upper half. The id is safe in the membership, also on etcd members.

import { crc32c } from "../../base/crc32c.ts";
import type { Random } from "../../platform/random.ts";

/** A random id for a member that replaces its earlier id. */
export function replacementId(random: Random, isForVoter: boolean): bigint {
  const upper = BigInt(random.uint32());
  return (upper << 32n) | (checksumOf(upper) ^ (isForVoter ? 0n : 1n));
}

/**
 * Whether `replacementId` has made `id` for a voter. Any other id passes this test with a
 * probability of 1 in 2^32.
 */
export function replacesVoter(id: bigint): boolean {
  return BigInt.asUintN(32, id) === checksumOf(id >> 32n);
}

function checksumOf(upper: bigint): bigint {
  return BigInt(crc32c(new TextEncoder().encode(`voter ${upper}`)) >>> 0);
}
