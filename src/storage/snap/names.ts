/** Names of the files in `member/snap/`. */
import { assert } from "../../base/assert.ts";

/** A parsed snapshot file name. File names sort by term, then index. */
export interface SnapName {
  readonly name: string;
  readonly term: number;
  readonly index: number;
}

/** Prefix of files that etcd and we delete at the next start, whatever they hold. */
export const TEMPORARY_PREFIX = "tmp";
/** Prefix of the file that a defragmentation writes; one that was interrupted leaves it behind. */
export const DEFRAGMENTATION_PREFIX = "db.tmp";

/** Sixteen digits and nothing else: what etcd's `%016x` gives for every 64-bit number. */
const SNAP = /^([0-9a-f]{16})-([0-9a-f]{16})\.snap$/;
const DATABASE = /^([0-9a-f]{16})\.snap\.db$/;

/** The file name of the snapshot at `index`, taken in `term`; both in [0, 2^53). */
export function snapName(term: number, index: number): string {
  return `${hex16(term)}-${hex16(index)}.snap`;
}

/**
 * Parses a file name; null for other names and for numbers of 2^53 or more. etcd reads every
 * `*.snap` file. We accept only the names that it writes, so an operator's renamed copy is never
 * loaded, moved or deleted.
 */
export function parseSnapName(name: string): SnapName | null {
  const match = SNAP.exec(name);
  if (match === null) return null;
  const term = Number.parseInt(match[1]!, 16);
  const index = Number.parseInt(match[2]!, 16);
  if (!Number.isSafeInteger(term) || !Number.isSafeInteger(index)) return null;
  return { name, term, index };
}

/** The file name of a database received from a leader at `index`, in [0, 2^53). */
export function snapDatabaseName(index: number): string {
  return `${hex16(index)}.snap.db`;
}

/** The index in such a name; null for other names and for indexes of 2^53 and more. */
export function parseSnapDatabaseName(name: string): number | null {
  const match = DATABASE.exec(name);
  if (match === null) return null;
  const index = Number.parseInt(match[1]!, 16);
  return Number.isSafeInteger(index) ? index : null;
}

function hex16(value: number): string {
  assert(Number.isSafeInteger(value) && value >= 0, `${value} in a file name`);
  return value.toString(16).padStart(16, "0");
}
