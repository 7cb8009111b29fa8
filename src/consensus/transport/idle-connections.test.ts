import assert from "node:assert/strict";
import { test } from "node:test";
import type { ByteSocket } from "../../platform/network.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { IdleConnections, type ReusableConnection } from "./idle-connections.ts";

const URL = "http://peer:2380";
const NO_HOST = new Error("no such host");

/** A pool whose only connection is in use. The test ends each further dial. */
function busyPool() {
  const pool = new IdleConnections(new VirtualClock());
  const socket = { attach: () => {}, destroy: () => {} } as unknown as ByteSocket;
  const dials: { succeed(): void; fail(): void }[] = [];
  const borrow = (url = URL) => {
    const got: (ReusableConnection | Error)[] = [];
    const take = (result: ReusableConnection | Error): void => void got.push(result);
    const borrower = { got, connected: take, failed: take };
    pool.borrow(
      url,
      (connected, failed) =>
        dials.push({ succeed: () => connected(socket), fail: () => failed(NO_HOST) }),
      borrower,
    );
    return borrower;
  };
  const { got } = borrow();
  dials.pop()!.succeed();
  return { pool, dials, borrow, connection: got[0] as ReusableConnection };
}

test("a borrower whose dial fails gets the next returned connection", () => {
  const { pool, dials, borrow, connection } = busyPool();
  const { got } = borrow();
  dials.pop()!.fail();
  pool.keep(URL, connection);
  assert.deepEqual(got, [connection]);
});

test("it dials again when the last connection is lost, and then gets the error", () => {
  const { pool, dials, borrow, connection } = busyPool();
  const { got } = borrow();
  dials.pop()!.fail();
  pool.discard(connection);
  dials.pop()!.fail();
  assert.deepEqual(got, [NO_HOST]);
});

test("dials that hang do not pile up, and a late one serves the next borrower", () => {
  const { pool, dials, borrow, connection } = busyPool();
  for (let at = 0; at < 10; at += 1) {
    const { got } = borrow();
    pool.keep(URL, connection);
    assert.deepEqual(got, [connection]);
  }
  assert.equal(dials.length, 1);
  dials.pop()!.succeed();
  assert.equal(borrow().got.length, 1);
});

test("a connection goes neither to a withdrawn borrower nor to one of another URL", () => {
  const { pool, borrow, connection } = busyPool();
  const other = borrow("http://other:2380");
  const withdrawn = borrow();
  pool.withdraw(withdrawn);
  pool.keep(URL, connection);
  assert.deepEqual(other.got, []);
  assert.deepEqual(withdrawn.got, []);
});
