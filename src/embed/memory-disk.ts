import type { Clock } from "../platform/clock.ts";
import { NodeClock } from "../platform/node/clock.ts";
import { VirtualDisk } from "../sim/world/disk.ts";

/** The disk has no latency, and Node's shortest timer would add 1 ms to each operation. */
class ImmediateClock extends NodeClock implements Clock {
  override startTimer(_delayMs: number, callback: () => void): number {
    this.defer(callback);
    return 1;
  }
}

/** An empty file system in memory: the simulator's disk, without latency and without faults. */
export function memoryDisk(): VirtualDisk {
  return new VirtualDisk({ clock: new ImmediateClock(), seed: 1, writeBackChance: 0 });
}
