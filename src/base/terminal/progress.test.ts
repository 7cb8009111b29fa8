import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextIteration } from "node:timers/promises";
import { stripVTControlCharacters } from "node:util";
import { ProgressBar } from "./progress.ts";

/** A terminal or pipe whose clock advances only in `sleep`. */
function newOutput(isTerminal: boolean) {
  let nowMs = 0;
  let text = "";
  return {
    isTerminal,
    nowMs: () => nowMs,
    err: (line: string) => void (text += line),
    sleep: (delayMs: number) => nextIteration().then(() => void (nowMs += delayMs)),
    lines: () => text.split("\r").slice(1).map(stripVTControlCharacters),
  };
}

/** The lines shown for a hundred steps of 50 ms. */
async function shown(isTerminal: boolean): Promise<string[]> {
  const output = newOutput(isTerminal);
  const progress = new ProgressBar(output);
  for (let step = 1; step <= 100; step++) {
    await output.sleep(50);
    progress.show("copying", step, 100);
  }
  progress.end();
  progress.end();
  return output.lines();
}

test("the bar is redrawn five times a second, and removed at the end", async () => {
  const lines = await shown(true);
  assert.equal(lines[0], "copying [#-----------------------------] 4%");
  assert.equal(lines[9], "copying [############------------------] 40%, 0:03 left");
  assert.deepEqual(lines.slice(24), ["copying [##############################] 100%", ""]);
});

test("work without progress shows its elapsed time until it fails", async () => {
  const output = newOutput(true);
  const work = Promise.withResolvers<void>();
  const waiting = new ProgressBar(output).during("waiting", work.promise);
  while (!output.lines().includes("waiting 1:05")) await nextIteration();
  work.reject(new Error("failed"));
  await assert.rejects(waiting, /failed/);
  await output.sleep(0);
  assert.equal(output.lines().at(-1), "");
});

test("a pipe gets nothing", async () => {
  assert.deepEqual(await shown(false), []);
  const output = newOutput(false);
  await new ProgressBar(output).during("waiting", output.sleep(500).then(nextIteration));
  assert.deepEqual(output.lines(), []);
});
