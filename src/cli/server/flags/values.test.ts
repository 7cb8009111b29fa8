import assert from "node:assert/strict";
import { test } from "node:test";
import { SETTINGS } from "../flag-table/flag-table.ts";
import { parseValue } from "./values.ts";

test("every duration takes days, as in the other programs", () => {
  const parse = (name: string) =>
    parseValue(
      SETTINGS.find((each) => each.name === name)!,
      "1d",
    );
  for (const name of ["audit-log-max-age", "self-repair-interval", "shard-replace-after"])
    assert.deepEqual(parse(name), { value: 86_400_000 });
  assert.deepEqual(parse("grpc-keepalive-timeout"), { value: 86_400_000 });
});
