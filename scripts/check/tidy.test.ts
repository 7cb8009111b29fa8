import assert from "node:assert/strict";
import { test } from "node:test";
import { tidy } from "./tidy.ts";
import { LIMITS } from "./tidy/sizes.ts";

type Files = Readonly<Record<string, string>>;

/** The rules that speak up, each once. Files nobody imports are left out unless asked for. */
function rulesBroken(files: Files, withDead = false): readonly string[] {
  const findings = tidy(new Map(Object.entries(files)));
  const rules = new Set(findings.map((each) => each.rule));
  if (!withDead) rules.delete("dead");
  return [...rules].sort();
}

const lines = (count: number): string => "//\n".repeat(count);
const doc = "/** Doc. */\n";
const many = (count: number, folder: string, text = ""): Files =>
  Object.fromEntries(Array.from({ length: count }, (_, index) => [`${folder}/f${index}.ts`, text]));

/** Each row: what it shows, the rule that must fire (or none), the files. */
const CASES: readonly (readonly [string, string | null, Files])[] = [
  ["a rank above", "imports", { "src/base/a.ts": 'import "../raft/b.ts";', "src/raft/b.ts": "" }],
  [
    "a replica imports no front end",
    "imports",
    { "src/replica/a.ts": 'import "../edge/peer/b.ts";', "src/edge/peer/b.ts": "" },
  ],
  ["a program that calls fetch", "dialing", { "src/programs/a.ts": "fetch(url);" }],
  ["a timer that a test can fake", "globals", { "src/embed/a.ts": "setImmediate(run);" }],
  ["a clock that a test can fake", "globals", { "src/x509/a.ts": "use(Date.now());" }],
  [
    "real time in the core",
    "imports",
    { "src/service/a.ts": 'import "../base/node/b.ts";', "src/base/node/b.ts": "" },
  ],
  ["a WebSocket", "dialing", { "src/cli/a.ts": "new globalThis.WebSocket(url);" }],
  ["a native comparison", "fast-calls", { "src/cli/a.ts": "keys.sort(Buffer.compare);" }],
  ["zlib's checksum", "fast-calls", { "src/cli/a.ts": 'import { crc32 as a } from "node:zlib";' }],
  ["a class of spaces", "byte-strings", { "src/cli/a.ts": "line.split(/a\\s/);" }],
  ["that class in a string", "byte-strings", { "src/cli/a.ts": "new RegExp(`${a}\\\\S`);" }],
  ["that class in a raw template", "byte-strings", { "src/cli/a.ts": "use(String.raw`\\s`);" }],
  ["a backslash before an s", null, { "src/cli/a.ts": "line.split(/\\\\s/);" }],
  ["a trim", "byte-strings", { "src/cli/a.ts": "line?.trimEnd();" }],
  ["Go's trim of text", "byte-strings", { "src/cli/a.ts": "lines.map(trimSpace);" }],
  ["a trim of a log", null, { "src/cli/a.ts": "log.trim(index);" }],
  ["a conversion to Latin-1", "byte-strings", { "src/cli/a.ts": 'bytes.toString("latin1");' }],
  ["another name of Latin-1", "byte-strings", { "src/cli/a.ts": 'bytes.toString("binary");' }],
  ["a trim of text", null, { "src/cli/a.ts": "// Text: it was decoded.\nline.trim();" }],
  ["a mark without a reason", "byte-strings", { "src/cli/a.ts": "line.trim(); // Text:" }],
  [
    "a reason for another line",
    "byte-strings",
    { "src/cli/a.ts": "a.trim(); // Text: it was decoded.\nb.trim();" },
  ],
  ["an import of https", "dialing", { "src/programs/a.ts": 'import "node:https";' }],
  ["a late import of tls", "dialing", { "src/cli/a.ts": 'load("node:tls");' }],
  ["a second tls.connect", "dialing", { "src/client/tls.ts": "nodeTls().connect(options);" }],
  ["the types of tls", null, { "src/cli/a.ts": 'import type { A } from "node:tls"; a.fetch();' }],
  ["a literal spread", "folding", { "test/a.ts": "use({ ...{ a, b } });" }],
  ["a context spread into a part", "spread", { "src/service/a.ts": "new A({ ...context, b });" }],
  ["a changed copy of a value", null, { "src/service/a.ts": "use({ ...value, b });" }],
  ["five core files name a feature", null, many(5, "src/service", "use(shards);")],
  ["six name shards", "seam", many(6, "src/service", "/* a */ use(isSharded); // b")],
  ["six name federation", "seam", many(6, "src/edge", 'use("standby");')],
  ["comments may name a feature", null, many(6, "src/service", "// shards, federation")],
  [
    "a feature imports the replica",
    "seam",
    { "src/shards/a.ts": 'import "../replica/replica.ts";', "src/replica/replica.ts": "" },
  ],
  ["a long composition file", null, { "src/replica/replica.ts": lines(LIMITS.compositionLines) }],
  ["a longer one", "size", { "src/replica/replica.ts": lines(LIMITS.compositionLines + 1) }],
  ["a rank below", null, { "src/raft/a.ts": 'import "../base/b.ts";', "src/base/b.ts": "" }],
  [
    "values where types are allowed",
    "imports",
    { "src/raft/a.ts": 'import { x } from "../proto/b.ts";', "src/proto/b.ts": "" },
  ],
  [
    "types where types are allowed",
    null,
    { "src/raft/a.ts": 'import type { X } from "../proto/b.ts";', "src/proto/b.ts": "" },
  ],
  [
    "a re-export counts as an import",
    "imports",
    { "src/base/a.ts": 'export * from "../wire/b.ts";', "src/wire/b.ts": "" },
  ],
  [
    "a dynamic import counts",
    "imports",
    { "src/base/a.ts": 'void import("../wire/b.ts");', "src/wire/b.ts": "" },
  ],
  [
    "consensus sees storage/wal",
    null,
    { "src/consensus/a.ts": 'import "../storage/wal/b.ts";', "src/storage/wal/b.ts": "" },
  ],
  [
    "consensus sees no other storage",
    "imports",
    { "src/consensus/a.ts": 'import "../storage/backend/b.ts";', "src/storage/backend/b.ts": "" },
  ],
  [
    "the tool sees only the client",
    "imports",
    { "src/cli/ctl/a.ts": 'import "../../storage/b.ts";', "src/storage/b.ts": "" },
  ],
  [
    "one program does not see another",
    "imports",
    { "src/cli/ctl/a.ts": 'import "../server/b.ts";', "src/cli/server/b.ts": "" },
  ],
  [
    "the real platform is not for layers",
    "imports",
    { "src/storage/a.ts": 'import "../platform/node/b.ts";', "src/platform/node/b.ts": "" },
  ],
  [
    "interfaces of the platform do not know their twins",
    "imports",
    { "src/platform/a.ts": 'import "./node/b.ts";', "src/platform/node/b.ts": "" },
  ],
  [
    "a folder without a rank",
    "imports",
    { "src/zoo/a.ts": 'import "../base/b.ts";', "src/base/b.ts": "" },
  ],
  ["a file that is not there", "imports", { "src/base/a.ts": 'import "./b.ts";' }],
  ["node in a layer", "imports", { "src/wire/a.ts": 'import "node:fs";' }],
  ["node in the platform", null, { "src/platform/node/a.ts": 'import "node:fs";' }],
  ["net in a socket adapter", null, { "src/client/node-socket.ts": 'import "node:net";' }],
  ["net elsewhere in the client", "imports", { "src/client/kv.ts": 'import "node:net";' }],
  ["fs in a socket adapter", "imports", { "src/client/node-socket.ts": 'import "node:fs";' }],
  ["a package in a layer", "imports", { "src/storage/a.ts": 'import "yaml";' }],
  [
    "code that imports a test's twin",
    "imports",
    { "src/storage/a.ts": 'import "./testing/b.ts";', "src/storage/testing/b.ts": "" },
  ],
  [
    "a test that imports anything",
    null,
    { "src/base/a.test.ts": 'import "node:fs"; import "yaml";' },
  ],
  [
    "a cycle of three",
    "cycle",
    {
      "src/base/a.ts": 'import "./b.ts";',
      "src/base/b.ts": 'import "./c.ts";',
      "src/base/c.ts": 'import "./a.ts";',
    },
  ],
  [
    "a cycle of types only",
    "cycle",
    { "src/base/a.ts": 'import type { B } from "./b.ts";', "src/base/b.ts": 'import "./a.ts";' },
  ],
  ["the longest file", null, { "scripts/a.ts": lines(LIMITS.fileLines) }],
  ["a file too long", "size", { "scripts/a.ts": lines(LIMITS.fileLines + 1) }],
  ["a function too long", "size", { "scripts/a.ts": `function f() {\n${lines(69)}}\n` }],
  ["the longest function", null, { "scripts/a.ts": `function f() {\n${lines(68)}}\n` }],
  ["a method too long", "size", { "scripts/a.ts": `class A { f() {\n${lines(70)}} }\n` }],
  ["a line too long", "size", { "scripts/a.ts": `// ${"word ".repeat(20)}\n` }],
  ["a long golden value", null, { "scripts/a.ts": `const a = "${"x".repeat(120)}";\n` }],
  ["too many parameters", "size", { "scripts/a.ts": "function f(a, b, c, d, e, g) {}" }],
  ["too many files in a folder", "size", many(LIMITS.folderFiles + 1, "src/base")],
  [
    "tests do not count",
    null,
    { ...many(LIMITS.folderFiles, "src/base"), "src/base/a.test.ts": "" },
  ],
  ["an unused package", "dependencies", { "package.json": '{"devDependencies":{"a":"1"}}' }],
  [
    "a package in both lists",
    "dependencies",
    {
      "package.json": '{"dependencies":{"a":"1"},"devDependencies":{"a":"1"}}',
      "src/cli/a.ts": 'import "a";',
    },
  ],
  [
    "a runtime package that only tests use",
    "dependencies",
    { "package.json": '{"dependencies":{"a":"1"}}', "src/cli/a.test.ts": 'import "a";' },
  ],
  [
    "a package that is loaded on demand",
    null,
    { "package.json": '{"dependencies":{"a":"1"}}', "src/cli/a.ts": 'require("a/b");' },
  ],
  ["an options type", null, { "src/base/a.ts": "export interface AOptions {}" }],
  ["too deep", "size", { "src/base/b/c/d/a.ts": "" }],
  ["generated code is as long as it is", null, { "src/proto/gen/a.ts": lines(900) }],
  ["camelCase", "kebab-case", { "src/base/someThing.ts": "" }],
  ["a leftover", "leftover", { "src/base/a.ts": `// ${"TO"}${"DO"}: later` }],
  ["the wall clock", "globals", { "src/storage/a.ts": "const now = () => Date.now();" }],
  ["a timer", "globals", { "src/wire/a.ts": "setTimeout(() => {}, 1);" }],
  ["chance", "globals", { "src/raft/a.ts": "const r = () => Math.random();" }],
  ["a way around", "globals", { "src/raft/a.ts": "globalThis.x();" }],
  ["shorthand", "globals", { "src/raft/a.ts": "const x = () => ({ process });" }],
  [
    "a member of that name",
    null,
    { "src/wire/a.ts": "const f = (a) => a.process({ crypto: 1 });" },
  ],
  ["a parameter of that name", null, { "src/wire/a.ts": "const f = (process) => process;" }],
  [
    "timers in the platform",
    null,
    {
      "src/platform/node/a.ts":
        'import { setTimeout } from "../../base/node/b.ts"; setTimeout(run, 1);',
      "src/base/node/b.ts": "",
    },
  ],
  ["an async function", "promises", { "src/state/apply/a.ts": "const f = async () => {};" }],
  ["a promise", "promises", { "src/state/lease/a.ts": "const f = () => Promise.resolve();" }],
  ["a promise elsewhere", null, { "src/service/a.ts": "const f = async () => {};" }],
  ["an export without words", "docs", { "src/base/a.ts": "export const a = 1;" }],
  ["a comment that is none", "docs", { "src/base/a.ts": "// Doc.\nexport const a = 1;" }],
  ["a documented export", null, { "src/base/a.ts": `${doc}export const a = 1;` }],
  [
    "one comment for value and type",
    null,
    { "src/base/a.ts": `${doc}export const A = 1;\nexport type A = typeof A;` },
  ],
  ["a variable of the module", "state", { "src/base/a.ts": "let a = 1;" }],
  ["an exported variable", "state", { "src/base/a.ts": `${doc}export let a = 1;` }],
  ["a map of the module", "state", { "src/base/a.ts": "const a = new Map();" }],
  ["a constant map", null, { "src/base/a.ts": "const a: ReadonlyMap<1, 1> = new Map();" }],
  ["an empty array", "state", { "src/base/a.ts": "const a: number[] = [];" }],
  [
    "two classes of one name",
    "class-name",
    { "src/base/a.ts": `${doc}export class A {}`, "src/raft/a.ts": `${doc}export class A {}` },
  ],
  [
    "the client has its own class names",
    null,
    { "src/base/a.ts": `${doc}export class A {}`, "src/client/a.ts": `${doc}export class A {}` },
  ],
  ["a scratch buffer", "state", { "src/base/a.ts": "const scratch = new Uint8Array(64);" }],
  ["a constant table", null, { "src/base/a.ts": "const CRC_TABLE = new Uint32Array(256);" }],
  ["a static field", "state", { "src/base/a.ts": "class A { static count = 0; }" }],
  ["a link to nowhere", "links", { "README.md": "[a](docs/b.md)" }],
  ["a link", null, { "README.md": "[a](docs/b.md#the-b)", "docs/b.md": "# The `b`\n" }],
  ["a link to a folder", null, { "README.md": "[a](docs/)", "docs/b.md": "" }],
  ["a comment that names a missing page", "links", { "src/a.ts": "// See raft.md 2.\n" }],
  [
    "a comment that names a page",
    null,
    { "src/a.ts": "// See docs/raft.md.\n", "docs/raft.md": "# Raft\n" },
  ],
  [
    "a comment that names a missing heading",
    "links",
    { "src/a.ts": "// See docs/raft.md#votes.\n", "docs/raft.md": "# Raft\n" },
  ],
  [
    "a comment that names a heading",
    null,
    { "src/a.ts": "// See docs/raft.md#votes.\n", "docs/raft.md": "# Raft\n## Votes\n" },
  ],
  ["an alert that names a missing page", "links", { "deploy/a.yaml": "url: $BASE/docs/b.md#c" }],
  ["a missing heading", "links", { "README.md": "[a](docs/b.md#c)", "docs/b.md": "# B\n" }],
  ["a command that is not there", "commands", { "README.md": "```\nnpm run fly\n```" }],
  [
    "a command",
    null,
    { "README.md": "```\nnpm start -- --help\n```", "package.json": '{"scripts":{"start":"x"}}' },
  ],
  ["a script that is not there", "commands", { "README.md": "```\nnode scripts/a.ts\n```" }],
];

for (const [what, rule, files] of CASES) {
  test(`${rule ?? "fine"}: ${what}`, () => {
    assert.deepEqual(rulesBroken(files), rule === null ? [] : [rule]);
  });
}

test("a file that nobody imports is dead; entries, tests and workers are not", () => {
  assert.deepEqual(rulesBroken({ "src/base/a.ts": "" }, true), ["dead"]);
  const files = {
    "src/index.ts": "",
    "src/cli/server/main.ts": 'new Worker(new URL("./own-worker.ts", import.meta.url));',
    "src/cli/server/own-worker.ts": "",
    "src/base/a.test.ts": "",
  };
  assert.deepEqual(rulesBroken(files, true), []);
});

test("a finding names file and line", () => {
  const [finding] = tidy(new Map([["src/base/a.test.ts", `const a = 1;\n// ${"FIX"}${"ME"}\n`]]));
  assert.equal(finding?.path, "src/base/a.test.ts");
  assert.equal(finding.line, 2);
});
