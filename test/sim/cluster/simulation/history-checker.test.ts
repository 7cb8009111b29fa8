import assert from "node:assert/strict";
import { test } from "node:test";
import { type ByteSpan, newSpan } from "../../../../src/base/span.ts";
import { utf8 } from "../../../../src/base/testing/bytes.ts";
import { createKeyValue, encodeKeyValueToBytes } from "../../../../src/proto/gen/mvccpb.ts";
import { HistoryChecker } from "./history-checker.ts";
import type { Change } from "./keys.ts";
import { LeaseChecker } from "./lease-checker.ts";

/**
 * The problems of a history in which each group of `deleted` keys is put and then deleted.
 * Clients have `requested` deletions of other groups, and got no answer. A key is one letter.
 */
function problemsOf(requested: readonly string[], deleted: readonly string[]): readonly string[] {
  const checker = new HistoryChecker(new LeaseChecker());
  const changesOf = (keys: string, value: string | null): Change[] =>
    keys.split("").map((key) => ({ key, value, lease: 0n }));
  const publish = (changes: readonly Change[]): void => {
    const readChange = (_revision: number, sub: number, span: ByteSpan) => {
      if (sub === changes.length) return null;
      const { key, value } = changes[sub]!;
      const kv = { ...createKeyValue(), key: utf8(key), value: utf8(value ?? "") };
      Object.assign(span, newSpan(encodeKeyValueToBytes(kv)));
      return value === null ? "tombstone" : "put";
    };
    checker.published("member", { currentRevision: checker.last + 1, readChange }, 0);
  };
  for (const keys of requested)
    checker.began(null, (before) => changesOf(keys, null).filter(({ key }) => before.has(key)));
  for (const [at, keys] of deleted.entries()) {
    const puts = changesOf(keys, `${at}-`);
    checker.began(String(at), () => puts);
    publish(puts);
    publish(changesOf(keys, null));
  }
  return checker.check();
}

test("unanswered deletions may take effect in any order", () => {
  assert.deepEqual(problemsOf(["ab", "a"], ["a", "ab"]), []);
  assert.deepEqual(problemsOf(["abc", "ab", "a"], ["a", "ab", "abc"]), []);
  assert.deepEqual(problemsOf(["ab", "bc", "c"], ["b", "c", "a"]), []);
});

test("an unanswered deletion may take effect only once", () => {
  assert.match(problemsOf(["ab"], ["a", "ab"]).join(), /^5 deletes a,b;/);
  assert.match(problemsOf(["ab", "a"], ["a", "ab", "a"]).join(), /^7 deletes a;/);
  assert.match(problemsOf(["ab", "a", "a"], ["a", "ab", "ab"]).join(), /^7 deletes a,b;/);
});
