import assert from "node:assert/strict";
import { test } from "node:test";
import { rowsOf, type Scene, screenLines } from "./screen.ts";
import { fakeSide } from "./testing/sides.ts";
import { COLUMN_MS, COLUMNS_MAX, Waits } from "./waits.ts";

const PLAIN = { columns: 80, rows: 24, hasColour: false };

/** Both sides have a quick put, a slow one, one that fails and one that still waits. */
function sceneAt(nowMs: number, size = 3): Scene {
  const waits = new Waits();
  waits.begin(0)(2, "succeeded");
  waits.begin(990)(2490, "succeeded");
  waits.begin(10_000)(13_000, "failed");
  waits.begin(10_500);
  const marks = [
    { column: 2, text: "kill leader", isFault: true },
    { column: 11, text: "heal", isFault: false },
    { column: 20, text: "freeze m1", isFault: true },
  ];
  return {
    sides: [fakeSide("Skein", size, 1), fakeSide("etcd", size, 1)],
    target: null,
    recording: { nowMs, waits: [waits, waits], marks },
    notice: "",
    hints: ["command ".repeat(15), "command ".repeat(40)],
  };
}

test("the chart shows waits, failures, waiting puts and the cost of each fault", () => {
  const lines = screenLines(sceneAt(14_500), PLAIN).map((line) => line.trimEnd());
  assert.deepEqual(lines.slice(11, 21), [
    "etcd     1 failed   longest wait 4.0 s    1 waiting   2 succeeded",
    "e1 leader   e2 follower   e3 follower",
    "  5 s │",
    "  4 s │                     ░",
    "  3 s │                    █░",
    "  2 s │ ▄                  █░",
    "  1 s │▁█                  █░",
    "      └────────────────────x─────────",
    "         1.5 s, 0 failed   4.0 s, 1 failed",
    "time →   ▲kill    ▲heal    ▲freeze m1",
  ]);
});

test("marks scroll with their bars", () => {
  const text = screenLines(sceneAt(46_000), PLAIN).join("\n");
  assert.match(text, /└x─+\n {7}35.5 s, 1 failed\ntime → ▲freeze m1\n/);
});

test("a fault at the right edge gets room for its name and its cost", () => {
  const text = screenLines(sceneAt(10_600), { ...PLAIN, columns: 30 }).join("\n");
  assert.match(text, /\n {11}3.0 s, 1 failed\ntime → {5}▲freeze m1\n/);
});

test("old columns are forgotten, and the total keeps their puts", () => {
  const waits = new Waits();
  for (let at = 0; at <= COLUMNS_MAX; at++) waits.begin(at * COLUMN_MS)(at * COLUMN_MS, "failed");
  assert.equal(waits.between(0, 2, Infinity).failed, 1);
  assert.equal(waits.total(Infinity).failed, COLUMNS_MAX + 1);
});

test("the screen fits the terminal, and keeps its keys", () => {
  const displays = [PLAIN, { columns: 30, rows: 8, hasColour: true }, { ...PLAIN, rows: 36 }];
  const charts = [1, 5, 7].map((size) => sceneAt(40_000, size));
  for (const scene of charts.flatMap((chart) => [chart, { ...chart, recording: null }])) {
    for (const display of displays) {
      const lines = screenLines(scene, display);
      const rows = lines.reduce((sum, line) => sum + rowsOf(line, display.columns), 0);
      const text = lines.join("\n");
      assert.ok(rows <= display.rows, text);
      assert.equal(text.includes("\u001B"), display.hasColour);
      if (display.columns < PLAIN.columns) continue;
      assert.match(text, /heal all\n.*quit$/);
      assert.ok(text.includes(scene.sides[1]!.members.at(-1)!.ports.name), text);
    }
  }
});
