import { DiskReads } from "../../platform/disk-reads.ts";
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryBudget } from "../../platform/sched/memory-budget.ts";
import { Scheduler } from "../../platform/sched/scheduler.ts";
import { AnswerStatus } from "../../proto/gen/shardpb.ts";
import { BusyClock } from "../../sim/world/busy-clock.ts";
import { answerOf } from "../protocol/group-reader.ts";
import { LongReads } from "./long-reads.ts";

/** Runs the reads, and returns their clients in the order of the answers. */
function orderOf(...reads: [client: string, steps: number, bytes?: number][]): string {
  const clock = new BusyClock();
  const memory = new MemoryBudget().account("replicaAnswers");
  const longReads = new LongReads({
    reads: new DiskReads(),
    clock,
    scheduler: new Scheduler(clock),
    memory,
  });
  let order = "";
  for (const [client, steps, bytes = 0] of reads) {
    longReads.start({
      client,
      *begin(size) {
        size.bytes = bytes;
        for (let at = 0; at < steps; at += 1) yield void (clock.spentMs += 1);
        return answerOf({});
      },
      onAnswer: ({ status }) => void (order += status === AnswerStatus.DONE ? client : ""),
      untilMs: Infinity,
      isCurrent: () => true,
    });
  }
  while (clock.waiting > 0) clock.step(0);
  assert.equal(memory.usedBytes, 0);
  return order;
}

test("a read waits only for the earlier reads of its own client", () => {
  assert.equal(orderOf(["a", 50], ["a", 5], ["b", 20]), "baa");
});

test("large reads run one at a time, and let other reads pass", () => {
  assert.equal(orderOf(["a", 50, 1e8], ["b", 10, 1e8], ["c", 20]), "cab");
});

test("clients beyond those that run side by side get their turn", () => {
  const clients = "abcdefghijkl";
  assert.equal(orderOf(...clients.split("").map((it): [string, number] => [it, 9])), clients);
});
