import assert from "node:assert/strict";
import { test } from "node:test";
import { isBlankRow, problemOfRows } from "./event-rows.ts";
import { cellsOf } from "./figures.ts";

test("a create is failed or slow, and a watch delay counts from the answer", () => {
  const requests = [
    { key: "before the fault", dueMs: -5000, waitMs: 3000, eventMs: 3000 },
    { key: "late event", dueMs: -200, waitMs: 100, eventMs: 1600 },
    { key: "failed", dueMs: 0, waitMs: 7000, error: "timed out" },
    { key: "slow", dueMs: 100, waitMs: 4000, eventMs: 4010 },
    { dueMs: 200, waitMs: 9000 },
  ];
  const eventRows = ["", "Benchmark", ""];
  const cells = cellsOf({ faultMs: 30_000, requests, deposed: ["kube-scheduler"], eventRows });
  assert.deepEqual(cells, ["30 s", "1 of 3", "1", "0", "9 s", "1.5 s", "1", "2"]);
});

test("the error that ends a watch is no blank row", () => {
  assert.ok(!isBlankRow("<unknown>         Benchmark   pod/web   "));
  assert.ok(
    !isBlankRow("Failure     InternalError   Internal error occurred: etcdserver: no leader"),
  );
  assert.ok(isBlankRow("<unknown>                               "));
  assert.ok(isBlankRow(""));
});

test("only etcd may end a watch with an error, and no server may cause a blank row", () => {
  const failed = ["Benchmark", "Failure     InternalError   etcdserver: no leader"];
  assert.equal(problemOfRows(failed, "etcd-3.7"), null);
  assert.match(problemOfRows(failed, "skein") ?? "", /has failed: .*no leader/u);
  assert.equal(problemOfRows(["Benchmark"], "skein"), null);
  assert.match(problemOfRows([""], "etcd-3.7") ?? "", /blank row/u);
});
