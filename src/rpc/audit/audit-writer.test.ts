import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../../sim/world/clock.ts";
import { auditRig, parseLines } from "../testing/audit-rig.ts";
import { AuditWriter } from "./audit-writer.ts";

const CAP_BYTES = 4096;

function newRig() {
  const clock = new VirtualClock();
  const rig = auditRig(clock, CAP_BYTES);
  const writer = new AuditWriter(rig, rig.file);
  let next = 0;
  const append = (count: number): void => {
    for (let i = 0; i < count; i++)
      writer.append(`{"n":${next++},"x":"${"é".repeat((i * 37) % 90)}"}\n`);
  };
  return { ...rig, clock, writer, append };
}

for (const fault of [{ isStalled: true }, { freeBytes: 5 }]) {
  test(`${JSON.stringify(fault)}: memory is bounded, and the gap is marked in its place`, () => {
    const { clock, file, memory, metrics, logged, append } = newRig();
    Object.assign(file, fault);
    for (let i = 0; i < 10; i++) {
      append(1000);
      clock.runFor(300);
      assert.ok(memory.usedBytes > 0 && memory.usedBytes <= CAP_BYTES);
    }
    Object.assign(file, { isStalled: false, freeBytes: Infinity });
    clock.runFor(1000);
    const dropped = parseLines(file.text).at(-1)!["dropped"] as number;
    append(1);
    clock.runFor(10);
    const kept = Array.from({ length: 10_000 - dropped }, (_, n) => n);
    assert.deepEqual(
      parseLines(file.text).map(({ n }) => n),
      [...kept, undefined, 10_000],
    );
    assert.ok(metrics.expose().includes(`skein_audit_dropped_records_total ${dropped}\n`));
    assert.equal(logged.filter((line) => line.includes("dropping")).length, 1);
    assert.equal(memory.usedBytes, 0);
  });
}

for (const isStalled of [false, true]) {
  test(isStalled ? "closing gives up on a stalled file" : "closing writes the queue", async () => {
    const { clock, file, writer, logged, append } = newRig();
    file.isStalled = isStalled;
    append(5);
    const closed = writer.close();
    assert.equal(file.isClosed, false);
    clock.runFor(isStalled ? 2000 : 10);
    await closed;
    assert.equal(file.isClosed, true);
    assert.equal(parseLines(file.text).length, isStalled ? 0 : 5);
    assert.deepEqual(
      logged,
      isStalled ? ['audit records were lost at shutdown {"records":5}'] : [],
    );
  });
}
