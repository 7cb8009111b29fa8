// A configuration that asks for protection gets it, or the program does not start.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Client } from "../../../src/client/index.ts";
import { spawnServer, withTempDir } from "../program.ts";
import { freePort, ServerProcess } from "../server-process.ts";

/** The output of a program that must end with an error before it serves. */
async function refusalOf(line: string, env: Record<string, string> = {}): Promise<string> {
  const program = spawnServer(line.split(" "), env);
  try {
    await program.saw(/^Error|"level":"(error|fatal)"/m);
    assert.equal((await program.exited).code, 1, program.stderr);
    return program.stderr;
  } finally {
    program.kill("SIGKILL");
  }
}

test("TLS flags with an http:// endpoint stop every program", () =>
  withTempDir(async (dir) => {
    const plain = `http://127.0.0.1:${await freePort()}`;
    const env = { ETCDCTL_INSECURE_SKIP_TLS_VERIFY: "true" };
    for (const program of [
      `backup --to=${dir}`,
      `confd --backend=etcd --confdir=${dir}`,
      "grpc-proxy start --listen-addr=127.0.0.1:0",
      "v2-proxy --listen-addr=127.0.0.1:0",
    ]) {
      const line = `${program} --endpoints=${plain.replace("http", "https")},${plain}`;
      assert.match(await refusalOf(line, env), /TLS settings do not apply to http:/, program);
    }
  }));

test("a member with Bitnami's root password serves only data that requires a login", () =>
  withTempDir(async (dir) => {
    const port = await freePort();
    const start = (env = {}) => ServerProcess.start(dir, port, ["--bcrypt-cost=4"], [], env);
    const env = { ETCD_ROOT_PASSWORD: "top-secret" };
    const assertRefused = () =>
      assert.rejects(
        start(env).then((server) => server.end("SIGKILL")),
        /ETCD_ROOT_PASSWORD asks for authentication/,
      );
    await assertRefused();
    await (await start()).end("SIGTERM");
    await assertRefused();

    const open = await start();
    using client = new Client({ endpoints: [open.endpoint], timeoutMs: 60_000 });
    await client.auth.userAdd("root", "top-secret");
    await client.auth.userGrantRole("root", "root");
    await client.auth.enable();
    await open.end("SIGKILL");
    const secured = await start(env);
    await secured.end("SIGTERM");
    assert.doesNotMatch(secured.log, /top-secret/);
  }));
