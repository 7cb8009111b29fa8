/** The public interface of the write-ahead log, which uses etcd's format. */
import { retrying } from "../../platform/disk-reads.ts";
import { DAMAGED_FILE_REMEDY } from "../damage-remedy.ts";
import { PayloadError, decodeMetadataFields } from "./codec.ts";
import { inOneGo, type Sliced } from "../../base/sliced.ts";
import { contentFrom, scanLog, validOf } from "./content.ts";
import { RecordType, type SegmentName } from "./format.ts";
import { RecordReader } from "./record-reader.ts";
import type { ReadableSegment } from "./record-reader.ts";
import { rewriteRange } from "./repair.ts";
import { chooseSegment, listSegments, requireGapless } from "./segments.ts";
import { WalError } from "./types.ts";
import type { WalContent, WalOptions, WalSnapshot, WalStart } from "./types.ts";

export type { StartChoice } from "./content.ts";
export type { OpenedWal, Wal, WalContent, WalObserver, WalOptions } from "./types.ts";
export type { WalSnapshot, WalStart } from "./types.ts";
export { SEGMENT_BYTES, SLOW_SYNC_MS, WalError } from "./types.ts";
export { encodeMetadata } from "./codec.ts";
export { createWal, DAMAGED_DIRECTORY, openingWal, openWal } from "./open.ts";

/** The directory of a WAL. */
export type WalLocation = Pick<WalOptions, "disk" | "dir">;

/** True when `dir` holds a segment: the member restarts instead of bootstrapping. */
export function walExists(place: WalLocation): boolean {
  return listSegments(place.disk, place.dir).length > 0;
}

/** The id of the member that has written the newest segment. @throws WalError, DiskError. */
export function readWalMemberId(place: WalLocation): bigint {
  return readWalMetadata(place).nodeId;
}

/** The member id and the cluster id in the newest segment. @throws WalError, DiskError. */
export function readWalMetadata(place: WalLocation): ReturnType<typeof decodeMetadata> {
  return withReader(place, listSegments(place.disk, place.dir).slice(-1), (reader) => {
    while (inOneGo(retrying(() => reader.next()))) {
      if (reader.type === RecordType.metadata) return decodeMetadata(reader.data);
    }
    throw reader.refuse("corrupt", "no metadata record");
  });
}

/**
 * Reads without locks and without changing anything; an incomplete tail is tolerated.
 * @throws WalError for damage; DiskError.
 */
export function readWal(place: WalLocation, start: WalStart): WalContent {
  const segments = listSegments(place.disk, place.dir);
  const chosen = chooseSegment(place.dir, segments, start.index);
  return withReader(place, segments.slice(chosen), (reader) => {
    const scan = inOneGo(scanLog(reader, start.index));
    return contentFrom(reader, scan, start);
  });
}

/**
 * Snapshot records that may be started from, in file order: index ≤ commit of the last hard state.
 * `{0, 0}` is among them while the first segment exists. @throws WalError.
 */
export function validSnapshots(place: WalLocation): WalSnapshot[] {
  const segments = gaplessSegments(place);
  return segments.length === 0 ? [] : readSnapshots(place, segments).valid;
}

/**
 * Returns the last of `validSnapshots` and makes its record durable, for callers that act on it
 * before opening the WAL. The previous process may not have synced the record. Earlier segments are
 * not read or checked.
 * @throws WalError, DiskError.
 */
export function lastDurableSnapshot(place: WalLocation): WalSnapshot | undefined {
  const segments = gaplessSegments(place);
  // Each attempt reads to the end, because the final commit index decides which records are valid.
  for (let first = segments.length - 1; first >= 0; first -= 1) {
    const { valid, endOffset } = readSnapshots(place, segments.slice(first));
    if (valid.length === 0 && first > 0) continue;
    syncEnd(place, segments.at(-1)!, endOffset);
    return valid.at(-1);
  }
  return undefined;
}

/** All segments, oldest first. @throws WalError when one is missing between others. */
function gaplessSegments({ disk, dir }: WalLocation): SegmentName[] {
  const segments = listSegments(disk, dir);
  requireGapless(dir, segments);
  return segments;
}

/** The valid snapshots in `segments`, and the offset at which the records of the last one end. */
function readSnapshots(
  place: WalLocation,
  segments: readonly SegmentName[],
): { valid: WalSnapshot[]; endOffset: number } {
  return withReader(place, segments, (reader) => {
    const valid = validOf(inOneGo(scanLog(reader, Number.MAX_SAFE_INTEGER)));
    return { valid, endOffset: reader.endOffset };
  });
}

/** Syncs the `last` segment up to `endOffset`, and its directory entry. */
function syncEnd({ disk, dir }: WalLocation, last: SegmentName, endOffset: number): void {
  const file = disk.openSync(`${dir}/${last.name}`, { write: true });
  try {
    rewriteRange(disk, file, 0, endOffset);
    disk.syncSync(file);
  } finally {
    disk.closeSync(file);
  }
  disk.syncDirSync(dir);
}

/**
 * Verifies a completed segment without locking it, and checks that the next segment continues its
 * CRC. Can be cancelled with `return`.
 * @throws WalError on corruption; DiskError.
 */
export function* checkingSegment(place: WalLocation, name: string): Sliced<void> {
  const { disk, dir } = place;
  const path = `${dir}/${name}`;
  const files = [disk.openSync(path, {})];
  try {
    const reader = new RecordReader(disk, [{ path, file: files[0] }]);
    yield* scanLog(reader, Number.MAX_SAFE_INTEGER);
    const segments = listSegments(disk, dir);
    const at = segments.findIndex((segment) => segment.name === name);
    if (at < 0 || at === segments.length - 1) return;
    const nextPath = `${dir}/${segments[at + 1].name}`;
    files.push(disk.openSync(nextPath, {}));
    const head = new RecordReader(disk, [{ path: nextPath, file: files[1] }]);
    const crc = (yield* retrying(() => head.next())) ? head.crc : -1;
    if (crc !== reader.crc) throw reader.refuse("corrupt", "the next segment has another CRC");
  } finally {
    // Closing a purged file frees its blocks, which is too slow for the event loop.
    for (const file of files) disk.submit([{ op: "close", file }], () => {});
  }
}

/** Decodes a metadata record. @throws WalError on bytes that are not walpb.Metadata. */
export function decodeMetadata(bytes: Uint8Array): { nodeId: bigint; clusterId: bigint } {
  try {
    return decodeMetadataFields(bytes);
  } catch (error) {
    if (!(error instanceof PayloadError)) throw error;
    throw new WalError({
      code: "corrupt",
      message: `metadata record: ${error.message}`,
      file: "",
      offset: -1,
      remedy: DAMAGED_FILE_REMEDY,
    });
  }
}

function withReader<T>(
  { disk, dir }: WalLocation,
  segments: readonly SegmentName[],
  read: (reader: RecordReader) => T,
): T {
  const open: ReadableSegment[] = [];
  try {
    for (const { name } of segments) {
      const path = `${dir}/${name}`;
      open.push({ path, file: disk.openSync(path, {}) });
    }
    return read(new RecordReader(disk, open));
  } finally {
    for (const { file } of open) disk.closeSync(file);
  }
}
