import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import type { TestContext } from "node:test";
import { bytesOf, newRig, writeSnapshot } from "../../../storage/restore/testing/rig.ts";

/** Makes a read-only file for one test. Revisions count up from 2, and null deletes a key. */
export function snapshotFile(t: TestContext, ...changes: [string, string | null][]): string {
  const { disk } = newRig();
  writeSnapshot(
    disk,
    "/snap",
    changes.map(([key, value]) => ({ key, value })),
  );
  const dir = mkdtempSync(`${tmpdir()}/skein-test-`);
  t.after(() => rmSync(dir, { recursive: true }));
  writeFileSync(`${dir}/snap.db`, bytesOf(disk, "/snap"), { mode: 0o400 });
  return `${dir}/snap.db`;
}
