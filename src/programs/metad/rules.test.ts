import assert from "node:assert/strict";
import { test } from "node:test";
import { inOneGo } from "../../base/sliced.ts";
import { render } from "./format.ts";
import { Access } from "./rules.ts";
import { parsePath, Tree } from "./tree.ts";

const KEYS = ["/c/a/env", "/c/a/name", "/c/b/env", "/c/b/name", "/cc"];

/** Rules are `+path` or `-path`. Checks that direct reads and listings agree. */
function readable(...rules: string[]): string[] {
  const tree = new Tree();
  for (const key of KEYS) tree.set(parsePath(key), "", 1);
  const access = new Access(
    rules.map((rule) => ({ path: rule.slice(1), mode: rule[0] === "+" ? 1 : 0 })),
  );
  const keys = KEYS.filter((key) => inOneGo(access.read(tree, parsePath(key))) !== undefined);
  const listing = [...render(inOneGo(access.read(tree, [])) ?? "", "text/plain")].join("");
  assert.equal(listing, keys.map((key) => `${key}\t\n`).join(""));
  return keys;
}

test("an exact name beats a wildcard, and a rule beats the one that it extends", () => {
  for (const [rules, expected] of [
    ["-/ +/c -/c/*/env +/c/a", "/c/a/env /c/a/name /c/b/name"],
    ["+/c -/c/*/env +/c/a/name", "/c/a/name /c/b/name"],
    ["+/ -/c +/c/*/name", "/c/a/name /c/b/name /cc"],
    ["+/c/*/name -/c/b", "/c/a/name"],
    ["+/cc/below +/c/b +/c/a -/c/a/", "/c/b/env /c/b/name"],
  ] as const) {
    assert.deepEqual(readable(...rules.split(" ")), expected.split(" "), rules);
    assert.deepEqual(readable(...rules.split(" ").reverse()), expected.split(" "), rules);
  }
  assert.deepEqual(readable(), []);
});
