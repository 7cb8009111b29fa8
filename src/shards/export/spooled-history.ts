// The history of all groups in a temporary file, so that only one group's index is in memory.

import { assert } from "../../base/assert.ts";
import { joinBytes } from "../../base/span.ts";
import type { Disk, FileId } from "../../platform/disk.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";
import type { Flow } from "../api/flows.ts";
import { readHistory } from "../snapshot/history-page.ts";
import { type HistorySource, pageBytesOf } from "../snapshot/history.ts";

const LENGTH_BYTES = 4;

/** Holds the pages of each group in order, each behind its length. It can be read once. */
export class SpooledHistory implements HistorySource, Disposable {
  readonly groups: readonly number[];
  readonly compactRevision: number;
  readonly last: number;
  readonly #disk: Disk;
  readonly #file: FileId;
  /** Where the next page of each group is. */
  readonly #offsets = new Map<number, number>();
  #end = 0;

  constructor(disk: Disk, path: string, cut: Omit<HistorySource, "fetch">) {
    ({ groups: this.groups, compactRevision: this.compactRevision, last: this.last } = cut);
    this.#disk = disk;
    this.#file = disk.openSync(path, { write: true, create: true });
  }

  /** Copies the changes of a group, and shows each to `onChange`. */
  add(group: number, store: KvStore, onChange: (change: pb.StoredChange) => void): void {
    const { compactRevision, last } = this;
    const bytesMax = pageBytesOf(this.groups.length);
    this.#offsets.set(group, this.#end);
    for (let page = { ...pb.createAnswer(), more: true }; page.more;) {
      const { revision: first, sub: firstSub } = page;
      page = readHistory(store, { compactRevision, last, first, firstSub, bytesMax });
      assert(page.status === pb.AnswerStatus.DONE, "export: a group is compacted beyond the cut");
      for (const change of page.changes) onChange(change);
      const bytes = pb.encodeAnswerToBytes(page);
      const length = new Uint8Array(Uint32Array.of(bytes.length).buffer);
      this.#disk.writeSync(this.#file, joinBytes([length, bytes]), this.#end);
      this.#end += LENGTH_BYTES + bytes.length;
    }
  }

  readonly fetch = (group: number): Flow<pb.Answer> => {
    const offset = this.#offsets.get(group)!;
    const length = new Uint32Array(this.#read(offset, LENGTH_BYTES).buffer)[0]!;
    this.#offsets.set(group, offset + LENGTH_BYTES + length);
    return atOnce(pb.decodeAnswer(this.#read(offset + LENGTH_BYTES, length), 0, length));
  };

  [Symbol.dispose](): void {
    this.#disk.closeSync(this.#file);
  }

  #read(offset: number, length: number): Uint8Array {
    const bytes = new Uint8Array(length);
    this.#disk.readSync(this.#file, bytes, offset);
    return bytes;
  }
}

/** A flow that does not wait. */
export function* atOnce<T>(value: T): Flow<T> {
  yield* [];
  return value;
}
