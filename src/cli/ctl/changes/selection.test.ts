import assert from "node:assert/strict";
import { test } from "node:test";
import { FlagSet } from "../../common/flags.ts";
import { CHANGES } from "./changes.ts";
import { readsBackup } from "./from-backup.ts";
import { selectionOf } from "./selection.ts";

/** `line` has flags as `name=value`, and arguments. The time is 01:00 on the epoch's first day. */
function select(line: string) {
  const flags = new FlagSet(CHANGES.flags!);
  const words = line.split(" ").map((word) => word.split("="));
  for (const [name, value] of words) if (value !== undefined) flags.set(name!, value);
  readsBackup(flags);
  return selectionOf(words.filter((word) => word.length === 1).flat(), flags, 3_600_000);
}

test("a span includes both of its ends", () => {
  for (const [line, span] of [
    ["a", [0, Infinity, 0, Infinity]],
    ["from-revision=5 to-revision=5", [5, 5, 0, Infinity]],
    ["from=b at=00:01Z", [0, Infinity, 60_000, 119_999]],
    ["from=b since=00:01Z until=00:02Z", [0, Infinity, 60_000, 179_999]],
    ["from=b since=59m until=59m", [0, Infinity, 60_000, 60_000]],
  ] as const)
    assert.deepEqual(Object.values(select(line).span), span, line);
});

test("a key must have both the prefix and the namespace", () => {
  const keys = [
    "",
    "/registry/pods/a/x",
    "/registry/pods/ab/a",
    "/registry/namespaces/a",
    "/r/pods/a/x",
  ];
  for (const [line, prefix, wanted] of [
    ["from=b", "", "01111"],
    ["/registry/p", "/registry/p", "01100"],
    ["namespace=a", "/registry/", "01010"],
    ["/registry/p namespace=a", "/registry/p", "01000"],
    ["namespace=a registry-prefix=r", "/r/", "00001"],
  ] as const) {
    const found = select(line);
    const bits = keys.map((key) => Number(found.wants(Buffer.from(key)))).join("");
    assert.deepEqual([found.prefix, bits], [prefix, wanted]);
  }
});

test("a selection that cannot be answered is refused", () => {
  for (const [line, message] of [
    ["a b", /one prefix/],
    ["namespace=", /empty/],
    ["at=03:12", /needs a backup/],
    ["backup=x", /--backup needs --from/],
    ["from=b snapshot=s", /not both/],
    ["from=b until=noon", /--until must be/],
    ["from=b at=10m", /use --since/],
    ["from=b at=03:12 since=1m", /either/],
    ["from=b at=03:12 until=1m", /either/],
    ["from=b since=1m until=2m", /later/],
    ["from-revision=6 to-revision=5", /greater/],
  ] as const)
    assert.throws(() => select(line), message);
});
