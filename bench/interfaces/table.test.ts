import assert from "node:assert/strict";
import { test } from "node:test";
import { cellsOf } from "./table.ts";

function verdictOf(skeinMs: number[], peerMs: number[], failures: string[] = []) {
  const costs = (all: number[]) => all.map((cpuMs) => ({ cpuMs, wallMs: cpuMs }));
  const row = { name: "row", peerName: "etcd", unit: "keys", sizes: [10, 100] } as const;
  return cellsOf({ ...row, skein: costs(skeinMs), peer: costs(peerMs), failures }).at(-1);
}

test("a row loses on its large input only", () => {
  assert.equal(verdictOf([50, 100], [10, 101]), "");
  assert.equal(verdictOf([10, 100], [50, 99]), "loses");
});

test("a row is flagged when it grows faster than its input, also without a peer", () => {
  assert.equal(verdictOf([10, 140], []), "");
  assert.equal(verdictOf([10, 160], []), "GROWS TOO FAST");
});

test("a row that failed is no win", () => {
  assert.equal(verdictOf([10], [10, 100], ["wrong count"]), "FAILED");
});
