// Remembers what the latest entries of the control log did, for the change stream
// (docs/design/backup.md#change-stream).

import { joinBytes, newSpan } from "../../base/span.ts";
import { LogGoneError } from "../../consensus/group/committed-log.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import { EMPTY_BYTES } from "../../proto/wire.ts";
import type { Backend } from "../../storage/backend/backend.ts";

/** The ledger's bucket, and a first byte that no other key in it has. */
const BUCKET = "cluster";
const KIND = 40;
/** The log entries of one block. Each new outcome rewrites its block of some 500 bytes. */
const BLOCK_ENTRIES = 32;
/** About 4 MB, for 13 minutes of cuts at their highest rate. */
const BLOCKS = 8192;
/** How far the journal reaches back in the log, give or take a block. */
export const JOURNAL_ENTRIES = BLOCKS * BLOCK_ENTRIES;

/**
 * The log alone does not tell which revisions a record gave out, or whether a lease ended: that
 * depends on the ledger at the time. The journal is a ring of blocks in the control database, so it
 * survives restarts and Raft snapshots, and is the same on all members.
 *
 * Invariant: an entry has an outcome if its record took a revision or ended a lease, or if it is a
 * LeaseRevoke that was left to a later record.
 */
export class Journal {
  readonly #backend: Backend;
  /** The block that was written last, and its encoded outcomes. */
  #block = -1;
  #bytes: Uint8Array = EMPTY_BYTES;

  constructor(backend: Backend) {
    this.#backend = backend;
  }

  /** Stores the outcome of the entry that is being applied. */
  add(outcome: pb.Outcome): void {
    const block = blockOf(outcome.index);
    if (block !== this.#block) {
      const list = this.#stored(block);
      this.#block = block;
      this.#bytes = pb.encodeOutcomesToBytes({ list });
    }
    // Two encoded lists in a row are one list.
    this.#bytes = joinBytes([this.#bytes, pb.encodeOutcomesToBytes({ list: [outcome] })]);
    this.#backend.put(BUCKET, keyOf(block), this.#bytes);
  }

  /** The outcomes of the applied entries from `first` to `last`, in order. @throws LogGoneError */
  between(first: number, last: number): pb.Outcome[] {
    const outcomes: pb.Outcome[] = [];
    for (let block = blockOf(first); block <= blockOf(last); block += 1) {
      outcomes.push(...this.#stored(block));
    }
    return outcomes.filter(({ index }) => first <= index && index <= last);
  }

  /** The outcomes of `block`. @throws LogGoneError if a later block has taken its place. */
  #stored(block: number): pb.Outcome[] {
    const found = newSpan();
    if (!this.#backend.get(BUCKET, keyOf(block), found)) return [];
    const { list } = pb.decodeOutcomes(found.bytes, found.start, found.end);
    const owner = blockOf(list[0]!.index);
    if (owner > block) throw new LogGoneError(`a sharded cluster keeps ${JOURNAL_ENTRIES} entries`);
    return owner === block ? list : [];
  }
}

function blockOf(index: number): number {
  return Math.floor(index / BLOCK_ENTRIES);
}

function keyOf(block: number): Uint8Array {
  const place = block % BLOCKS;
  return Uint8Array.of(KIND, place >> 8, place & 0xff);
}
