import assert from "node:assert/strict";
import { test } from "node:test";
import { REVISION_BUMP } from "../../../src/federation/state.ts";
import { createEpoch } from "../../../src/proto/gen/federationpb.ts";
import type { KvStore } from "../../../src/state/mvcc/store/store.ts";
import { HistoryChecker } from "./history-checker.ts";

/** Revision 2 is acknowledged at 10 s. At 20 s a standby with revision `fork` takes over. */
function judgeBump(fork: number, restartsMs: readonly number[]): void {
  const checker = new HistoryChecker();
  const write = (revision: number, epoch: number, atMs: number): void => {
    const store = { currentRevision: revision, newCursor: () => ({ open() {}, next() {} }) };
    checker.published("host", store as unknown as KvStore, { atMs, epoch });
    const returnMs = atMs;
    checker.answers.push({ kind: "write", host: "host", callMs: 0, returnMs, epoch, revision });
  };
  write(2, 1, 10_000);
  write(fork + REVISION_BUMP, 2, 20_000);
  const bumped = { ...createEpoch(), number: 2, previousNumber: 1, revision: fork };
  checker.judgeSynchronous([{ ...createEpoch(), number: 1 }, bumped], () => restartsMs);
}

test("in synchronous mode, only a restart shortly before the takeover allows a bump", () => {
  judgeBump(2, [8000]);
  judgeBump(2, [20_000]);
  assert.throws(() => judgeBump(2, [7999, 20_001]), /without a restart/u);
});

test("in synchronous mode, a bump excuses no loss", () => {
  assert.throws(() => judgeBump(1, [15_000]), /lacks revision 2/u);
});
