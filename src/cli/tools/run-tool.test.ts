import assert from "node:assert/strict";
import { test } from "node:test";
import { FlagSet } from "../common/flags.ts";
import { CLIENT_FLAGS, clientOptions } from "./connect.ts";
import { METRICS_FLAG, serveMetrics } from "./listen.ts";
import { runTool } from "./run-tool.ts";

function parsed(...args: string[]): FlagSet {
  const flags = new FlagSet([...CLIENT_FLAGS, METRICS_FLAG]);
  flags.parse(args);
  return flags;
}

test("shutdown steps run in reverse order, also after a failure to start", async () => {
  const order: number[] = [];
  const flags = parsed("--metrics-addr=nonsense");
  const running = runTool(flags, async (context) => {
    for (const step of [1, 2]) context.onStop(() => void order.push(step));
    await serveMetrics(context, flags, () => null);
  });
  await assert.rejects(running, /cannot parse "nonsense"/);
  process.removeAllListeners("uncaughtException");
  assert.deepEqual(order, [2, 1]);
});

test("the password follows the first colon, unless it has a flag of its own", () => {
  const login = (...args: string[]) => clientOptions(parsed(...args)).auth;
  assert.deepEqual(login("--user=a:b:c"), { username: "a", password: "b:c" });
  assert.deepEqual(login("--user=a:b", "--password=c"), { username: "a:b", password: "c" });
  assert.throws(() => login("--user=a"), /needs --password/);
});
