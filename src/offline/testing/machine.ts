import assert from "node:assert/strict";
import { nodeCrypto } from "../../platform/node/crypto.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { VirtualDisk } from "../../sim/world/disk.ts";
import type { World } from "../world.ts";
import * as rig from "../../storage/restore/testing/rig.ts";

/** The file of `machineWith`. */
export const PATH = "/snap";

/** A machine in memory whose only file has `bytes`. */
export function machineWith(bytes: Uint8Array, capacityBytes = Infinity) {
  const clock = new VirtualClock();
  const disk = new VirtualDisk({ clock, seed: 1, capacityBytes });
  rig.writeFile(disk, PATH, bytes);
  const world: World = {
    clock,
    disk,
    isTerminal: false,
    newDigest: rig.newDigest,
    crypto: nodeCrypto,
    hashSeed: 7,
    env: { TMPDIR: "/tmp" },
    out: assert.fail,
    err: () => {},
    sleep: async (delayMs) => clock.runFor(delayMs),
  };
  return { world, disk };
}

/** The bytes of a snapshot with these changes. */
export function snapshotBytes(changes: Parameters<typeof rig.writeSnapshot>[2]): Buffer {
  const { disk } = rig.newRig();
  rig.writeSnapshot(disk, PATH, changes);
  return Buffer.from(rig.bytesOf(disk, PATH));
}
