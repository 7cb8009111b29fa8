// Keeps the logs of all groups within `logBytes`. It makes the state of the group with the longest
// log durable, in a snapshot file or in the machine's own storage, and then truncates that log.

import type { Context } from "./context.ts";
import type { Position } from "./membership.ts";
import type { GroupReplica } from "./replica.ts";
import { BlockSource, isLastBlock } from "./log/snapshot-files.ts";

/** One group may use this share of `logBytes`. Reclaiming a segment rewrites its log in one go. */
const GROUP_SHARE_MAX = 1 / 4;

/** Truncates one group at a time. */
export class Truncation {
  readonly #context: Context;
  readonly #replicas: ReadonlyMap<number, GroupReplica>;
  #isBusy = false;

  constructor(context: Context, replicas: ReadonlyMap<number, GroupReplica>) {
    this.#context = context;
    this.#replicas = replicas;
  }

  /** Call at every tick. */
  run(): void {
    const { tuning, log, snapshots } = this.#context;
    const share = log.liveBytes > tuning.logBytes ? 1 / this.#replicas.size : 1;
    const limitBytes = tuning.logBytes * Math.min(share, GROUP_SHARE_MAX);
    let tailBytes = 0;
    let longest: GroupReplica | null = null;
    for (const replica of this.#replicas.values()) {
      const { bytes, base } = replica.log;
      if (replica.log.firstIndex() <= base.index) {
        replica.trimLog();
        while (tailBytes + replica.log.tailBytes > tuning.logBytes) replica.log.spill(snapshots);
        tailBytes += replica.log.tailBytes;
      }
      // A received snapshot is a second copy of the state until the machine has flushed it.
      const hasCopy = base.file !== 0 && replica.machine.storage !== undefined;
      const isDue = hasCopy || (bytes > limitBytes && replica.applier.applied > base.index);
      if (!isDue || replica.applier.position() === null) continue;
      if (longest === null || bytes > longest.log.bytes) longest = replica;
    }
    if (longest !== null && !this.#isBusy) this.#truncate(longest, longest.applier.position()!);
  }

  #truncate(replica: GroupReplica, position: Position): void {
    const { interrupts, machineIndex } = replica.applier;
    const interrupt = (): void => {
      interrupts.delete(interrupt);
      this.#isBusy = false;
      cancel();
    };
    const finish = (file: number): void => {
      if (!interrupts.delete(interrupt)) return;
      this.#isBusy = false;
      replica.rebase({ ...position, file, flushedIndex: file === 0 ? machineIndex : 0 }, "advance");
      this.run();
    };
    let cancel = (): void => {};
    this.#isBusy = true;
    interrupts.add(interrupt);
    const { storage } = replica.machine;
    // Deferred, because the machine may call back from inside `apply`.
    if (storage !== undefined)
      return storage.flush(() => this.#context.clock.defer(() => finish(0)));
    const source = new BlockSource(replica.machine.snapshot());
    const writer = this.#context.snapshots.create();
    cancel = () => {
      source.close();
      writer.discard();
    };
    const writeNext = (): void => {
      const block = source.next();
      writer.write(block, isLastBlock(block) ? () => finish(writer.number) : writeNext);
    };
    writeNext();
  }
}
