import type { Disk } from "../../src/platform/disk.ts";
import { nodeCiphers } from "../../src/platform/node/ciphers.ts";
import { SeededRandom } from "../../src/sim/world/random.ts";
import { EncryptedDisk } from "../../src/storage/encryption/encrypted-disk.ts";
import { MasterKeys } from "../../src/storage/encryption/header.ts";

/** Master keys that consist of the given bytes. Their data keys follow from `seed`. */
export function testKeys(seed: number, ...fills: readonly number[]): MasterKeys {
  const random = new SeededRandom(seed);
  const randomBytes = (count: number): Uint8Array => {
    const bytes = new Uint8Array(count);
    random.fill(bytes);
    return bytes;
  };
  const keys = fills.map((fill) => new Uint8Array(32).fill(fill));
  return new MasterKeys({ ...nodeCiphers, randomBytes }, keys);
}

/** The files on `disk` as a member sees them. */
export function memberDisk(disk: Disk, isEncrypted: boolean | undefined, seed = 0): Disk {
  return isEncrypted === true ? new EncryptedDisk(disk, testKeys(seed, 1)) : disk;
}

/** Every third seed runs with encryption at rest. A suite's argument `encrypted` selects all. */
export function isEncryptedSeed(seed: number, args: readonly string[]): boolean {
  // Not `seed % 3`, with which the suites choose their samples and disk speeds.
  return args.includes("encrypted") || Math.floor(seed / 3) % 3 === 0;
}
