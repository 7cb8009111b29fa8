import assert from "node:assert/strict";
import { execFile, spawnSync } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http2";
import type { AddressInfo } from "node:net";
import path from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { parseMetrics } from "../../src/base/metrics/scrape.ts";
import { printable } from "../../src/base/terminal/escape.ts";
import { fit } from "../../src/cli/ctl/top/layout.ts";
import { Poller } from "../../src/cli/ctl/top/poller.ts";
import { Client } from "../../src/client/index.ts";
import { vitalsOf } from "../../src/doctor/vitals.ts";
import { testCluster, testMember } from "../../src/embed/testing.ts";
import { ownManifest } from "../../src/platform/node/assets.ts";

const MAIN = path.join(import.meta.dirname, "../../src/cli/ctl/main.ts");
const run = async (command: string, ...args: string[]): Promise<string> =>
  (await promisify(execFile)(command, args)).stdout;
const skip = spawnSync("tmux", ["-V"]).error !== undefined && "tmux is not installed";

test("cells are cut to their width, and cannot control the terminal", () => {
  assert.equal(fit("/registry/pods/web", 9), "/reg…/web");
  assert.equal(fit("配置/数据库/主机", 8), "配置…机 ");
  assert.equal(printable(Buffer.from("a\u001b[2J\u202e")), "a\\x1b[2J\\u{202e}");
});

test("top in a pipe prints one screen, with alarms, and says when root is needed", async (t) => {
  const { client, endpoints, member } = await testMember(t);
  await client.kv.put("/app/big/a", "x".repeat(5000));
  await client.kv.put("/app/small/a", "x".repeat(1000));
  const alarm = { action: "ACTIVATE", memberID: `${member.status().memberId}`, alarm: "NOSPACE" };
  const url = `${endpoints[0]}/v3/maintenance/alarm`;
  await (await fetch(url, { method: "POST", body: JSON.stringify(alarm) })).text();
  const top = (...flags: string[]): Promise<string> =>
    run(process.execPath, MAIN, "top", `--endpoints=${endpoints[0]}`, "--interval=100ms", ...flags);
  // The alarm makes the exit code 1.
  const { code, stdout: screen } = await top().then(
    (stdout) => ({ code: 0, stdout }),
    (error: { code: number; stdout: string }) => error,
  );
  assert.equal(code, 1);
  await client.maintenance.alarmDisarm({ memberID: 0n, alarm: 0 });
  assert.match(screen, /NOSPACE on default: writes are refused/);
  assert.match(screen, /LARGEST PREFIXES.*\n\/app\/big\/ +1 +5.0 kB\n\/app\/small\//);
  for (const user of ["root", "ann"]) await client.auth.userAdd(user, "secret");
  await client.auth.userGrantRole("root", "root");
  await client.auth.enable();
  assert.match(await top("--user=ann:secret"), /leader[^]*No insight: it needs the root role/);
  await assert.rejects(top("--user=ann:wrong"), /authentication failed/);
});

test("top, the console's call and the metrics tell Skein's version", async (t) => {
  const { version } = ownManifest();
  const [endpoint] = (await testCluster(t)).endpoints;
  const flags = [`--endpoints=${endpoint}`, "--interval=100ms"];
  const screen = await run(process.execPath, MAIN, "top", ...flags);
  assert.equal(screen.split("\n").filter((line) => line.endsWith(` ${version}`)).length, 3, screen);
  const request = { method: "POST", body: "{}" };
  const reply = await fetch(`${endpoint}/v3/skein/members/statuses`, request);
  const { members } = (await reply.json()) as { members: { skein_version: string }[] };
  assert.deepEqual(
    members.map((each) => each.skein_version),
    [version, version, version],
  );
  const metrics = parseMetrics(await (await fetch(`${endpoint}/metrics`)).text());
  assert.equal(vitalsOf(null, metrics).skeinVersion, version);
});

test("top in a terminal of 80 and 200 columns follows the cluster", { skip }, async (t) => {
  const cluster = await testCluster(t);
  const tmux = (...args: string[]): Promise<string> =>
    run("tmux", "-u", "-f", "/dev/null", "-L", `skein-top-${process.pid}`, ...args);
  const until = async (pattern: RegExp): Promise<string> => {
    let screen = "";
    for (let tries = 0; tries < 1200 && !pattern.test(screen); tries++) {
      for (const key of ["/hot/key", "/hot/key", "/hot/key", "/warm/\u001b[2J"])
        await cluster.client.kv.get(key);
      await sleep(100);
      screen = await tmux("capture-pane", "-p");
    }
    assert.match(screen, pattern);
    return screen;
  };
  const { name, endpoint } = await cluster.leader();
  const top = `"${process.execPath}" "${MAIN}" top --interval=200ms --endpoints=${endpoint}`;
  await tmux("new-session", "-d", "-x", "80", "-y", "24", `${top}; echo "exit $?"; sleep 300`);
  t.after(() => tmux("kill-server"));
  const narrow = await until(/3 of 3[^]*KEYS.*\n\/hot\/key +[\d.]+ +0 +127.0.0.1\n\/warm\/\\x1b/);
  assert.match(narrow, /^cluster [^]*LAGGING WATCHERS[^]*q quits/);
  await tmux("resize-window", "-x", "200", "-y", "50");
  await until(/BUSIEST KEYS .* BUSIEST CLIENTS .*\n\/hot\/key .* \/hot\/key/);
  await cluster.members.find((member) => member.name === name)!.stop();
  await cluster.leader();
  await until(new RegExp(`2 of 3 members(?=[^]*\\n${name} .*no answer)(?=[^]* leader )`));
  await tmux("send-keys", "q");
  assert.doesNotMatch(await until(/exit 0/), /BUSIEST/);
});

test("top sends no password to another cluster at an advertised URL", async (t) => {
  const calls: string[] = [];
  const foreign = createServer((request, response) => {
    calls.push(request.url);
    response.writeHead(200, { "content-type": "application/grpc", "grpc-status": "12" }).end();
  });
  await once(foreign.listen(0, "127.0.0.1").unref(), "listening");
  const advertised = `http://127.0.0.1:${(foreign.address() as AddressInfo).port}`;
  const other = { id: 2n, name: "other", clientURLs: [advertised] };
  const { client, endpoints } = await testMember(t);
  client.cluster.memberList = async () => ({ header: { memberId: 1n }, members: [other] }) as never;
  const clientOptions = { endpoints, auth: { username: "root", password: "secret" } };
  using lazy = new Client({ ...clientOptions, endpoints: [advertised] });
  const clientOf = async ([url]: string[]) => (url === advertised ? lazy : client);
  const session = { endpoints, timeoutMs: 60_000, clientOptions, client: clientOf };
  const { members } = await new Poller(session as never).poll(0);
  assert.deepEqual(calls, []);
  assert.match(members[0]!.status as string, /add it to --endpoints/);
});
