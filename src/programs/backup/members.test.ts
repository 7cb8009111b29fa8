import assert from "node:assert/strict";
import { test } from "node:test";
import { EventEmitter } from "node:events";
import type { Client } from "../../client/index.ts";
import { Members } from "./members.ts";

test("a lost connection aborts only the work that requires one connection", async () => {
  const events = Object.assign(new EventEmitter(), { kv: { range: async () => ({}) } });
  const member = { endpoint: "a", client: events as unknown as Client };
  for (const isRequired of [false, true]) {
    await new Members([member], 1000).attempt(member, AbortSignal.any([]), async (session) => {
      if (isRequired) session.requireOneConnection();
      events.emit("disconnected", { reason: "reset" });
      assert.equal(session.signal.reason?.code, isRequired ? "Unavailable" : undefined);
    });
    assert.equal(events.listenerCount("disconnected"), 0);
  }
});
