import assert from "node:assert/strict";
import { test } from "node:test";
import { FlagSet } from "../common/flags.ts";
import { applyVariables, CLIENT_FLAGS } from "./client-flags.ts";
import type { ProgramCommand } from "./command.ts";
import { clientOptions } from "./connect.ts";
import { METRICS_FLAG, serveMetrics } from "./listen.ts";
import { PROCESS_FLAGS, runUntilSignal } from "./run-program.ts";

function parsed(...args: string[]): FlagSet {
  const flags = new FlagSet([...CLIENT_FLAGS, METRICS_FLAG, ...PROCESS_FLAGS]);
  flags.parse(args);
  return flags;
}

test("shutdown steps run in reverse order, also after a failure to start", async () => {
  const order: number[] = [];
  const flags = parsed("--metrics-addr=nonsense");
  const running = runUntilSignal(flags, async (context) => {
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

for (const tool of ["backup", "confd", "consul", "grpc-proxy", "metad", "v2-proxy", "zookeeper"]) {
  test(`${tool} takes each connection flag from etcdctl's variable`, async () => {
    const { COMMAND } = (await import(`./${tool}.ts`)) as { COMMAND: ProgramCommand };
    const flags = new FlagSet(COMMAND.flags ?? COMMAND.sharedFlags!);
    for (const { name, type } of CLIENT_FLAGS.toReversed()) {
      // A folder excludes the flags for certificates.
      if (name === "folder") continue;
      const value = type === "bool" ? "true" : "17s";
      applyVariables(flags, { [`ETCDCTL_${name.toUpperCase().replaceAll("-", "_")}`]: value });
      assert.ok(flags.shown(name).includes(value), name);
    }
    assert.throws(() => applyVariables(flags, { ETCDCTL_FOLDER: "f" }), /its own certificates/);
  });
}

test("a flag wins over its variable, and a password on the command line over any other", () => {
  const env = { ETCDCTL_ENDPOINTS: "far:1", ETCDCTL_USER: "u", ETCDCTL_PASSWORD: "p" };
  const options = (...args: string[]) => {
    const flags = parsed(...args);
    applyVariables(flags, env);
    return clientOptions(flags);
  };
  assert.deepEqual(options("--endpoints=near:1").endpoints, ["near:1"]);
  assert.deepEqual(options("--user=a").auth, { username: "a", password: "p" });
  assert.deepEqual(options("--user=a:b").auth, { username: "a", password: "b" });
  assert.throws(() => applyVariables(parsed(), { ETCDCTL_DIAL_TIMEOUT: "x" }), /ETCDCTL_DIAL/);
});
