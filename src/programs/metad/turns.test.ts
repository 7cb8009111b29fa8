import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as settle } from "node:timers/promises";
import { VirtualClock } from "../../sim/world/clock.ts";
import { Turns } from "./turns.ts";

test("after a long job, even one that fails, only its own caller pauses", async () => {
  const clock = new VirtualClock();
  const turns = new Turns(clock);
  const served: string[] = [];
  const long = turns.run("heavy", async (measure) =>
    measure(() => {
      clock.runFor(20);
      throw new RangeError("no memory");
    }),
  );
  for (const name of ["heavy", "light", "light"])
    void turns.run(name, async () => served.push(name));
  await assert.rejects(long, RangeError);
  await settle();
  assert.deepEqual(served, ["light", "light"]);
  clock.runFor(20);
  await settle();
  assert.equal(served.at(-1), "heavy");
});
