import assert from "node:assert/strict";
import { test } from "node:test";
import { newSpan } from "../base/span.ts";
import { utf8 } from "../base/testing/bytes.ts";
import { createKeyValue, encodeKeyValueToBytes } from "../proto/gen/mvccpb.ts";
import { openMemoryBackend } from "../storage/testing/memory/memory-backend.ts";
import { damagedValueIn } from "./damaged-values.ts";
import { Recording } from "./recover/testing/recording.ts";
import { put, txn } from "./recover/testing/requests.ts";

const BLOCK = 4096;
const WHOLE = "x".repeat(3 * BLOCK);
const withBlockOf = (filler: string): string =>
  "x".repeat(BLOCK) + filler.repeat(BLOCK) + "x".repeat(BLOCK);

/** The values are those of one key, oldest first. The last `unapplied` entries are not applied. */
function findingFor(
  stored: string[],
  logged: string[],
  { unapplied = 0, isGuarded = false } = {},
): number | null {
  const backend = openMemoryBackend();
  for (const [at, value] of stored.entries()) {
    const kv = { ...createKeyValue(), key: utf8("key"), value: utf8(value), modRevision: at + 2 };
    const bytes = encodeKeyValueToBytes(kv);
    const target = newSpan();
    backend.appendChange({ main: at + 2, sub: 0, isTombstone: false }, bytes.length, target);
    target.bytes.set(bytes, target.start);
  }
  const member = new Recording();
  member.send(
    ...logged.map((value) => put("key", value)).map((each) => (isGuarded ? txn([each], 1) : each)),
  );
  return damagedValueIn(backend, member.entries, member.index - unapplied);
}

test("a block of zeros or of other data in a logged value is found", () => {
  assert.equal(findingFor([withBlockOf("\0")], [WHOLE]), 2);
  assert.equal(findingFor([withBlockOf("\0")], [WHOLE], { isGuarded: true }), 2);
  assert.equal(findingFor([withBlockOf("\0")], [WHOLE], { unapplied: -1 }), 2, "a short WAL");
  assert.equal(findingFor(["old", withBlockOf("y")], [WHOLE]), 3);
});

test("values that a sound database can have are not doubted", () => {
  const other = withBlockOf("y");
  assert.equal(findingFor([WHOLE, other], [WHOLE, other]), null, "both values are logged");
  assert.equal(findingFor([other, WHOLE], [WHOLE]), null, "the first is older than the log");
  assert.equal(findingFor([other], [WHOLE], { unapplied: 1 }), null, "the put is not applied yet");
  assert.equal(findingFor([other], [WHOLE], { isGuarded: true }), null, "a compare has failed");
  assert.equal(findingFor([other], [WHOLE], { unapplied: -1 }), null, "the WAL has lost its put");
  assert.equal(findingFor([`y${WHOLE.slice(1)}`], [WHOLE]), null, "a small update was refused");
  assert.equal(findingFor(["y".repeat(3 * BLOCK)], [WHOLE]), null, "another value was refused");
});
