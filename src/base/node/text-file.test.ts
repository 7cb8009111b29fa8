import assert from "node:assert/strict";
import { mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { test } from "node:test";
import { readPasswordFile } from "./text-file.ts";

function passwordIn(content: string | Buffer): string {
  using dir = mkdtempDisposableSync(`${tmpdir()}/skein-password-`);
  writeFileSync(`${dir.path}/password`, content);
  return readPasswordFile(`${dir.path}/password`);
}

const utf16 = (text: string): Buffer => Buffer.from(text, "utf16le");

test("a byte order mark and the line ending are not part of a password, and all else is", () => {
  const password = " 密码\ufeff\ufffd\t😀\u00a0 ";
  for (const text of ["", "\n", "\r\n"].map((ending) => password + ending)) {
    const marked = `\ufeff${text}`;
    for (const content of [text, marked, utf16(marked), utf16(marked).swap16()]) {
      assert.equal(passwordIn(content), password);
    }
  }
});

test("a password in another encoding is refused, and not quoted", () => {
  for (const content of [
    utf16("hunter2"),
    utf16("hunter2\r\n").swap16(),
    utf16("\ufeffhunter2\ud800"),
    utf16("\ufeff\0h\0"),
    Buffer.from("hunter2é", "latin1"),
  ]) {
    assert.throws(() => passwordIn(content), /password is not valid UTF-8 text\. [ A-Za-z,]+$/);
  }
  assert.throws(() => passwordIn("\ufeff\r\n"), /is empty/);
});
