import assert from "node:assert/strict";
import { test } from "node:test";
import type { SchemaState } from "../../storage/schema/open-schema.ts";
import { DamageError } from "../start-error.ts";
import { refuseDatabaseAhead } from "./database-ahead.ts";
import type { FoundLog } from "./open-log.ts";

/** True if self-repair may replace a log that ends at `lastIndex`, beside a database of etcd. */
function isDamage(lastIndex: number): boolean {
  const members = [1n, 2n, 3n].map((id) => ({ id, isLearner: false }));
  const schema = { consistentIndex: 30, term: 2, members } as unknown as SchemaState;
  const hardState = { term: 0, vote: 0n, commit: 0 };
  const log = { memberId: 1n, lastIndex, snapshotIndex: 0, hardState, entries: [] };
  const place = { path: "db", walDir: "wal", wasOurs: false, isForced: false };
  try {
    refuseDatabaseAhead(log as unknown as FoundLog, schema, place);
  } catch (error) {
    return error instanceof DamageError;
  }
  return assert.fail("the log was accepted");
}

test("an empty log beside etcd's database is lost, but etcd may complete a short one", () => {
  assert.equal(isDamage(0), true);
  assert.equal(isDamage(20), false);
});
