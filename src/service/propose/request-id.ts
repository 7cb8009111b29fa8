import type { Random } from "../../platform/random.ts";

const TWO_32 = 4294967296;

/**
 * A random 47-bit start for this process's 48-bit request counter. etcd uses the wall clock, but if
 * that is set back, a new request can get the id of an unapplied entry of the previous process.
 */
export function firstRequestId(random: Random): number {
  return (random.uint32() >>> 1) * 2 ** 16 + (random.uint32() >>> 16);
}

/** Upper 32 bits of the full id: the low 16 bits of the member id, then bits 32 to 47. */
export function requestIdHigh(memberId: bigint, low48: number): number {
  const member = Number(memberId & 0xffffn);
  return ((member << 16) | Math.floor(low48 / TWO_32)) >>> 0;
}

/** Lower 32 bits of the full id. */
export function requestIdLow(low48: number): number {
  return low48 % TWO_32;
}
