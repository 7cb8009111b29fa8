import { copyOfSpan } from "../../../src/base/span.ts";
import type { VirtualDisk } from "../../../src/sim/world/disk.ts";
import { BoltError } from "../../../src/storage/bolt/pages/error.ts";
import { KEY_BUCKET } from "../../../src/storage/bolt/pages/revision-key.ts";
import { BoltReader } from "../../../src/storage/bolt/tree/reader.ts";
import { DB_PATH } from "../crash/bbolt.ts";

/**
 * What a database file has beside the bucket `key`, which is compared with the ledger: a line for
 * each bucket and for each entry; only the error when the file cannot be read.
 */
export type Buckets = readonly string[];

/** Reads the newest valid commit of the database on `disk`. */
export function bucketsOf(disk: VirtualDisk): Buckets {
  const file = disk.openSync(DB_PATH, {});
  try {
    return read(new BoltReader(disk, file, DB_PATH));
  } catch (error) {
    if (!(error instanceof BoltError)) throw error;
    return [error.message];
  } finally {
    disk.closeSync(file);
  }
}

/** Says how `found` differs from `wanted`; null when it does not. */
export function differenceOf(found: Buckets, wanted: Buckets): string | null {
  if (found.join() === wanted.join()) return null;
  const lost = wanted.filter((line) => !found.includes(line));
  const added = found.filter((line) => !wanted.includes(line));
  return `the file has lost [${lost.join(", ")}] and got [${added.join(", ")}]`;
}

function read(reader: BoltReader): Buckets {
  const lines = [...reader.buckets];
  for (const name of reader.buckets.filter((each) => each !== KEY_BUCKET)) {
    const cursor = reader.tree(name);
    while (cursor.next()) {
      const [key, value] = [cursor.key, cursor.value].map((span) => Buffer.from(copyOfSpan(span)));
      lines.push(`${name}/${JSON.stringify(key!.toString("latin1"))}=${value!.toString("hex")}`);
    }
  }
  return lines;
}
