import type { Sliced } from "../../base/sliced.ts";
import type { Entry } from "../../raft/types.ts";
import { decodeEntry, decodeSnapshot, decodeState } from "./codec.ts";
import { decode, PAUSE_BYTES } from "./content.ts";
import { RecordType } from "./format.ts";
import { type ReadableSegment, RecordReader } from "./record-reader.ts";
import { listSegments, requireGapless } from "./segments.ts";
import type { WalOptions, WalSnapshot } from "./types.ts";

/** What `siftingWal` has found. */
export interface SiftedWal<T> {
  /** By index, ascending. Entries that were overwritten are left out. */
  readonly picked: readonly { readonly index: number; readonly term: number; readonly value: T }[];
  /** The snapshot records at or below the commit index, in file order. */
  readonly snapshots: readonly WalSnapshot[];
  /** Index of the last entry; 0 if there is none. */
  readonly lastIndex: number;
}

/**
 * Reads a whole WAL, which must exist, without locking or changing it. Keeps only what `pick`
 * returns for each entry, unless that is null. The entry's data is valid only during that call.
 * @throws WalError, DiskError.
 */
export function* siftingWal<T>(
  { disk, dir }: Pick<WalOptions, "disk" | "dir">,
  pick: (entry: Entry) => T | null,
): Sliced<SiftedWal<T>> {
  const segments = listSegments(disk, dir);
  requireGapless(dir, segments);
  const open: ReadableSegment[] = [];
  try {
    for (const { name } of segments) {
      const path = `${dir}/${name}`;
      open.push({ path, file: disk.openSync(path, {}) });
    }
    return yield* sifting(new RecordReader(disk, open), pick);
  } finally {
    for (const { file } of open) disk.closeSync(file);
  }
}

function* sifting<T>(reader: RecordReader, pick: (entry: Entry) => T | null): Sliced<SiftedWal<T>> {
  const picked: SiftedWal<T>["picked"][number][] = [];
  const snapshots: WalSnapshot[] = [];
  let commit = 0;
  let lastIndex = 0;
  let bytesUntilPause = PAUSE_BYTES;
  while (reader.next()) {
    if (reader.type === RecordType.state) commit = decode(reader, decodeState).commit;
    else if (reader.type === RecordType.snapshot) snapshots.push(decode(reader, decodeSnapshot));
    else if (reader.type === RecordType.entry) {
      const entry = decode(reader, decodeEntry);
      lastIndex = entry.index;
      while (picked.length > 0 && picked.at(-1)!.index >= lastIndex) picked.pop();
      const value = pick(entry);
      if (value !== null) picked.push({ index: entry.index, term: entry.term, value });
    }
    bytesUntilPause -= reader.dataEnd - reader.dataStart;
    if (bytesUntilPause > 0) continue;
    bytesUntilPause = PAUSE_BYTES;
    yield;
  }
  return { picked, snapshots: snapshots.filter(({ index }) => index <= commit), lastIndex };
}
