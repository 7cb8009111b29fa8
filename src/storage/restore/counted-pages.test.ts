import assert from "node:assert/strict";
import { test } from "node:test";
import { copyOfSpan } from "../../base/span.ts";
import { CountedPages, ScannedPages } from "./counted-pages.ts";
import { ReadOnlyBackend } from "./read-only-backend.ts";
import { bytesOf, newRig, writeFile, writeSnapshot } from "./testing/rig.ts";

test("a scan gives the same changes from a few buffers, and refuses a damaged leaf", () => {
  const { disk } = newRig();
  // So many leaves need two levels of branches. Some of them have overflow pages.
  const changes = Array.from({ length: 600 }, (_, at) => ({
    key: `key ${at}`,
    value: String(at).padEnd(at % 50 === 49 ? 9000 : 1800),
  }));
  writeSnapshot(disk, "/snap", changes);
  const scan = (Pages: typeof CountedPages) => {
    const pages = new Pages(disk, disk.openSync("/snap", {}), "/snap");
    const cursor = new ReadOnlyBackend(pages).changes();
    const values: Uint8Array[] = [];
    const buffers = new Set();
    while (cursor.next()) {
      // Another reader of the file must not disturb the cursor.
      pages.viewRaw(0);
      values.push(copyOfSpan(cursor.value));
      buffers.add(cursor.value.bytes.buffer);
    }
    return { values, buffers: buffers.size };
  };
  const cached = scan(CountedPages);
  const scanned = scan(ScannedPages);
  assert.deepEqual(scanned.values, cached.values);
  assert.ok(cached.buffers > 200 && scanned.buffers < 5, `${cached.buffers} ${scanned.buffers}`);
  const bytes = bytesOf(disk, "/snap");
  const at = Buffer.from(bytes).indexOf("key 320");
  bytes[at - (at % 4096)]! ^= 1;
  writeFile(disk, "/snap", bytes);
  assert.throws(() => scan(ScannedPages), { code: "damaged" });
});
