import assert from "node:assert/strict";
import { test } from "node:test";
import { DB_PATH } from "../crash/bbolt.ts";
import { damageDatabase, isContent } from "./database.ts";
import { type Region, regionsOf } from "./regions.ts";
import { Tally } from "./tally.ts";
import { bytesOf, makeTarget } from "./target.ts";

const SEED = 3358923808;
/** So few bytes that the sample of the suite at CI size mostly passes them by. */
const RARE: ReadonlySet<Region> = new Set(["bucket name", "bucket header"] as const);

test(`no damaged name or header of a bucket is served, even without sums (seed ${SEED})`, () => {
  const target = makeTarget(SEED);
  const regions = regionsOf(bytesOf(target.disk, DB_PATH));
  const turns = regions.flatMap((region, at) => (RARE.has(region) ? [at] : []));
  const tally = new Tally(isContent);
  damageDatabase(target, tally, { turns, hasSums: false });
  const { passed, failed } = tally.finish();
  assert.equal(failed, 0);
  assert.ok(passed > 0);
});
