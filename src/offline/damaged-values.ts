// Finds a value of which a disk has lost a block. etcd's database has no checksums, so only the put
// in the WAL can show that.

import { byteText } from "../base/text.ts";
import { decodeKeyValue } from "../proto/gen/mvccpb.ts";
import type { Entry } from "../raft/types.ts";
import type { BackendReader } from "../storage/backend/backend.ts";
import { isSame, requestOf, writesOf } from "./recover/requests.ts";

/** The smallest unit that a disk loses. */
const SECTOR_BYTES = 512;

/**
 * The revision of a current value that no entry has put, and that equals a logged value of its key
 * but for whole sectors; null if there is none.
 * The result is no proof, because the logged put may have been refused.
 */
export function damagedValueIn(
  reader: BackendReader,
  entries: readonly Entry[],
  consistentIndex: number,
): number | null {
  const logged = longValuesIn(entries);
  const isLogShort = (entries.at(-1)?.index ?? 0) < consistentIndex;
  const damaged = new Map<string, number>();
  const changes = reader.changes();
  changes.seek(0, 0);
  while (logged.size > 0 && changes.next()) {
    const { bytes, start, end } = changes.value;
    const { key, value, modRevision } = decodeKeyValue(bytes, start, end);
    const name = byteText(key);
    // A later change replaces the value. Earlier values may be older than the log.
    damaged.delete(name);
    const puts = logged.get(name)?.filter((put) => put.value.length === value.length) ?? [];
    if (puts.some((put) => isSame(put.value, value))) continue;
    if (
      puts.some(
        (put) =>
          put.index <= consistentIndex &&
          differsInSectors(put.value, value, put.isGuarded || isLogShort),
      )
    )
      damaged.set(name, modRevision);
  }
  return damaged.values().next().value ?? null;
}

interface LoggedValue {
  readonly index: number;
  readonly value: Uint8Array;
  /** True if the put depends on a compare. */
  readonly isGuarded: boolean;
}

/** The values that can lose one sector and keep another, by the `byteText` of their key. */
function longValuesIn(entries: readonly Entry[]): Map<string, LoggedValue[]> {
  const values = new Map<string, LoggedValue[]>();
  for (const entry of entries) {
    const request = requestOf(entry)?.request;
    for (const { put, guard } of request === undefined ? [] : writesOf(request).puts) {
      if (put.value.length < 2 * SECTOR_BYTES) continue;
      const name = byteText(put.key);
      if (!values.has(name)) values.set(name, []);
      values.get(name)!.push({ index: entry.index, value: put.value, isGuarded: guard !== null });
    }
  }
  return values;
}

/**
 * True if a stored value of the same length has one sector of the logged one, and lacks another.
 * Pass `onlyZeros` if another put can explain other data, as after a compare that may have failed.
 */
function differsInSectors(value: Uint8Array, stored: Uint8Array, onlyZeros: boolean): boolean {
  let hasEqual = false;
  let hasLost = false;
  for (let start = 0; start + SECTOR_BYTES <= value.length; start += SECTOR_BYTES) {
    const sector = stored.subarray(start, start + SECTOR_BYTES);
    const differences = sector.filter((byte, at) => byte !== value[start + at]).length;
    hasEqual ||= differences === 0;
    hasLost ||=
      differences > SECTOR_BYTES / 2 && (!onlyZeros || sector.every((byte) => byte === 0));
  }
  return hasEqual && hasLost;
}
