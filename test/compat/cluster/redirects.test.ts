// The simulator gives a member the Go client's metadata. Here the real client sends it.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { test } from "node:test";
import { testCluster } from "../../../src/embed/testing.ts";
import { until } from "../../until.ts";
import { needOracle } from "../oracles/oracles.ts";

test("etcdctl repeats a put that a member has redirected, and it is applied once", async (t) => {
  const etcdctl = needOracle(t, "etcdctl");
  if (etcdctl === undefined) return;
  const cluster = await testCluster(t);
  const member = cluster.members[0]!;
  member.isolate();
  const metrics = async () => (await fetch(`${member.endpoint}/metrics`)).text();
  await until(async () => (await metrics()).includes("\nskein_server_redirecting 1"));

  const flags = [`--endpoints=${member.endpoint}`, "--dial-timeout=1m", "--command-timeout=1m"];
  using child = spawn(etcdctl, [...flags, "put", "k", "v"]);
  let log = "";
  child.stderr.on("data", (chunk: Buffer) => (log += chunk.toString()));
  await until(() => log.includes("has no contact with a quorum"));
  cluster.heal();
  await until(() => child.exitCode !== null);
  assert.equal(child.exitCode, 0, log);
  assert.equal((await cluster.client.kv.put("k", "v")).header.revision, 3);
});
