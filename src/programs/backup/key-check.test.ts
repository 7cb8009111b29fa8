import assert from "node:assert/strict";
import { mkdtempDisposableSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { test } from "node:test";
import { keyId } from "../../platform/node/encryption-key.ts";
import { KeyCheck } from "./key-check.ts";

const OLD = Buffer.alloc(32, 1);
const NEW = Buffer.alloc(32, 2);

test("a backup has a problem for as long as its key file lacks the key in use", async () => {
  using dir = mkdtempDisposableSync(path.join(tmpdir(), "skein-test-"));
  const file = path.join(dir.path, "keys");
  const check = new KeyCheck({ file }, keyId(OLD), 0);
  const problemWith = async (...keys: Buffer[]): Promise<string | null> => {
    if (keys.length === 0) rmSync(file);
    else writeFileSync(file, keys.map((key) => key.toString("base64")).join("\n"));
    await check.run(1);
    return check.problem;
  };
  assert.equal(await problemWith(NEW, OLD), null);
  assert.equal(await problemWith(), null, "an operator may keep the keys elsewhere");
  assert.match((await problemWith(NEW)) ?? "", /no longer has/);
  assert.equal(await problemWith(NEW, OLD), null);
});
