import assert from "node:assert/strict";
import { test } from "node:test";
import { inChinese } from "../../console/src/lib/messages.ts";
import { openKeyFile } from "../../src/key-file/open.ts";
import { renamed } from "../../src/key-file/rename.ts";

const HEADER = '{"format":"skein-keys","version":1,"prefix":""}\n';
const own = (lines: string): string => `${HEADER}${lines}\n{"end":true}\n`;
const etcdctl = (kv: string): string => `{"kvs":[{"mod_revision":2,${kv}}]}`;

test("the refusals of an import are translated", async () => {
  for (const contents of [
    Buffer.from("\ufeff{}", "utf16le"),
    Buffer.from('{"é":1}', "latin1"),
    Buffer.from('{"é').subarray(0, -1),
    "",
    "{a",
    "[]",
    '{"kvs":[1]}',
    '{"kvs":[{"key":"a"}]}',
    '{"key":"a","value":"b"}',
    '{"":1}',
    '{"a":1,"a":2}',
    '{"a":null}',
    '{"a":"\\ud800"}',
    '{"\\ud800":1}',
    '{"prefix":"Yg==","header":{},"kvs":[{"key":"YQ==","value":""}]}',
    etcdctl('"key":"YQ=="'),
    etcdctl('"key":"a","value":""'),
    HEADER,
    own("{"),
    own('{"key":"a"}'),
    own('{"key":1,"value":""}'),
    own('{"ttl":1}'),
    own('{"leased":1}'),
    own('{"end":true}'),
    own("").replace(":1", ":2"),
    '{"b/1":1}',
    '{"a/1":1}',
  ]) {
    const bytes = Buffer.from(contents);
    const refusal = openKeyFile(async (offset, length) => bytes.subarray(offset, offset + length));
    await assert.rejects(
      refusal.then((file) => renamed(file, "a/", "b")),
      ({ message }: Error) => {
        assert.doesNotMatch(inChinese(message), /\b(the|is|must|line|of|a key|undefined)\b/);
        assert.match(inChinese(message), /\p{Script=Han}/u);
        return true;
      },
    );
  }
});
