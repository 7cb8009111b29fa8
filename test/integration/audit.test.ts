// The audit log, log rotation and rate limits of a real server, with the examples of their pages.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { Client } from "../../src/client/index.ts";
import { parseLines } from "../../src/rpc/testing/audit-rig.ts";
import { ROOT, withTempDir } from "./program.ts";
import { freePort, ServerProcess } from "./server-process.ts";

function page(name: string): string {
  return fs.readFileSync(path.join(ROOT, "docs", name), "utf8");
}

/** The flags of the example that begins with `flag`. Its log file is moved into `dir`. */
function exampleFlags(name: string, flag: string, dir: string): string[] {
  const flags = new RegExp(`^skein (${flag}.*)`, "m").exec(page(name))![1]!.split(" ");
  return flags.map((each) => each.replaceAll("'", "").replace(/\w+\.log$/, `${dir}/$&`));
}

type Connect = (username?: string) => Client;

/** Resolves after a graceful shutdown. */
async function serve(
  dir: string,
  flags: string[],
  use: (connect: Connect, endpoint: string) => unknown,
): Promise<ServerProcess> {
  const server = await ServerProcess.start(`${dir}/data`, await freePort(), flags);
  const clients: Client[] = [];
  const connect: Connect = (username) => {
    const login = username === undefined ? {} : { auth: { username, password: "secret" } };
    clients.push(new Client({ endpoints: [server.endpoint], timeoutMs: 60_000, ...login }));
    return clients.at(-1)!;
  };
  try {
    await use(connect, server.endpoint);
  } finally {
    for (const client of clients) client.close();
    await server.end("SIGTERM");
  }
  return server;
}

