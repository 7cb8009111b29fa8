// Real v2 clients against `--enable-v2`, and skeinctl's v2 commands against etcdctl's.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { test, type TestContext } from "node:test";
import { issueCertificate } from "../../../src/platform/node/tls/generate.ts";
import { cleanEnv, Program, ROOT, withTempDir } from "../../integration/program.ts";
import { until } from "../../until.ts";
import { runHere } from "../ctl/in-process.ts";
import { skeinProgram, startServer } from "../ctl/servers.ts";
import { DEBIAN_VERSION, needOracle } from "../oracles/oracles.ts";
import { begin, send, startProxy, startV2Member } from "./servers.ts";

const ENV = { ETCDCTL_API: "2" };
const PATIENT = ["--timeout=60s", "--total-timeout=60s"];
const SKEINCTL = [process.execPath, path.join(ROOT, "src/cli/ctl/main.ts")];
const PYTHON = "/usr/bin/python3";
const SCRIPT = [
  ...["mkdir /c/d", "mkdir /c/d", "mk /c/k 1", "mk /c/k 2", "set /c/k é<", "get /c/k", "get /c"],
  ...["set /c/k 3 --swap-with-value 2", "set --swap-with-value é< /c/k 3", "update /c/k 4"],
  ...["update /c/none 1", "-o extended set /c/k 5 --ttl 500", "-o json update /c/k 6", "get"],
  ...["mk --in-order /c/d job", "ls /c --sort -r -p", "ls --sort -recursive /c", "ls /c/k"],
  ...["-o json ls --sort -r /c", "updatedir /c/d --ttl 500", "setdir /c/k", "rmdir /c/d"],
  ...["rmdir /c/k", "set /c/k 7", "rm /c/k --with-value 8", "rm --with-value 7 /c/k", "set /c/k 8"],
  ...["rm /c/k", "rm /c", "-o extended rm -r /c", "get -q /c/k", "cluster-health", "member list"],
];

async function finish(program: Program): Promise<string> {
  program.child.stdin!.end();
  const { code } = await program.exited;
  return `${program.stdout}${program.stderr}exit ${code}`;
}

function launch(t: TestContext, command: readonly string[], url: string, line: string): Program {
  const args = [`--endpoints=${url}`, ...PATIENT, ...line.split(" ")];
  const program = new Program([...command, ...args], cleanEnv(ENV), ROOT);
  t.after(() => program.kill("SIGKILL"));
  return program;
}

async function skeinctl(
  url: string,
  line: string,
  env: typeof ENV | object = ENV,
): Promise<string> {
  const args = [...line.split(" "), `--endpoints=${url}`, ...(env === ENV ? PATIENT : [])];
  const { stdout, stderr, exitCode } = await runHere({ args, env: { ...env } }, args);
  return `${stdout.toString()}${stderr.toString()}exit ${exitCode}`;
}

