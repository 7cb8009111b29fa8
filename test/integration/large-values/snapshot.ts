import { createHash } from "node:crypto";
import { writeFile } from "node:fs/promises";
import { toHex } from "../../../src/base/testing/bytes.ts";
import { NodeDisk } from "../../../src/platform/node/disk.ts";
import { decodeKeyValue } from "../../../src/proto/gen/mvccpb.ts";
import { checkDatabase } from "../../../src/storage/bolt/pages/check.ts";
import { PageFile } from "../../../src/storage/bolt/pages/page-file.ts";
import { ReadOnlyBackend } from "../../../src/storage/restore/read-only-backend.ts";
import { withTempDir } from "../program.ts";
import { ALL_KEYS, type Caller } from "./caller.ts";
import { type Change, changeOf, expectSame } from "./history.ts";

/** Long enough for a stalled reader on a busy machine. */
const SNAPSHOT_MS = 120_000;

/** Saves a snapshot and checks every change in the file. `stall` runs after the first chunk. */
export async function saveSnapshot(caller: Caller, stall: () => Promise<void>): Promise<void> {
  const { history } = caller.world;
  const chunks: Uint8Array[] = [];
  for await (const { blob } of caller.client.maintenance.snapshot({ timeoutMs: SNAPSHOT_MS })) {
    chunks.push(blob);
    if (chunks.length === 1) await stall();
  }
  const digest = toHex(chunks.pop()!);
  const bytes = Buffer.concat(chunks);
  expectSame("digest of a snapshot", [createHash("sha256").update(bytes).digest("hex")], [digest]);
  const changes = await withTempDir(async (dir) => {
    await writeFile(`${dir}/db`, bytes);
    return readChanges(`${dir}/db`);
  });
  const last = changes.at(-1)!.revision;
  const compacted = Math.min(caller.world.compacted, last);
  history.when(last, () => {
    // A compaction that is under way has left any part of the changes that it removes.
    const stored = new Set(changes.map(({ key, revision }) => `${key} ${revision}`));
    const kept = new Set(history.stateAt(ALL_KEYS, compacted));
    const isExpected = (change: Change): boolean =>
      change.revision > compacted ||
      kept.has(change) ||
      stored.has(`${change.key} ${change.revision}`);
    expectSame("snapshot", changes, history.between(ALL_KEYS, 1, last).filter(isExpected));
  });
}

function readChanges(path: string): Change[] {
  const disk = new NodeDisk();
  const file = disk.openSync(path, {});
  try {
    const pages = new PageFile(disk, file, path);
    expectSame("problems of a snapshot", checkDatabase(pages).problems, []);
    const changes: Change[] = [];
    const cursor = new ReadOnlyBackend(pages).changes();
    while (cursor.next()) {
      const { bytes, start, end } = cursor.value;
      const pair = decodeKeyValue(bytes, start, end);
      if (cursor.isTombstone) pair.modRevision = cursor.main;
      changes.push(changeOf(pair));
    }
    return changes;
  } finally {
    disk.closeSync(file);
    disk.close(() => {});
  }
}
