import type { Copier, Disk, FileId } from "../../platform/disk.ts";
import { CopyJob, LEAF_BYTES_MAX } from "../bolt/copy/copy-job.ts";

/** Gives a disk a copier that runs each job when the test says so. */
export class ManualCopier implements Copier {
  readonly jobs: (() => void)[] = [];
  /** The reads of the copier, and those of all other code. */
  readonly reads = { own: 0, other: 0 };
  readonly #readSync: Disk["readSync"];
  readonly #scratch = new Uint8Array(LEAF_BYTES_MAX);

  constructor(disk: Disk) {
    this.#readSync = disk.readSync.bind(disk);
    Object.assign(disk, { copier: this });
    disk.readSync = (...read) => {
      this.reads.other += 1;
      return this.#readSync(...read);
    };
  }

  run(file: FileId, memory: ArrayBufferLike, done: () => void): void {
    const read = (target: Uint8Array, bytes: number, offset: number): void => {
      this.reads.own += 1;
      this.#readSync(file, target, offset, 0, bytes);
    };
    this.jobs.push(() => {
      new CopyJob(memory).run(read, this.#scratch);
      done();
    });
  }

  runNext(): void {
    this.jobs.shift()?.();
  }
}
