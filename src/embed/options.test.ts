import assert from "node:assert/strict";
import { test } from "node:test";
import { absolutePath } from "../platform/node/system.ts";
import { checkOptions } from "./options.ts";

test("relative directories become absolute, because the host may change its directory", () => {
  const { config } = checkOptions({ dataDir: "data", flags: { "wal-dir": "wal" } });
  assert.equal(config.dataDir, absolutePath("data"));
  assert.equal(config.walDir, absolutePath("wal"));
});
