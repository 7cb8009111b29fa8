// The oldest part of a leader's tail, in a temporary file. Without it, a follower would need one
// snapshot after another if the writes during a transfer did not fit into memory.

import { ByteWriter } from "../../../base/byte-writer.ts";
import { DiskError, type FileId } from "../../../platform/disk.ts";
import type { Entry } from "../../../raft/types.ts";
import { Reader, writeEntries, written } from "../encoding.ts";
import { type Directory, HEADER_BYTES, readFrame, sealFrame } from "../files.ts";

/** Entries of one term. */
interface Frame {
  readonly firstIndex: number;
  readonly term: number;
  readonly offset: number;
}

/** It is never synced, and a start deletes it. After a failure, the follower gets a snapshot. */
export class Backlog {
  /** The size of the file. */
  bytes = 0;
  readonly #dir: Directory;
  readonly #number: number;
  readonly #termBefore: number;
  readonly #frames: Frame[] = [];
  #file: FileId | null = null;

  /** `termBefore` is the term of the entry before the first. */
  constructor(dir: Directory, number: number, termBefore: number) {
    this.#dir = dir;
    this.#number = number;
    this.#termBefore = termBefore;
  }

  get firstIndex(): number {
    return this.#frames[0]!.firstIndex;
  }

  /** Appends the next entries, which have one term. Returns false if the disk fails. */
  append(entries: readonly Entry[]): boolean {
    const { disk } = this.#dir;
    const path = this.#dir.pathOf(this.#number, "snap");
    const out = new ByteWriter();
    for (let at = 0; at < HEADER_BYTES; at += 1) out.byte(0);
    writeEntries(out, entries);
    const frame = written(out);
    sealFrame(frame, this.#number, this.bytes);
    try {
      this.#file ??= disk.openSync(path, { write: true, create: true });
      disk.writeSync(this.#file, frame, this.bytes);
    } catch (error) {
      if (error instanceof DiskError) return false;
      throw error;
    }
    const { index, term } = entries[0]!;
    this.#frames.push({ firstIndex: index, term, offset: this.bytes });
    this.bytes += frame.length;
    return true;
  }

  /** The term of one of its entries, or of the entry before them. */
  term(index: number): number {
    return this.#frameOf(index)?.term ?? this.#termBefore;
  }

  /** The entries from `index` to the end of its frame; null if they cannot be read. */
  read(index: number): Entry[] | null {
    const { firstIndex, offset } = this.#frameOf(index)!;
    try {
      const body = readFrame(this.#dir.disk, this.#file!, this.#number, offset);
      return body && new Reader(body, 0).entries(firstIndex).slice(index - firstIndex);
    } catch (error) {
      if (error instanceof DiskError) return null;
      throw error;
    }
  }

  /** Deletes the file in the background. */
  delete(): void {
    if (this.#file === null) return;
    this.#dir.submit([
      { op: "close", file: this.#file },
      { op: "unlink", path: this.#dir.pathOf(this.#number, "snap") },
    ]);
  }

  #frameOf(index: number): Frame | undefined {
    return this.#frames.findLast(({ firstIndex }) => firstIndex <= index);
  }
}