/** Without indexes, ids, ports and remaining seconds. */
function shown(output: string): string {
  return output
    .replace(/(Index"?: ?|\) \[|127\.0\.0\.1:)\d+|\d{20}/g, "$1N")
    .replace(/\b[0-9a-f]{12,16}\b/g, "ID")
    .replace(/TTL: \d{3}/g, "TTL: N")
    .replace(/"expiration":"[^"]*","ttl":\d+/g, "TTL");
}

test("v2 programs", { timeout: 600_000 }, async (t) => {
  const url = await startV2Member(t, skeinProgram());

  await t.test("the commands in docs/guides/v2-api.md print what the page shows", async () => {
    const page = readFileSync(path.join(ROOT, "docs/guides/v2-api.md"), "utf8");
    const steps = [...page.matchAll(/^\$ skeinctl (.* .*)\n([^$`]*)/gmu)];
    assert.equal(steps.length, 5);
    for (const [, line, expected] of steps) {
      assert.equal(await skeinctl(url, line!.replaceAll("'", "")), `${expected}exit 0`);
    }
    assert.match(await skeinctl(url, "ls", {}), /unknown command "ls"[^]*ETCDCTL_API=2[^]*exit 1/);
  });

  await t.test("etcdctl and skeinctl print what etcdctl prints with etcd", async (t) => {
    const command = needOracle(t, "etcd", DEBIAN_VERSION);
    const etcdctl = command && needOracle(t, "etcdctl", DEBIAN_VERSION);
    if (!command || !etcdctl) return;
    const oracle = await startV2Member(t, { label: "etcd", command, prefix: [] });
    const expected: string[] = [];
    for (const line of SCRIPT)
      expected.push(shown(await finish(launch(t, [etcdctl], oracle, line))));
    for (const [at, line] of SCRIPT.entries()) {
      assert.equal(shown(await finish(launch(t, [etcdctl], url, line))), expected[at], line);
    }
    for (const [at, line] of SCRIPT.entries()) {
      assert.equal(shown(await skeinctl(url, line)), expected[at], line);
    }
  });

  await t.test("watch and exec-watch report every change", async (t) => {
    const { index } = await send(url, "PUT /w/old?value=0");
    const after = `-r --after-index=${index}`;
    const watch = launch(t, SKEINCTL, url, `watch -f ${after} /w`);
    const exec = launch(t, SKEINCTL, url, `exec-watch ${after} /w -- printenv ETCD_WATCH_KEY`);
    for (const line of ["PUT /w/a?value=1", "PUT /w/d?dir=true", "DELETE /w/old"]) {
      await send(url, line);
    }
    await Promise.all([watch.saw(/PrevNode.*\n/), exec.saw(/old\n/)]);
    watch.kill("SIGINT");
    assert.equal(await finish(watch), "[set] /w/a\n1\n[delete] /w/old\nPrevNode.Value: 0\nexit 0");
    assert.equal(exec.stdout, "/w/a\n/w/old\n");
  });

  await t.test("python-etcd runs flannel's requests and a lock, through a proxy", async (t) => {
    if (spawnSync(PYTHON, ["-c", "import etcd"]).status !== 0) {
      return t.skip("Debian's python3-etcd is missing");
    }
    const proxy = await startProxy(t, [url]);
    const script = path.join(import.meta.dirname, "python-client.py");
    const program = new Program([PYTHON, script, new URL(proxy.url).port], cleanEnv(), ROOT);
    t.after(() => program.kill("SIGKILL"));
    assert.equal(await finish(program), "ok\nexit 0");
  });

  await t.test("--ca-file verifies a proxy", (t) => checkTls(t, url));
  await t.test("member commands and statistics", () => checkMembers(url));
});

async function checkTls(t: TestContext, url: string): Promise<void> {
  await withTempDir(async (dir) => {
    const issued = await issueCertificate({ commonName: "proxy", days: 1, hosts: ["127.0.0.1"] });
    const cert = path.join(dir, "cert");
    const key = path.join(dir, "key");
    writeFileSync(cert, issued.cert);
    writeFileSync(key, issued.key);
    const proxy = await startProxy(t, [url], `--cert-file=${cert}`, `--key-file=${key}`);
    const secure = proxy.url.replace("http", "https");
    assert.equal(await skeinctl(secure, `--ca-file=${cert} set /tls 1`), "1\nexit 0");
    assert.match(await skeinctl(secure, "get /tls"), /certificate[^]*exit 2/);
  });
}

async function checkMembers(url: string): Promise<void> {
  const added = await skeinctl(url, "member update 1234 http://127.0.0.1:1");
  assert.equal(added, "Error:  No such member: 1234\nexit 1");
  const [, id, peer] = /^(\w+): name=m1 peerURLs=(\S+)/.exec(await skeinctl(url, "member list"))!;
  assert.match(await skeinctl(url, `member add m2 ${peer}`), /peerURL exists\nexit 1/);
  assert.match(await skeinctl(url, `member update ${id} ${peer}`), /^Updated member/);
  assert.match(await skeinctl(url, "member remove 1234"), /No such member: 1234/);
  const self = (await (await fetch(`${url}/v2/stats/self`)).json()) as Record<string, unknown>;
  assert.equal(self["name"], "m1");
  assert.equal(self["id"], id);
  assert.equal(self["state"], "StateLeader");
  const leader = await (await fetch(`${url}/v2/stats/leader`)).json();
  assert.deepEqual(leader, { leader: id, followers: {} });
  // Last, because the cluster then has no quorum.
  const grown = await skeinctl(url, "member add m2 http://127.0.0.1:1");
  assert.match(grown, /^Added member named m2 [^]*m2=http:\/\/127.0.0.1:1[^]*exit 0/);
}

test("SIGTERM ends a member's watch without an event", { timeout: 600_000 }, async (t) => {
  const server = await startServer(skeinProgram(), ["--enable-v2"]);
  t.after(() => server.kill());
  const url = `http://${server.endpoint}`;
  await until(async () => (await send(url, "GET /")).status === 200);
  const watch = await begin(url, "GET /never?wait=true");
  await server.stop();
  assert.equal((await watch.answer).text, "");
});
