import assert from "node:assert/strict";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import type { Prng } from "../../../src/base/prng.ts";
import { toHex } from "../../../src/base/testing/bytes.ts";
import { NodeDisk } from "../../../src/platform/node/disk.ts";
import { BoltReader } from "../../../src/storage/bolt/tree/reader.ts";
import { readAuthRevision } from "../../../src/storage/schema/auth.ts";
import { keysOf, readEntry } from "../../../src/storage/schema/entry.ts";
import { databaseOf, type Programs, withServer } from "./programs.ts";
import { HandedUsers } from "./users.ts";

const BUCKETS = ["auth", "authUsers", "authRoles"] as const;

/** The auth revision in the database of a directory that is not in use; the log may be ahead. */
export function storedAuthRevision(dataDir: string): number {
  return readDatabase(dataDir, readAuthRevision);
}

/** The bytes of the newest segment of a directory's log. */
export function lastSegment(dataDir: string): Buffer {
  const dir = path.join(dataDir, "member", "wal");
  const names = readdirSync(dir).filter((name) => name.endsWith(".wal"));
  return readFileSync(path.join(dir, names.toSorted().at(-1)!));
}

/**
 * A real kill leaves only the last few entries to the next server. Here the database is put back to
 * an earlier state, as if etcd had died before any commit. From the log alone Skein must come to
 * etcd's very bytes, and must enforce an entry that enables authentication.
 */
export async function replayUsers(
  both: Programs,
  dataDir: string,
  prng: Prng,
  requests: number,
): Promise<void> {
  const [etcd, skein] = both;
  const users = new HandedUsers(prng);
  const database = databaseOf(dataDir);
  await withServer(etcd, dataDir, () => Promise.resolve());
  const empty = readFileSync(database);
  await visit(etcd, dataDir, users, () => users.change((done) => done < requests));
  const expected = readDatabase(dataDir, authRecords);
  writeFileSync(database, empty);
  await visit(skein, dataDir, users, () => Promise.resolve());
  assert.deepEqual(readDatabase(dataDir, authRecords), expected);
  console.log(`${etcd.label}: ${users.revision - 1} changes of users replayed to the same bytes`);
  const replayed = readFileSync(database);
  await visit(etcd, dataDir, users, () => users.enable());
  writeFileSync(database, replayed);
  await expectLogins(both, dataDir, users);
}

/** Has etcd switch authentication on. Skein must enforce it, and so must etcd afterwards. */
export async function endWithAuth(
  both: Programs,
  dataDir: string,
  users: HandedUsers,
): Promise<void> {
  await visit(both[0], dataDir, users, () => users.enable());
  await expectLogins(both, dataDir, users);
}

/** One life of a server: it has to find the users, then `work` is done. */
function visit(
  program: Programs[number],
  dataDir: string,
  users: HandedUsers,
  work: () => Promise<void>,
): Promise<void> {
  return withServer(program, dataDir, ({ endpoint }) =>
    users
      .meet(endpoint)
      .then(work)
      .finally(() => users.close()),
  );
}

async function expectLogins(both: Programs, dataDir: string, users: HandedUsers): Promise<void> {
  for (const program of both.toReversed()) {
    const count = await withServer(program, dataDir, ({ endpoint }) =>
      users.logIn(endpoint).finally(() => users.close()),
    );
    console.log(`${program.label}: authentication on, ${count} users log in`);
  }
}

function authRecords(reader: BoltReader): string[] {
  return BUCKETS.flatMap((bucket) =>
    keysOf(reader, bucket).map(
      (key) => `${bucket} ${toHex(key)} ${toHex(readEntry(reader, { bucket, key })!)}`,
    ),
  );
}

function readDatabase<T>(dataDir: string, read: (reader: BoltReader) => T): T {
  const disk = new NodeDisk();
  const file = disk.openSync(databaseOf(dataDir), {});
  try {
    return read(new BoltReader(disk, file, databaseOf(dataDir)));
  } finally {
    disk.closeSync(file);
  }
}
