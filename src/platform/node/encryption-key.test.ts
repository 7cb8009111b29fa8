import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { normalize } from "node:path";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { has, needs } from "../../base/testing/needs.ts";
import { keyId, loadKeys } from "./encryption-key.ts";

const FIRST = new Uint8Array(32).fill(1);
const SECOND = new Uint8Array(32).fill(0xfb);
const base64 = (key: Uint8Array): string => Buffer.from(key).toString("base64");

function fileWith(t: TestContext, text: string | Uint8Array): string {
  const dir = mkdtempSync(`${tmpdir()}/skein-key-`);
  t.after(() => rmSync(dir, { recursive: true }));
  writeFileSync(`${dir}/key`, text);
  return `${dir}/key`;
}

test("a file or a command gives the keys in order", async (t) => {
  const file = fileWith(t, `# current\n${base64(FIRST)}\r\n\n ${base64(SECOND)}`);
  assert.deepEqual(await loadKeys({ file }), [FIRST, SECOND]);
  const command = has("a POSIX shell") ? `cat ${file}` : `type "${normalize(file)}"`;
  assert.deepEqual(await loadKeys({ file: "", command }), [FIRST, SECOND]);
  assert.equal(await loadKeys({ file: "", command: "" }), null);
});

test("a key file may be in UTF-16, as PowerShell writes it", async (t) => {
  const file = fileWith(t, Buffer.from(`\ufeff${base64(FIRST)}\r\n`, "utf16le"));
  assert.deepEqual(await loadKeys({ file }), [FIRST]);
});

test("errors name the cause and contain no key material", needs("a POSIX shell"), async (t) => {
  const short = base64(FIRST.subarray(1));
  const cases = [
    [{ file: "/none/key" }, /cannot read the encryption key file \/none\/key: ENOENT/],
    [{ file: fileWith(t, "\n") }, /contains no key; create one with/],
    [{ file: fileWith(t, `${base64(FIRST)}\n${short}`) }, /line 2 of .* is not 32 bytes in base64/],
    [{ file: "a", command: "b" }, /not both/],
    [{ command: `echo ${base64(FIRST)}; echo denied >&2; exit 3` }, /exit status 3: denied$/],
    [{ command: "yes" }, /printed too much/],
  ] as const;
  for (const [source, message] of cases) {
    await assert.rejects(loadKeys(source), (error: Error) => {
      assert.match(error.message, message);
      return error.name === "KeyError" && !error.message.includes(short.slice(0, 20));
    });
  }
});

test("the id of a key differs between keys", () => {
  assert.match(keyId(FIRST), /^[0-9a-f]{16}$/);
  assert.notEqual(keyId(FIRST), keyId(SECOND));
});