test("the examples of the audit log and of log rotation", () =>
  withTempDir(async (dir) => {
    const [outputs, ...rotation] = exampleFlags("reference/server.md", "--log-outputs", dir);
    const flags = [
      ...exampleFlags("guides/audit.md", "--audit-log", dir),
      `${outputs},stderr`,
      ...rotation,
    ];
    fs.writeFileSync(`${dir}/skein.log`, "\n".repeat(2 ** 20));
    await serve(dir, flags, (_connect, endpoint) => {
      const words = /^skeinctl (.*)/m.exec(page("guides/audit.md"))![1]!.split(" ");
      execFileSync(process.execPath, [
        `${ROOT}/src/cli/ctl/main.ts`,
        `--endpoints=${endpoint}`,
        ...words,
      ]);
    });
    const stable = (line: string): string => line.replace(/[\d-]+T[\d:.]+Z|:\d+(?=")/g, "");
    const expected = /^\{"time.*\n/m.exec(page("guides/audit.md"))![0];
    assert.equal(stable(fs.readFileSync(`${dir}/audit.log`, "utf8")), stable(expected));
    assert.equal(fs.statSync(`${dir}/audit.log`).mode & 0o777, 0o600);
    assert.equal(fs.globSync(`${dir}/skein-*.log`).length, 1);
    assert.equal(
      parseLines(fs.readFileSync(`${dir}/skein.log`, "utf8")).at(-1)!["msg"],
      "closed etcd server",
    );
  }));

test("a pipe needs a reader, but a stalled one blocks neither writes nor shutdown", () =>
  withTempDir(async (dir) => {
    const flags = [`--audit-log=${dir}/pipe`];
    execFileSync("mkfifo", [`${dir}/pipe`]);
    await assert.rejects(
      serve(dir, flags, () => {}),
      /cannot open the audit log .*pipe.*Give --audit-log/,
    );
    await using _reader = await fs.promises.open(`${dir}/pipe`, fs.constants.O_NONBLOCK);
    const server = await serve(dir, flags, (connect) => {
      const { kv } = connect();
      return Promise.all(Array.from({ length: 1200 }, () => kv.put("k".repeat(1000), "v")));
    });
    assert.match(server.log, /audit records were lost at shutdown/);
  }));

/** Enables authentication, with a user alice who may use the key "a". */
async function enableAuth({ auth }: Client): Promise<void> {
  await auth.userAdd("root", "secret");
  await auth.userGrantRole("root", "root");
  await auth.userAdd("alice", "secret");
  await auth.roleAdd("app");
  await auth.roleGrantPermission("app", { key: "a", type: "readwrite" });
  await auth.userGrantRole("alice", "app");
  await auth.enable();
}

async function post(endpoint: string, route: string, body: object, authorization?: string) {
  const headers = authorization === undefined ? {} : { authorization };
  const response = await fetch(`http://${endpoint}/v3/${route}`, {
    method: "POST",
    headers,
    body: JSON.stringify(body),
  });
  return { status: response.status, ...((await response.json()) as { message?: string }) };
}

test("users, logins and refusals are recorded, and secrets are not", () =>
  withTempDir(async (dir) => {
    let token = "";
    await serve(dir, [`--audit-log=${dir}/audit.log`], async (connect, endpoint) => {
      await connect().cluster.memberAdd(["http://127.0.0.1:1"], { isLearner: true });
      await enableAuth(connect());
      await assert.rejects(connect().auth.authenticate("alice", "wrong secret"));
      ({ token } = await connect().auth.authenticate("alice", "secret"));
      await post(endpoint, "kv/put", { key: btoa("a"), value: btoa("secret") }, token);
      await post(endpoint, "kv/range", { key: btoa("a") }, "secret.1");
      const alice = connect("alice");
      await alice.kv.get("a");
      await assert.rejects(alice.kv.put("b", "secret"));
      await assert.rejects(alice.watch("c").next());
      await assert.rejects(alice.auth.userChangePassword("root", "secret"));
    });
    const text = fs.readFileSync(`${dir}/audit.log`, "utf8");
    for (const secret of ["secret", btoa("secret"), token]) assert.ok(!text.includes(secret));
    assert.match(text, /MemberAdd.*"member":"[0-9a-f]+"/);
    const login = { method: "etcdserverpb.Auth/Authenticate", request: { user: "alice" } };
    const denied = { user: "alice", outcome: "failure" };
    assert.partialDeepStrictEqual(parseLines(text), [
      { request: { role: "app", permission: "READWRITE", key: "a" } },
      { request: { user: "alice", role: "app" } },
      { ...login, outcome: "failure" },
      { ...login, outcome: "success" },
      { user: "alice", method: "etcdserverpb.KV/Put", revision: 2, request: { key: "a" } },
      { user: null, code: "Unauthenticated", request: { key: "a" } },
      { user: "alice", method: "etcdserverpb.KV/Range", outcome: "success" },
      { ...denied, code: "PermissionDenied", request: { key: "b" } },
      { ...denied, method: "etcdserverpb.Watch/Watch", request: { key: "c" } },
      { ...denied, code: "PermissionDenied", request: { user: "root" } },
    ]);
  }));

test("the example of rate limits, over gRPC and the gateway", () =>
  withTempDir(async (dir) => {
    await serve(
      dir,
      exampleFlags("guides/tuning.md", "--rate-limit", dir),
      async (connect, endpoint) => {
        // The setup and both logins fit into the first burst.
        await enableAuth(connect());
        const { token } = await connect().auth.authenticate("alice", "secret");
        const { kv } = connect("alice");
        const overGrpc = () =>
          kv.get("a").then(
            () => "",
            (error: Error) => error.message,
          );
        const overGateway = async (): Promise<string> => {
          const { status, message = "" } = await post(
            endpoint,
            "kv/range",
            { key: btoa("a") },
            token,
          );
          assert.equal(status, message === "" ? 200 : 429);
          return message;
        };
        for (const get of [overGrpc, overGateway]) {
          const missing = new Set(page("guides/tuning.md").match(/^skein: .*/gm)).add("");
          for (let round = 0; missing.size > 0; round++) {
            assert.ok(round < 50, `never seen: ${[...missing].join()}`);
            // Lets the buckets refill, so that a burst has successes and both refusals.
            await setTimeout(200);
            for (const seen of await Promise.all(Array.from({ length: 30 }, get)))
              missing.delete(seen);
          }
        }
        assert.equal((await post(endpoint, "maintenance/status", {}, token)).status, 200);
        assert.equal((await fetch(`http://${endpoint}/readyz`)).status, 200);
      },
    );
  }));
