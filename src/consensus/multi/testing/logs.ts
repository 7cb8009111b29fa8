// Builders for the tests of the log.
import { type Entry, EntryType } from "../../../raft/types.ts";
import { VirtualClock } from "../../../sim/world/clock.ts";
import { VirtualDisk, type VirtualDiskOptions } from "../../../sim/world/disk.ts";
import { Directory } from "../files.ts";
import { type Base, GroupLog } from "../log/group-log.ts";
import { firstMembership } from "../membership.ts";

export const membership = firstMembership([1n, 2n, 2n ** 64n - 2n]);

export function baseAt(index: number, term = 1): Base {
  return { index, term, membership, file: 0, flushedIndex: 0 };
}

/** An empty log whose next index is 2. */
export function newLog(group = 0): GroupLog {
  return new GroupLog(group, 3n, baseAt(1), { term: 1, vote: 0n, commit: 1 });
}

/** One entry for each of `terms`, each with other data. */
export function entriesFrom(first: number, terms: readonly number[], bytes = 10): Entry[] {
  return terms.map((term, at) => {
    const data = new Uint8Array(bytes).fill(first + at + 16 * term);
    return { type: EntryType.normal, term, index: first + at, data };
  });
}

/** A node's directory on a simulated disk, and the errors that it has reported. */
export function newDirectory(options: Partial<VirtualDiskOptions> = {}) {
  const clock = new VirtualClock();
  const disk = new VirtualDisk({ clock, seed: 1, ...options });
  const failures: Error[] = [];
  const dir = new Directory(disk, "log", (error) => failures.push(error));
  return { clock, disk, dir, failures };
}
