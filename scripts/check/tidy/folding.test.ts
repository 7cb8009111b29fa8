import assert from "node:assert/strict";
import { test } from "node:test";
import { checkFolding } from "./folding.ts";
import { parseProject } from "./project.ts";

function messagesFor(code: string, path = "src/a.ts"): readonly string[] {
  return checkFolding(parseProject(new Map([[path, code]]))).map(({ message }) => message);
}

const REFUSED = {
  "write one declaration for each variable": [
    "const [a, b] = [1, f()];",
    "let [a, b]: [A, B] = [1, 2];",
    "const [a, { b }] = [1, c] as const;",
    "for (let [a, b] = [0, 1]; ; );",
  ],
  "write one assignment for each target": [
    "[this.a, b] = [1, 2];",
    "[a, b] = [b, a + b];",
    "use(() => void ([a, b] = [1, 2]));",
  ],
  "write one assertion for each fact": [
    "assert.deepEqual([a.size, b], [1, []]);",
    'assert.deepStrictEqual([f(1), f(2)], [true, false], "why");',
    "deepEqual([a, b], [1, 2] satisfies C);",
  ],
  "write statements in place of the comma operator": ["use(() => (work(), true));"],
  "write the fields without `...{ }`": ["use({ ...{ a, b } });", "use({ ...({ a } as B) });"],
};

const ALLOWED = [
  "[a, b] = [b, a];",
  "[list[i], list[j]] = [list[j]!, list[i]!];",
  "for (;; a++, b++);",
  "const list = [a, b];",
  "list = [a, b];",
  "const [a, b] = pair;",
  "const [first, second] = [...set];",
  "const [low, high] = a < b ? [a, b] : [b, a];",
  "for (const [a, b] of [c, d]);",
  "assert.deepEqual(list, [1, 2]);",
  "assert.deepEqual([...set], [1, 2]);",
  "assert.deepEqual([a, b], row.expected);",
  "assert.notDeepEqual([a, b], [1, 2]);",
  "use({ ...(isSet ? { a } : {}) });",
];

for (const [message, examples] of Object.entries(REFUSED)) {
  for (const code of examples) {
    test(`refuses ${code}`, () => assert.deepEqual(messagesFor(code), [message]));
  }
}

for (const code of ALLOWED) {
  test(`allows ${code}`, () => assert.deepEqual(messagesFor(code), []));
}

test("allows folding in generated code", () => {
  assert.deepEqual(messagesFor("const [a, b] = [1, 2];", "src/proto/gen/a.ts"), []);
});
