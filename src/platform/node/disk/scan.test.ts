import assert from "node:assert/strict";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { needs } from "../../../base/testing/needs.ts";
import { NodeScan } from "./scan.ts";

const PIECE_BYTES = 64 * 1024;
const MIB = 1024 * 1024;
/** Not a whole number of blocks. */
const CONTENT = new Uint8Array(4 * MIB + 1000).map((_, at) => at ^ (at >>> 9) ^ (at >>> 17));

/** A scan of a real file, whose cache the test controls. */
class Rig {
  readonly scan: NodeScan;
  readonly path: string;
  readonly pool = { isInUse: false };
  isCached = (): boolean => false;
  /** How often the scan had to wait. */
  waits = 0;

  constructor(t: TestContext) {
    const dir = fs.mkdtempSync(join(tmpdir(), "scan-test-"));
    this.path = join(dir, "file");
    fs.writeFileSync(this.path, CONTENT);
    const fd = fs.openSync(this.path, "r");
    this.scan = new NodeScan({
      fd,
      path: this.path,
      isCached: () => this.isCached(),
      pool: this.pool,
    });
    t.after(() => {
      this.scan.close();
      fs.closeSync(fd);
      fs.rmSync(dir, { recursive: true });
    });
  }

  /** Reads from `from` to the end, and compares. */
  async readAll(from = 0): Promise<void> {
    for (let at = from; at < CONTENT.length; at += PIECE_BYTES) {
      const { promise, resolve } = Promise.withResolvers<void>();
      let bytes = this.scan.bytesAt(at, PIECE_BYTES, resolve);
      if (bytes === null) {
        this.waits += 1;
        await promise;
        bytes = this.scan.bytesAt(at, PIECE_BYTES, assert.fail);
      }
      const wanted = CONTENT.subarray(at, at + PIECE_BYTES);
      assert.equal(Buffer.compare(bytes!.subarray(0, PIECE_BYTES), wanted), 0, `at byte ${at}`);
    }
  }

  /** Reads until the scan has to wait. */
  makeWait(onReady: () => void): void {
    for (let at = 0; at < CONTENT.length; at += PIECE_BYTES) {
      if (this.scan.bytesAt(at, PIECE_BYTES, onReady) === null) return;
    }
    assert.fail("it never waits");
  }
}

test("a file that the system has in its cache is read from there", async (t) => {
  const rig = new Rig(t);
  rig.isCached = () => true;
  await rig.readAll();
  assert.equal(rig.waits, 0);
});

test("an uncached file is read asynchronously, from any offset", async (t) => {
  const rig = new Rig(t);
  await rig.readAll(1000);
  assert.equal(rig.waits, 5);
});

test("behind a part that is not cached, the cache is used again", async (t) => {
  const rig = new Rig(t);
  rig.isCached = () => rig.waits > 0;
  await rig.readAll();
  assert.equal(rig.waits, 1);
});

test("a scan has no bytes while another uses the pool, or if it cannot reopen its file", (t) => {
  const rig = new Rig(t);
  rig.pool.isInUse = true;
  assert.equal(rig.scan.bytesAt(0, PIECE_BYTES, assert.fail)?.length, 0);
  rig.pool.isInUse = false;
  fs.unlinkSync(rig.path);
  assert.equal(rig.scan.bytesAt(PIECE_BYTES, PIECE_BYTES, assert.fail)?.length, 0);
});

test("where the disk fails, a scan has no bytes", async (t) => {
  const rig = new Rig(t);
  fs.unlinkSync(rig.path);
  fs.mkdirSync(rig.path);
  await new Promise<void>((resolve) => rig.makeWait(resolve));
  assert.equal(rig.scan.bytesAt(2 * PIECE_BYTES, PIECE_BYTES, assert.fail)?.length, 0);
});

/** How many descriptors of this process are open on `path`. */
function descriptorsOf(path: string): number {
  const targetOf = (fd: string): string | null => {
    try {
      return fs.readlinkSync(`/proc/self/fd/${fd}`);
    } catch {
      return null;
    }
  };
  const real = fs.realpathSync(path);
  return fs.readdirSync("/proc/self/fd").filter((fd) => targetOf(fd) === real).length;
}

const ON_LINUX = { ...needs("/proc"), timeout: 60_000 };

test(
  "closing a waiting scan cancels its callback and closes its descriptor",
  ON_LINUX,
  async (t) => {
    const rig = new Rig(t);
    rig.makeWait(() => assert.fail("called after close"));
    assert.equal(rig.scan.bytesAt(0, PIECE_BYTES, assert.fail), null, "it still waits");
    assert.ok(rig.pool.isInUse);
    rig.scan.close();
    assert.equal(descriptorsOf(rig.path), 2, "the read may still need its descriptor");
    while (descriptorsOf(rig.path) > 1 && !t.signal.aborted) await new Promise(setImmediate);
  },
);
