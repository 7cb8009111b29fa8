import assert from "node:assert/strict";
import { test } from "node:test";
import type { Scheduler } from "../../platform/sched/scheduler.ts";
import { Committer } from "../../state/apply/committer.ts";
import { type DiskSpace, Quota } from "../../state/apply/quota.ts";
import { newWorld, openIn } from "../../storage/testing/defragmentation-world.ts";
import { DefragmentationDriver } from "./defragmentation-driver.ts";

const MB = 1_000_000;

/** Whether the driver lets a requested run grow a small file by 10 MB. */
function mayGrow(quotaBytes: number, disk: DiskSpace): boolean {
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
  const quota = new Quota(backend, quotaBytes, disk);
  driver.tick(() => quota);
  driver.request(() => {});
  driver.step(Infinity, 0);
  return work.mayGrow(10 * MB);
}

test("a requested defragmentation may exceed the quota, but not fill the disk", () => {
  assert.equal(mayGrow(1, { isShort: false, freeBytes: 10 * MB }), true);
  assert.equal(mayGrow(-1, { isShort: false, freeBytes: 9 * MB }), false);
  assert.equal(mayGrow(-1, { isShort: true, freeBytes: 100 * MB }), false);
});
