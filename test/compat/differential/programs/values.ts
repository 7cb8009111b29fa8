import type { Prng } from "../../../../src/base/prng.ts";
import type { Relative } from "../schema.ts";
import { largeValue } from "../../../value-sizes.ts";

/**
 * The name of a lock that only one lease uses, so that no call has to wait. Waiting is tested by
 * the lock suite.
 */
interface LockName {
  readonly name: Uint8Array;
  readonly lease: bigint;
  readonly key: Uint8Array;
}
export const LOCKS: readonly LockName[] = [1n, 2n, -1n].map((lease) => {
  const name = `lock ${lease}`;
  return { name: Buffer.from(name), lease, key: Buffer.from(`${name}/${lease.toString(16)}`) };
});

/**
 * All keys that programs use. No more than 12, since etcd leaves the order of equal elements open
 * in larger results.
 */
export const KEYS: readonly Uint8Array[] = [
  Uint8Array.of(0),
  Uint8Array.of(0, 0),
  Buffer.from("a"),
  Buffer.from("a\0"),
  Uint8Array.of(0x61, 0xff),
  Buffer.from("b/ключ"),
  Buffer.from("c".repeat(300)),
  Uint8Array.of(0xff),
  Uint8Array.of(0xff, 0xff),
  ...LOCKS.map(({ key }) => key),
];
/** Ends of ranges, in addition to the keys. */
const ENDS: readonly Uint8Array[] = [
  Uint8Array.of(0),
  Uint8Array.of(0),
  Uint8Array.of(0),
  Buffer.from("c"),
  Buffer.from("b0"),
  Uint8Array.of(0xff, 0xff, 0),
  new Uint8Array(0),
];
const VALUES: readonly Uint8Array[] = [
  new Uint8Array(0),
  Buffer.from("x"),
  Buffer.from("y"),
  Buffer.from("xy"),
  Uint8Array.of(0, 0xff, 0x80),
  Uint8Array.of(0xff),
  Buffer.alloc(1000, "v"),
];
/** A few of these exceed a chunk of a streamed answer, and a fragment of events. */
export const LARGE_VALUE = Buffer.alloc(100_000, "V");

/** The lease ids that programs use. */
export const LEASES: readonly bigint[] = [
  1n,
  2n,
  -1n,
  12_345n,
  (1n << 53n) + 1n,
  (1n << 63n) - 1n,
  -(1n << 63n),
];
/** Times to live in seconds, longer than all programs take on one pair of servers. */
const TTLS: readonly bigint[] = [1000n, 1001n, 5000n, 1_000_000n, 9_000_000_000n];
/** Times to live that servers raise to their minimum or refuse. */
const ODD_TTLS: readonly bigint[] = [
  0n,
  1n,
  3n,
  -1n,
  9_000_000_001n,
  (1n << 63n) - 1n,
  -(1n << 63n),
];

const EXTREMES: readonly bigint[] = [
  (1n << 63n) - 1n,
  -(1n << 63n),
  1n << 53n,
  -(1n << 53n),
  (1n << 53n) + 1n,
  1n << 31n,
  (1n << 32n) + 1n,
];

/** Draws random parts of requests. */
export class Values {
  readonly prng: Prng;
  /** Share of puts with a lease, and share of leases whose id the server has chosen. */
  leaseChance = 0.05;
  chosenChance = 0;
  /** Share of large values. */
  largeChance = 0.02;
  /** Leases that the program should have granted by now. */
  readonly #granted = new Set<bigint>();

  constructor(prng: Prng) {
    this.prng = prng;
  }

  pick<T>(from: readonly T[]): T {
    return from[this.prng.below(from.length)]!;
  }

  chance(probability: number): boolean {
    return this.prng.chance(probability);
  }

  /** A key, rarely the empty one. */
  key(): Uint8Array {
    return this.chance(0.01) ? new Uint8Array(0) : this.pick(KEYS);
  }

  /** `{}` for a single key, else a range_end of any form. It may be lower than the key. */
  rangeEnd(chance: number): { range_end?: Uint8Array } {
    if (!this.chance(chance)) return {};
    return { range_end: this.chance(0.5) ? this.pick(ENDS) : this.pick(KEYS) };
  }

  value(): Uint8Array {
    if (!this.chance(this.largeChance)) return this.pick(VALUES);
    // Only the fixed value can be equal in a compare. The servers refuse requests above 128 KiB.
    return this.chance(0.5) ? LARGE_VALUE : largeValue(this.prng, LARGE_VALUE.length);
  }

  /** A revision, mostly close to the store's or to the compacted one, sometimes far away. */
  revision(): bigint | Relative {
    const kind = this.prng.below(20);
    if (kind < 10) return { base: "now", delta: -this.prng.below(20) };
    if (kind < 13) return { base: "compacted", delta: this.prng.between(-2, 4) };
    if (kind < 15) return { base: "now", delta: this.prng.between(0, 2) };
    if (kind < 17) return 0n;
    if (kind < 19) return BigInt(this.prng.between(-3, 3));
    return this.pick(EXTREMES);
  }

  /** A small number, rarely an extreme one. */
  limit(): bigint {
    const kind = this.prng.below(10);
    if (kind < 8) return BigInt(this.prng.between(0, 5));
    return kind < 9 ? BigInt(this.prng.between(-3, 14)) : this.pick(EXTREMES);
  }

  /** One of the `count` numbers of an enum, rarely one that the enum does not have. */
  enumNumber(count: number): bigint {
    if (!this.chance(0.03)) return BigInt(this.prng.below(count));
    return this.pick([BigInt(count), -1n, 99n, (1n << 32n) + 1n, -(1n << 63n), 1n << 31n]);
  }

  /** A lease id, mostly of a lease that exists. */
  lease(): bigint | Relative {
    if (this.chance(this.chosenChance)) return { base: "chosen", delta: 0 };
    const kind = this.prng.below(10);
    if (kind < 7 && this.#granted.size > 0) return this.pick([...this.#granted]);
    return kind < 9 ? 0n : this.pick(LEASES);
  }

  /** Time to live for a new lease, in seconds. */
  ttl(): bigint {
    return this.chance(0.15) ? this.pick(ODD_TTLS) : this.pick(TTLS);
  }

  /** An id for a new lease; with 0 the server chooses it. */
  newLease(): bigint {
    if (this.chance(this.chosenChance)) return 0n;
    const id = this.pick(LEASES);
    this.#granted.add(id);
    return id;
  }

  /** The id of a lease to revoke. */
  oldLease(): bigint | Relative {
    const id = this.chance(0.8) ? this.lease() : this.pick(LEASES);
    if (typeof id === "bigint") this.#granted.delete(id);
    return id;
  }

  /** Returns `{name: true}` with the probability `chance`, else `{}`. */
  flag(name: string, chance: number): Record<string, boolean> {
    return this.chance(chance) ? { [name]: true } : {};
  }
}
