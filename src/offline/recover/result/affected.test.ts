import assert from "node:assert/strict";
import { test } from "node:test";
import { AffectedKeys } from "./affected.ts";

test("if the files may lack later writes, only the damage of a value stays certain", () => {
  const affected = new AffectedKeys();
  for (const effect of ["missing", "fromWal", "dropped", "leftOut"] as const) {
    affected.add(effect, effect, true);
  }
  affected.doubtLaterWrites();
  const certain = affected.list().filter(({ isCertain }) => isCertain);
  assert.deepEqual(
    certain.map(({ effect }) => effect),
    ["leftOut"],
  );
});
