// The audit log, log rotation and rate limits of a real server, with the examples of their pages.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { Client } from "../../src/client/index.ts";
import { parseLines } from "../../src/rpc/testing/audit-rig.ts";
import { ROOT, withTempDir } from "./program.ts";
import { freePort, ServerProcess } from "./server-process.ts";

function page(name: string): string {
  return fs.readFileSync(path.join(ROOT, "docs", name), "utf8");
}

/** The flags of the example that begins with `flag`. Its log file is moved into `dir`. */
function exampleFlags(name: string, flag: string, dir: string): string[] {
  const flags = new RegExp(`npm start -- (${flag}.*)`).exec(page(name))![1]!.split(" ");
  return flags.map((each) => each.replaceAll("'", "").replace(/\w+\.log$/, `${dir}/$&`));
}

type Connect = (username?: string, password?: string) => Client;

/** Resolves after a graceful shutdown. */
async function serve(
  dir: string,
  flags: string[],
  use: (connect: Connect, endpoint: string) => unknown,
): Promise<ServerProcess> {
  const server = await ServerProcess.start(`${dir}/data`, await freePort(), flags);
  const clients: Client[] = [];
  const connect: Connect = (username, password = "secret") => {
    const login = username === undefined ? {} : { auth: { username, password } };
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
    const [outputs, ...rotation] = exampleFlags("server.md", "--log-outputs", dir);
    const flags = [
      ...exampleFlags("audit.md", "--audit-log", dir),
      `${outputs},stderr`,
      ...rotation,
    ];
    fs.writeFileSync(`${dir}/skein.log`, "\n".repeat(2 ** 20));
    await serve(dir, flags, (_connect, endpoint) => {
      const words = /skeinctl -- (.*)/.exec(page("audit.md"))![1]!.split(" ");
      execFileSync(process.execPath, [
        `${ROOT}/src/cli/ctl/main.ts`,
        `--endpoints=${endpoint}`,
        ...words,
      ]);
    });
    const stable = (line: string): string => line.replace(/[\d-]+T[\d:.]+Z|:\d+(?=")/g, "");
    const expected = /^\{"time.*\n/m.exec(page("audit.md"))![0];
    assert.equal(stable(fs.readFileSync(`${dir}/audit.log`, "utf8")), stable(expected));
    assert.equal(fs.statSync(`${dir}/audit.log`).mode & 0o777, 0o600);
    assert.equal(fs.globSync(`${dir}/skein-*.log`).length, 1);
    assert.equal(parseLines(fs.readFileSync(`${dir}/skein.log`, "utf8")).at(-1)!["msg"], "closed");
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
