import assert from "node:assert/strict";
import { test } from "node:test";
import { EventHistory, type Watcher } from "./history.ts";
import { eventOf } from "./testing/tree.ts";

const NONE = new Set<string>();

/** `seen` has the indexes of the watcher's events, and "end". */
function watch(history: EventHistory, fields: Partial<Watcher> = {}) {
  const seen: (number | string)[] = [];
  const watcher: Watcher = {
    path: "/a",
    recursive: false,
    since: 1,
    startIndex: 0,
    onEvent: ({ index }) => seen.push(index),
    onEnd: () => seen.push("end"),
    ...fields,
  };
  for (const event of history.watch(watcher)) watcher.onEvent(event);
  return { watcher, seen };
}

// A star marks a recursive watcher. "past": only if the event precedes the request.
for (const [watched, change, rule] of [
  ["/a", "set /a", "always"],
  ["/a", "delete /a/", "always"],
  ["/a", "set /a/b", "never"],
  ["/a*", "set /a/b/c_", "always"],
  ["/a*", "set /ab", "never"],
  ["/a*", "set /b/c", "never"],
  ["*", "delete /a/", "always"],
  ["/a*", "set /a/_h", "past"],
  ["/a*", "set /a/b/_h/c", "past"],
  ["/_h*", "set /_h/b", "always"],
  ["/a/child", "delete /a/", "always"],
  ["/a/absent", "delete /a/", "past"],
  ["/a/child", "delete /a", "never"],
  ["/a/child", "update /a/", "never"],
  ["/ab", "delete /a/", "never"],
] as const) {
  test(`a watcher of ${watched} gets ${change}: ${rule}`, () => {
    const history = new EventHistory(Infinity);
    const fields = { path: watched.replace("*", ""), recursive: watched.endsWith("*"), since: 5 };
    const [live, lagging] = [4, 5].map((startIndex) => watch(history, { ...fields, startIndex }));
    for (const index of [4, 5]) history.add(eventOf(index, change), new Set(["/a", "/a/child"]));
    assert.deepEqual(live!.seen, rule === "always" ? [5] : []);
    for (const { seen } of [lagging!, watch(history, { ...fields, startIndex: 5 })])
      assert.deepEqual(seen, rule === "never" ? [] : [5]);
  });
}

test("the history keeps 1,000 events within its memory, and refuses to skip a lost one", () => {
  // An event counts its path three times, and both its values.
  for (const [bytesMax, valueBytes, first] of [
    [Infinity, 0, 3],
    [260, 10, 993],
    [259, 10, 994],
    [Infinity, 2 ** 20, 972],
  ] as const) {
    const history = new EventHistory(bytesMax);
    const value = "v".repeat(valueBytes);
    for (let index = 1; index <= 1002; index += 1)
      history.add(eventOf(index, "set /a", value), NONE);
    assert.equal(watch(history, { since: first }).seen.length, 1003 - first);
    const cause = `the requested history has been cleared [${first}/${first - 1}]`;
    assert.throws(() => watch(history, { since: first - 1, startIndex: 7 }), {
      errorCode: 401,
      cause,
      index: 7,
    });
  }
});

test("a removed watcher gets nothing, and a reset ends the others and forgets all events", () => {
  const history = new EventHistory(6);
  const removed = watch(history);
  const kept = watch(history);
  history.remove(removed.watcher);
  history.add(eventOf(9, "set /a"), NONE);
  history.reset(5);
  history.add(eventOf(5, "set /a"), NONE);
  history.remove(kept.watcher);
  assert.deepEqual(watch(history, { since: 5 }).seen, [5]);
  assert.deepEqual(removed.seen, []);
  assert.deepEqual(kept.seen, [9, "end"]);
  assert.throws(() => watch(history, { since: 4 }), { errorCode: 401 });
});

test("a closed history ends present and later watchers", () => {
  const history = new EventHistory(Infinity);
  const { seen } = watch(history);
  history.close();
  assert.deepEqual(watch(history).seen, ["end"]);
  assert.deepEqual(seen, ["end"]);
});
