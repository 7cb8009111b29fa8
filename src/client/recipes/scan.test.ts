import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../base/testing/fast-check.ts";
import { EtcdError, GrpcCode } from "../errors.ts";
import { KeyScan, type ScanOptions } from "./scan.ts";
import type { RangeResult } from "../types.ts";

/** Scans a store of keys and their sizes, whose revision grows from 7 with each page. */
function scanOf(sizes: Record<string, number>, options: ScanOptions = {}, serverBytesMax = 1e9) {
  const pages: { keys: number; bytes: number; revision: number }[] = [];
  const limits: number[] = [];
  const read: ConstructorParameters<typeof KeyScan>[0] = async (from, request) => {
    limits.push(request.limit!);
    const rest = Object.keys(sizes).filter((key) => key >= Buffer.from(from).toString());
    const keys = rest.sort().slice(0, request.limit);
    const bytes = keys.reduce((sum, key) => sum + sizes[key]!, 1);
    if (bytes > serverBytesMax || !request.admitsResponse!(bytes)) {
      throw new EtcdError(GrpcCode.resourceExhausted, "too large");
    }
    const header = { revision: 7 + pages.length };
    pages.push({ keys: keys.length, bytes, revision: request.revision || header.revision });
    const kvs = keys.map((key) => ({ key: Buffer.from(key) }));
    return { header, kvs, more: keys.length < rest.length } as unknown as RangeResult;
  };
  return { scan: new KeyScan(read, "", { prefix: true, ...options }), pages, limits };
}

async function keysOf(scan: KeyScan): Promise<string[]> {
  const keys: string[] = [];
  for await (const { key } of scan) keys.push(String(key));
  return keys;
}

const numbered = (prefix: string, length: number) =>
  Object.fromEntries(Array.from({ length }, (_, at) => [`${prefix}${at}`, 1]));

test("a scan yields each key once, in order, at one revision, in bounded pages", async () => {
  const key = fc.string({ unit: fc.constantFrom("\0", "a", "b"), minLength: 1, maxLength: 3 });
  const options = fc.record({
    pageKeys: fc.integer({ min: 1, max: 9 }),
    pageBytes: fc.integer({ min: 1, max: 200 }),
    revision: fc.constantFrom(0, 3),
  });
  await fc.assert(
    fc.property(fc.dictionary(key, fc.nat(99)), options, async (sizes, wanted) => {
      const { scan, pages } = scanOf(sizes, wanted, 150);
      assert.deepEqual(await keysOf(scan), Object.keys(sizes).sort());
      assert.equal(scan.revision, wanted.revision || 7);
      for (const { keys, bytes, revision } of pages) {
        assert.equal(revision, scan.revision);
        assert.ok(keys <= wanted.pageKeys && (keys === 1 || bytes <= 2 * wanted.pageBytes));
      }
    }),
  );
});

test("pages grow while their keys are used, and skipped keys are not read", async () => {
  const sizes = { ...numbered("a", 1000), b: 1, ...numbered("c", 1000) };
  const { scan, limits } = scanOf(sizes);
  const keys: string[] = [];
  for await (const { key } of scan) {
    keys.push(String(key));
    scan.skipTo("b");
  }
  assert.deepEqual([keys.length, ...keys.slice(0, 3)], [1002, "a0", "b", "c0"]);
  assert.deepEqual(limits, [256, 256, 2048]);
});

test("a scan fails if the server refuses a single key, or the caller refuses a page", async () => {
  for (const [{ scan, limits }, expected] of [
    [scanOf({ a: 9 }, {}, 5), [256, 32, 4, 1]],
    [scanOf({ a: 9 }, { admitsResponse: () => false }), [256]],
  ] as const) {
    await assert.rejects(keysOf(scan), { code: "ResourceExhausted" });
    assert.deepEqual(limits, expected);
  }
});
