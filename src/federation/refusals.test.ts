import assert from "node:assert/strict";
import { test } from "node:test";
import { createShared, createSite } from "../proto/gen/federationpb.ts";
import { SynchronousState } from "../proto/gen/skeinpb.ts";
import type { Context } from "./context.ts";
import { Refusals } from "./refusals.ts";

const STANDBY = 2;

/** Each tick adds two writes, of which the synchronous standby acknowledges `acknowledged`. */
function reasonAfter(ticks: number, acknowledged: number): string | undefined {
  let nowMs = 0;
  const shared = {
    ...createShared(),
    state: SynchronousState.ACTIVE,
    waitsFor: STANDBY,
    mode: { standby: "west", dropAfterMs: 0 },
    sites: [{ ...createSite(), id: STANDBY, name: "west" }],
  };
  const queue = { first: { sequence: 1 }, size: 1 };
  const context = {
    state: { shared, queue },
    timeoutMs: 7000,
    now: () => nowMs,
    isStandby: () => false,
    mayServe: () => true,
  };
  const reports = new Map<number, { atMs: number }>();
  const sources: unknown = { links: { problemOf: () => "" }, duties: { reports }, fencing: {} };
  const refusals = new Refusals(
    context as unknown as Context,
    sources as ConstructorParameters<typeof Refusals>[1],
  );
  for (let tick = 0; tick < ticks; tick++) {
    nowMs += 100;
    shared.sequence += 2;
    queue.first.sequence += acknowledged;
    reports.set(STANDBY, { atMs: nowMs });
    refusals.tick();
  }
  return refusals.reported?.name;
}

test("a synchronous standby that falls behind is a reason once the writes time out", () => {
  assert.equal(reasonAfter(100, 1), undefined, "the oldest write has waited for 5 s");
  assert.equal(reasonAfter(200, 1), "NO_SYNCHRONOUS_STANDBY");
  assert.equal(reasonAfter(200, 2), undefined, "the standby keeps up");
});
