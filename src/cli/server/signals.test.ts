import assert from "node:assert/strict";
import { test } from "node:test";
import { DUPLICATE_SIGNAL_MS } from "../common/process-one.ts";
import { nextStopSignal } from "./signals.ts";

test("a stop signal that arrives twice, as under timeout(1), does not end the stop", async (t) => {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const others = process.listenerCount("SIGTERM");
  const signal = nextStopSignal();
  const stop = process.listeners("SIGTERM").at(-1)!;
  stop("SIGTERM");
  assert.equal(await signal, "SIGTERM");
  assert.equal(process.listenerCount("SIGTERM"), others + 1);
  t.mock.timers.tick(DUPLICATE_SIGNAL_MS);
  assert.equal(process.listenerCount("SIGTERM"), others);
});
