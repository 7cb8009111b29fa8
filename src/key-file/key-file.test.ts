import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../base/testing/fast-check.ts";
import { byteText, toByteString } from "../base/text.ts";
import type { Kv } from "../remote-store/store.ts";
import { MemoryStore, refusal } from "../undo/testing/memory-store.ts";
import type { Entry } from "./fields.ts";
import { importKeys, type ImportOptions, OutdatedPreviewError } from "./import.ts";
import { writeKeyFile } from "./lines.ts";
import { type KeyFile, openKeyFile } from "./open.ts";
import { renamed } from "./rename.ts";

const HEADER = '{"format":"skein-keys","version":1,"prefix":""}\n';
const END = '{"end":true}\n';

/** Reads the file in pieces of `pieceBytes`, which end inside characters and lines. */
function open(contents: string | Buffer, pieceBytes = 300): Promise<KeyFile> {
  const bytes = Buffer.from(contents);
  return openKeyFile(async (offset, length) =>
    bytes.subarray(offset, offset + Math.min(length, pieceBytes)),
  );
}

async function entriesOf(file: KeyFile): Promise<Entry[]> {
  const entries: Entry[] = [];
  for await (const entry of file.entries()) entries.push(entry);
  return entries;
}

async function pairsOf(file: KeyFile): Promise<string[]> {
  return (await entriesOf(file)).map(({ key, value }) => `${key}=${value}`);
}

function kvOf({ key, value, isLeased }: Entry): Kv {
  return {
    key,
    value,
    lease: isLeased ? "7" : null,
    createRevision: 2,
    modRevision: 2,
    version: 1,
  };
}

async function exported(prefix: string, entries: readonly Entry[]): Promise<string> {
  let text = "";
  await writeKeyFile(prefix, entries.map(kvOf), (piece) => (text += piece));
  return text;
}

const entry = (key: string, value = "v"): Entry => ({ key, value, isLeased: false });
const etcdctl = (kvs: object[], rest = {}): string =>
  JSON.stringify({ header: { revision: 2 }, kvs, ...rest });

test("any keys survive a file, also with a BOM and CRLF, and no part of it passes", async () => {
  const bytes = fc.oneof(
    fc.uint8Array().map(byteText),
    fc.string({ unit: "binary" }).map(toByteString),
    fc.constantFrom("shop", "\xef\xbb\xbfa", "a\r\nb\n", "\xe2\x80\xa8", "\xed\xa0\x80", END),
  );
  const one = fc.record({ key: bytes, value: bytes, isLeased: fc.boolean() });
  const many = fc.uniqueArray(one, { selector: ({ key }) => key });
  const size = fc.integer({ min: 30, max: 300 });
  await fc.assert(
    fc.asyncProperty(bytes, many, size, fc.nat(), async (prefix, some, pieceBytes, cut) => {
      const entries = some.map((each) => ({ ...each, key: `${prefix}/${each.key}` }));
      const text = await exported(prefix, entries);
      for (const variant of [text, `\ufeff${text.replaceAll("\n", "\r\n")}`, text.trimEnd()]) {
        const file = await open(variant, pieceBytes);
        assert.equal(file.prefix, prefix);
        assert.deepEqual(await entriesOf(file), entries);
      }
      const whole = Buffer.from(text.trimEnd());
      await assert.rejects(open(whole.subarray(0, cut % whole.length)), { name: "KeyFileError" });
    }),
  );
});

test("text stays text, and binary is marked", async () => {
  const entries = [entry("a", toByteString("商店\n\u202e")), entry("b\xff", "\0")];
  const lines =
    '{"key":"a","value":"商店\\n\\u202e"}\n{"key_base64":"Yv8=","value_base64":"AA=="}\n';
  assert.equal(await exported("", entries), HEADER + lines + END);
});

test("the other formats are read exactly, also with a BOM and CRLF", async () => {
  const kvs = [{ key: btoa("a"), mod_revision: 2, value: btoa("\xff") }];
  for (const [text, expected] of [
    [etcdctl([...kvs, { key: btoa("b"), mod_revision: 2 }]), ["a=\xff", "b="]],
    ['{"header":{"revision":2}}', []],
    ['{"prefix":"YQ==","header":{"revision":2},"kvs":[\n{"key":"YQ==","value":""}\n]}\n', ["a="]],
    [
      '{"app/name":"shop",\n"kvs":"\\":{","__proto__":"é"}',
      ["app/name=shop", 'kvs=":{', "__proto__=\xc3\xa9"],
    ],
    [
      '{"v": 1.10\n,"id":12345678901234567890,"on":true\n}',
      ["v=1.10", "id=12345678901234567890", "on=true"],
    ],
  ] as const) {
    assert.deepEqual(await pairsOf(await open(text)), expected);
    assert.deepEqual(await pairsOf(await open(`\ufeff${text.replaceAll("\n", "\r\n")}`)), expected);
  }
});

