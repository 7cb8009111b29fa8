import assert from "node:assert/strict";
import { test } from "node:test";
import type { Disk } from "../../platform/disk.ts";
import { dataNamesOf } from "../../storage/member-dirs.ts";
import { MARKS } from "./marks.ts";

test("encryption and key rotation know the file of each mark", () => {
  const disk = { existsSync: () => false } as unknown as Disk;
  const { files } = dataNamesOf(disk, { dataDir: "data", walDir: "data/member/wal" });
  const unknown = MARKS.filter((mark) => !files.some((name) => name.test(mark)));
  assert.deepEqual(unknown, []);
});
