import assert from "node:assert/strict";
import { test } from "node:test";
import type { Logger } from "../../platform/logger.ts";
import { socketPair } from "../../platform/memory-socket.ts";
import { MemoryBudget } from "../../platform/sched/memory-budget.ts";
import { Scheduler } from "../../platform/sched/scheduler.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { type ExchangeHandler, Exchanges } from "./exchange.ts";
import { Http1Server } from "./http1-server.ts";

const HALF_CLOSE = { isAllowed: true, body: "xy", endMs: 0, workMs: 100 };

/** Sends a request, and ends the input at `endMs`. Returns what has happened. */
async function outcome(changes: Partial<typeof HALF_CLOSE>): Promise<string> {
  const { isAllowed, body, endMs, workMs } = { ...HALF_CLOSE, ...changes };
  const clock = new VirtualClock();
  const world = { clock, scheduler: new Scheduler(clock), memory: new MemoryBudget() };
  const server = new Http1Server(world);
  const exchanges = new Exchanges({ ...world, logger: {} as Logger });
  const events: string[] = [];
  const handler: ExchangeHandler = async (exchange) => {
    if (isAllowed) exchange.allowHalfClose();
    await exchange.body(2);
    clock.startTimer(workMs, () => exchange.wake());
    await exchange.until(() => clock.monotonicMs() >= startMs + workMs);
    events.push("done");
    return { status: 200, headers: [], body: "" };
  };
  const startMs = clock.monotonicMs();
  const [client, served] = socketPair(clock);
  client.attach({
    onData: (bytes) => void events.push(Buffer.from(bytes).toString().split(" ")[1]!),
    onEnd: () => void events.push("end"),
    onDrain: () => {},
    onClose: () => {},
  });
  served.attach(server.accept(served, (...both) => exchanges.serve(handler, ...both))!);
  client.write(Buffer.from(`PUT / HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\n${body}`));
  clock.startTimer(endMs, () => client.end());
  for (let step = 0; step < 100; step += 1) {
    clock.runFor(50);
    await new Promise(setImmediate);
  }
  server.close();
  return events.join(" ");
}

test("a request outlives a half-close only if it may, is whole, and is quick", async () => {
  assert.equal(await outcome({}), "done 200 end");
  assert.equal(await outcome({ isAllowed: false }), "end");
  assert.equal(await outcome({ body: "x" }), "end");
  assert.equal(await outcome({ workMs: 3000 }), "end", "the request takes too long");
  assert.equal(await outcome({ workMs: 3000, endMs: 2500 }), "end", "the client has given up");
});
