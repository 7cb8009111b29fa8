import assert from "node:assert/strict";
import { test } from "node:test";
import type { Scheduler } from "../../platform/sched/scheduler.ts";
import { Committer } from "../../state/apply/committer.ts";
import { newWorld, openIn } from "../../storage/testing/defragmentation-world.ts";
import { DefragmentationDriver } from "./defragmentation-driver.ts";

/** Whether the driver lets a requested run grow the file. */
function mayGrow(isSpaceShort: boolean): boolean {
  const world = newWorld(1);
  const backend = openIn(world);
  const work = backend.newDefragmentation();
  backend.newDefragmentation = () => work;
  const scheduler: Partial<Scheduler> = { add: () => {} };
  const driver = new DefragmentationDriver({
    clock: world.clock,
    scheduler: scheduler as Scheduler,
    store: { pendingChanges: 0, counts: { ranges: 0 } },
    committer: new Committer(backend),
    backend,
  });
  driver.tick(() => isSpaceShort);
  driver.request(() => {});
  driver.step(Infinity, 0);
  return work.mayGrow;
}

test("a requested defragmentation may grow the file, unless space is short", () => {
  assert.equal(mayGrow(false), true);
  assert.equal(mayGrow(true), false);
});
