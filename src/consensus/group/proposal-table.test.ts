import assert from "node:assert/strict";
import { test } from "node:test";
import { NOBODY, ProposalTable } from "./proposal-table.ts";

test("each wait is ended once, by its own id", () => {
  const table = new ProposalTable(2 ** 47);
  const a = table.add(5, 0);
  const b = table.add(6, 0);
  assert.equal(b, a + 1);
  assert.equal(table.take(a), 5);
  assert.equal(table.take(a), NOBODY);
  assert.equal(table.peek(b), 6);
  assert.equal(table.take(b), 6);
  assert.equal(table.waiting, 0);
});

test("ids of another process are nobody's", () => {
  const table = new ProposalTable(1000);
  table.add(1, 0);
  assert.equal(table.take(1001 + 1024), NOBODY);
  assert.equal(table.take(1001 - 1024), NOBODY);
});

test("more waits than slots are all kept, also with holes", () => {
  const table = new ProposalTable(0);
  const ids: number[] = [];
  for (let callId = 0; callId < 5000; callId += 1) {
    ids.push(table.add(callId, 0));
    if (callId % 3 === 0) assert.equal(table.take(ids[callId]!), callId);
  }
  ids.forEach((id, callId) => {
    assert.equal(table.take(id), callId % 3 === 0 ? NOBODY : callId);
  });
  assert.equal(table.waiting, 0);
});

test("only waits that began before the moment expire, oldest first", () => {
  const table = new ProposalTable(0);
  table.add(1, 10);
  const answered = table.add(2, 11);
  table.add(3, 12);
  table.add(4, 20);
  table.take(answered);
  const expired: number[] = [];
  table.expire(20, (callId) => expired.push(callId));
  assert.deepEqual(expired, [1, 3]);
  table.expire(21, (callId) => expired.push(callId));
  assert.deepEqual(expired, [1, 3, 4]);
  assert.equal(table.waiting, 0);
});

test("the bytes of a request count while somebody waits for it, also when the table grows", () => {
  const table = new ProposalTable(0);
  const ids = Array.from({ length: 3000 }, (_, callId) => table.add(callId, 0, 10));
  table.take(ids[0]!);
  table.take(ids[0]!);
  assert.equal(table.waitingBytes, 29_990);
  table.expire(1, () => {});
  assert.equal(table.waitingBytes, 0);
});
