import assert from "node:assert/strict";
import { test } from "node:test";
import { DB_PATH } from "../crash/bbolt.ts";
import { damageDatabase, isContent } from "./database.ts";
import { type Region, regionsOf } from "./regions.ts";
import { Tally } from "./tally.ts";
import { bytesOf, makeTarget, type Target } from "./target.ts";

const SEED = 3358923808;
/** So few bytes that the sample of the suite at CI size mostly passes them by. */
const RARE: ReadonlySet<Region> = new Set(["bucket name", "bucket header"] as const);
const PAGE_BYTES = 4096;
/** Where the header of a page has the number of its elements. */
const COUNT_AT = 10;
/** The length of the value is the last field of an element. */
const LENGTH_BYTES = 4;
/** The length of the key comes before it. */
const KEY_LENGTH_BEFORE_END = 8;
/** With it, one of the shorter values is still a KeyValue. */
const SHORTER_SEED = 3;

function assertNoneServed(target: Target, offsets: readonly number[]): void {
  const tally = new Tally(isContent);
  damageDatabase(target, tally, { offsets, hasChecksums: false });
  const { passed, failed } = tally.finish();
  assert.equal(failed, 0);
  assert.ok(passed > 0);
}

test(`no damaged name or header of a bucket is served without checksums (seed ${SEED})`, () => {
  const target = makeTarget(SEED);
  const regions = regionsOf(bytesOf(target.disk, DB_PATH));
  const offsets = regions.flatMap((region, at) => (RARE.has(region) ? [at] : []));
  assertNoneServed(target, offsets);
});

test("no leaf is served without its pairs or with a shorter last one (no checksums)", () => {
  const target = makeTarget(SHORTER_SEED);
  const regions = regionsOf(bytesOf(target.disk, DB_PATH));
  const offsets = regions.flatMap((region, at) => {
    const isCount = region === "page header" && at % PAGE_BYTES === COUNT_AT;
    const isLastLength = region === "elements" && regions[at + LENGTH_BYTES] !== "elements";
    return isCount || isLastLength ? [at] : [];
  });
  assertNoneServed(target, offsets);
});

test("no entry is lost because the last key of a leaf has become longer (no checksums)", () => {
  const target = makeTarget(SEED);
  const regions = regionsOf(bytesOf(target.disk, DB_PATH));
  const offsets = regions.flatMap((region, at) =>
    region === "elements" && regions[at + 1] !== "elements" ? [at + 1 - KEY_LENGTH_BEFORE_END] : [],
  );
  assertNoneServed(target, offsets);
});
