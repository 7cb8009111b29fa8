import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { test } from "node:test";
import { startWorker } from "../../platform/node/assets.ts";
import { NodeDisk } from "../../platform/node/disk.ts";
import { NodeCopier } from "../../platform/node/disk/copier.ts";
import { pageChecksum } from "../../storage/bolt/checksums/page-checksum.ts";
import { CopyJob, Field, JOB_BYTES } from "../../storage/bolt/copy/copy-job.ts";
import { LeafBuilder } from "../../storage/bolt/pages/page-builder.ts";

test("the thread copies a value from a real file, and survives a closed one", async (t) => {
  const dir = mkdtempSync(`${tmpdir()}/copier-`);
  const disk = new NodeDisk({
    startCopier: () => startWorker("src/cli/server/copier-worker.ts", {}),
  });
  const keepAlive = setInterval(() => {}, 1000);
  t.after(() => {
    clearInterval(keepAlive);
    disk.close(() => rmSync(dir, { recursive: true }));
  });
  const leaf = new LeafBuilder();
  const page = new Uint8Array(512);
  leaf.add(new Uint8Array(20).fill(7, 17), { keyStart: 0, keyEnd: 17, end: 20, flags: 0 });
  leaf.finish({ pageBytes: 512, newPage: () => ({ id: 1, page }) });
  const file = disk.openSync(`${dir}/db`, { write: true, create: true });
  disk.writeSync(file, page, 512);
  const copyFrom = async (id: number): Promise<number[]> => {
    const job = new CopyJob(disk.sharedBuffer(JOB_BYTES).buffer);
    job.count = 1;
    for (const field of [Field.offset, Field.readBytes]) job.set(0, field, 512);
    job.set(0, Field.isLeaf, 1);
    job.set(0, Field.end, 3);
    job.set(0, Field.checksum, pageChecksum(page));
    await new Promise<void>((done) => disk.copier!.run(id, job.memory, done));
    return [job.get(0, Field.isCopied), ...job.bytes.subarray(0, 4)];
  };
  assert.deepEqual(await Promise.all([file + 1, file].map(copyFrom)), [
    [0, 0, 0, 0, 0],
    [1, 7, 7, 7, 0],
  ]);
});

test("if the thread cannot start, jobs end all the same, with one warning", async (t) => {
  const warn = t.mock.method(process, "emitWarning", () => {});
  const copier = new NodeCopier(() => assert.fail("no threads"), Number);
  for (const file of [1, 2])
    await new Promise<void>((done) => copier.run(file, new ArrayBuffer(0), done));
  assert.equal(warn.mock.callCount(), 1);
});