test("an ambiguous or damaged file is refused with the cause, and without its values", async () => {
  const own = (...lines: string[]): string => `${HEADER}${lines.join("\n")}\n${END}`;
  const line = (key: string): string => `{"key":"${key}","value":"secret"}`;
  const kv = { key: btoa("a"), mod_revision: 2 };
  for (const [contents, cause] of [
    ['{"kvs":[{"key":"app/name","value":"shop"}]}', /could be text or base64/],
    [etcdctl([{ key: "app/name", value: "shop" }]), /could be text or base64/],
    [etcdctl([{ ...kv, value: "secret" }]), /entry 1 of "kvs": "value" must be base64/],
    [etcdctl([kv]), /--keys-only/],
    [etcdctl([{ ...kv, value: "" }], { more: true }), /--limit/],
    [etcdctl([], { name: "secret" }), /not a list of keys/],
    [line("a"), /ambiguous/],
    [JSON.stringify({ ...kv, create_revision: 2, version: 1, value: "secret" }), /ambiguous/],
    [JSON.stringify(kv), /ambiguous/],
    ['{"key":"a","value":"secret","modRevision":2,"lease":"0"}', /ambiguous/],
    ['{"a":"secret","\\u0061":"2"}', /"a" appears twice/],
    ['{"a":{"b":"secret"}}', /"a" is an object/],
    ['{"a":null}', /or null/],
    ['{"":"secret"}', /empty key/],
    ['{"a":"\\ud800"}', /surrogate/],
    ['{"a":secret}', /not JSON/],
    ["[]", /not a JSON object/],
    ["", /truncated/],
    [own(line("b"), line("a"), line("b")), /"b" appears twice/],
    [own('{"key":"a","value":secret}'), /line 2 is not/],
    [own('{"key":"a","value":1}'), /line 2: "value" must be a string/],
    [own('{"key":"a"}'), /line 2 must have either/],
    [own('{"key":"a","value":"","ttl":5}'), /line 2 may have only/],
    [own(line("a")) + own(line("b")), /line 4 follows/],
    [own().replace(":1", ":2"), /version/],
    [Buffer.from(own(line("é")), "latin1"), /^the file is not UTF-8/],
    [Buffer.from(`\ufeff${own(line("a"))}`, "utf16le"), /^the file is UTF-16/],
    [Buffer.from('{"a":"b"}', "utf16le"), /^the file is UTF-16/],
  ] as const) {
    await assert.rejects(open(contents), ({ message }: Error) => {
      assert.match(message, cause);
      assert.doesNotMatch(message, /secret/);
      return true;
    });
  }
});

test("a new prefix replaces exactly the old one, or is refused", async () => {
  for (const [prefix, key, to] of [
    ["f/", "f/bin", "copy"],
    ["f", "f/bin", "copy/"],
    ["f:", "f:bin", "copy"],
    ["", "bin", "copy"],
    ["", "/bin", "/copy/"],
  ] as const) {
    const file = await open(await exported(prefix, [entry(key)]));
    assert.throws(() => renamed(file, null, to), /would turn .* with a separator, or neither/);
  }
  for (const [prefix, key, to, expected] of [
    ["app:", "app:/x", "app:", "app:/x"],
    ["app:", "app:/x", "new/", "new//x"],
    ["f/", "f/bin", "copy/", "copy/bin"],
    ["f/", "f/bin", "", "bin"],
    ["f", "f/bin", "copy", "copy/bin"],
    ["f/", "f/bin", "copy-", "copy-bin"],
    ["v1", "v1-bin", "v2", "v2-bin"],
    ["", "bin", "copy/", "copy/bin"],
  ] as const) {
    const file = await open(await exported(prefix, [entry(key)]));
    assert.deepEqual(await pairsOf(renamed(file, null, to)), [`${expected}=v`]);
  }
  const file = await open(etcdctl([{ key: btoa("staging/name"), mod_revision: 2, value: "" }]));
  assert.deepEqual(await pairsOf(renamed(file, "staging/", "prod/")), ["prod/name="]);
  assert.throws(() => renamed(file, null, "prod/"), /All its keys are in "staging\/"/);
  assert.throws(() => renamed(file, "test/", "prod/"), /not all keys begin/);
  assert.throws(() => renamed(file, "stag", "prod/"), /with a separator, or neither/);
});

async function importInto(store: MemoryStore, changes: Partial<ImportOptions> = {}) {
  const read = async (keys: readonly string[], revision: number) =>
    keys.map((key) => store.states.at(revision || -1)!.get(key));
  return importKeys(await open('{"a":"1","b":"2"}'), {
    target: { store, read },
    overwrites: false,
    includesLeased: false,
    isDryRun: false,
    signal: new AbortController().signal,
    onKey: () => {},
    ...changes,
  });
}

test("a key that another client creates during the import is kept", async () => {
  const store = new MemoryStore();
  store.beforeTxn = () => store.write({ a: "theirs" });
  const { counts } = await importInto(store);
  assert.deepEqual(store.commits, ["b"]);
  assert.equal(counts.conflict, 1);
});

test("an import stops if its preview is no longer true, and only then", async () => {
  for (const [before, change, overwrites, isOutdated] of [
    ["1", "other", false, true],
    ["1", null, false, true],
    ["old", "other", true, true],
    [null, "other", true, true],
    ["old", "other", false, false],
    ["1", "1", true, false],
  ] as const) {
    const store = new MemoryStore({ a: before }, { a: change });
    const { error } = await importInto(store, { overwrites, previewRevision: 1 });
    assert.equal(error instanceof OutdatedPreviewError, isOutdated);
    assert.deepEqual(store.commits, isOutdated ? [] : ["b"]);
  }
});

test("a failed write is not repeated, and is in doubt unless it was refused", async () => {
  for (const [status, uncertain] of [
    [4, 2],
    [7, 0],
  ] as const) {
    const store = new MemoryStore();
    let writes = 0;
    store.beforeTxn = () => {
      throw refusal(`write ${++writes}`, status);
    };
    const result = await importInto(store);
    assert.equal(result.error?.message, "write 1");
    assert.equal(result.uncertain, uncertain);
    assert.equal(result.counts.created, 0);
  }
});
