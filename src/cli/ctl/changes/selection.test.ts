import assert from "node:assert/strict";
import { test } from "node:test";
import { FlagSet } from "../../common/flags.ts";
import { CHANGES } from "./changes.ts";
import { readsBackup } from "./from-backup.ts";
import { selectionOf } from "./selection.ts";

/** `line` has flags as `name=value`, and arguments. */
function select(line: string, nowMs = 3_600_000) {
  const flags = new FlagSet(CHANGES.flags!);
  const words = line.split(" ").map((word) => word.split("="));
  for (const [name, value] of words) if (value !== undefined) flags.parse([`--${name}=${value}`]);
  readsBackup(flags);
  return selectionOf(words.filter((word) => word.length === 1).flat(), flags, nowMs);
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
    assert.equal(found.prefix, prefix);
    assert.equal(bits, wanted);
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

test("an end without a date takes it from the other end", () => {
  const at = (time: string): number => Date.parse(`2026-01-${time}`);
  for (const [since, until, first, last] of [
    ["16:00", "18:00", "20T16:00", "20T18:00:59.999"],
    ["17:00", "18:00", "19T17:00", "19T18:00:59.999"],
    ["23:00", "01:00", "19T23:00", "20T01:00:59.999"],
    ["16:00:59.999", "16:00", "20T16:00:59.999", "20T16:00:59.999"],
    ["1h", "18:00", "20T15:25", "20T18:00:59.999"],
    ["16:00", "1h", "19T16:00", "20T15:25"],
    ["2026-01-05T03:00", "04:00", "05T03:00", "05T04:00:59.999"],
    ["03:00", "2026-01-05T04:00", "05T03:00", "05T04:00:59.999"],
    ["03:00", "2026-01-25", "20T03:00", "25T23:59:59.999"],
    ["2026-01-05", "2026-01-05", "05T00:00", "05T23:59:59.999"],
  ] as const) {
    const { span } = select(`from=b since=${since} until=${until}`, at("20T16:25"));
    assert.equal(span.sinceMs, at(first), `${since} ${until}`);
    assert.equal(span.untilMs, at(last), `${since} ${until}`);
  }
});

test("any two times of day, in any zones, give the latest such span that has begun", () => {
  const dayMs = 86_400_000;
  const times = ["00:00", "11:59", "12:00", "23:59"].flatMap((clock) =>
    ["Z", "+14:00", "-12:00"].map((zone) => clock + zone),
  );
  const lines = times.flatMap((a) => times.map((b) => `from=b since=${a} until=${b}`));
  for (const nowMs of [9 * dayMs, 9.5 * dayMs, 10 * dayMs - 1]) {
    for (const line of lines) {
      const { sinceMs, untilMs } = select(line, nowMs).span;
      for (const endMs of [nowMs, untilMs])
        assert.ok(sinceMs <= endMs && endMs < sinceMs + dayMs, line);
    }
  }
});
