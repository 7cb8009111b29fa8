// The programs in idioms of shell scripts that work with etcd's programs.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { after, test } from "node:test";
import { rootCertificates } from "node:tls";
import { promisify } from "node:util";
import { needs } from "../../../src/base/testing/needs.ts";
import { testMember } from "../../../src/embed/testing.ts";
import { cleanEnv, ROOT } from "../program.ts";
import { freePort } from "../server-process.ts";

const OPTIONS = needs("/proc", "Linux's tools");
const dir = mkdtempSync(path.join(tmpdir(), "skein-test-"));
const member = await testMember();
after(async () => {
  await member.close();
  rmSync(dir, { recursive: true, force: true, maxRetries: 5 });
});

/** Runs a script of Bash in `dir`, and returns its output. */
async function bash(script: string): Promise<string> {
  const prelude = `exec 2>&1
    ctl() { "$NODE" "$ROOT/src/cli/ctl/main.ts" --command-timeout=60s --dial-timeout=60s "$@"; }
    utl() { "$NODE" "$ROOT/src/cli/utl/main.ts" "$@"; }`;
  const env = cleanEnv({ NODE: process.execPath, ROOT, ETCDCTL_ENDPOINTS: member.endpoints[0]! });
  const args = ["-c", `${prelude}\n${script}\nexit 0`];
  return (await promisify(execFile)("bash", args, { env, cwd: dir })).stdout;
}

test("a command that reads a password leaves the next line to its successor", OPTIONS, async () => {
  const output = await bash(`printf 'one\\ntwo\\ntwo\\nrest\\n' | {
    ctl user add a --interactive=false; ctl user add b; cat; ctl user add c --interactive=false
  }`);
  assert.match(output, /User a created[^]*User b created\nrest\nError: the password is empty/);
  assert.deepEqual((await member.client.auth.userList()).users, ["a", "b"]);
});

test("ETCDCTL_CLUSTER makes `endpoint health` check all members", OPTIONS, async () => {
  const output = await bash(`ETCDCTL_CLUSTER=true ctl endpoint health --cluster`);
  assert.match(output, /conflicting environment variable/);
});

test("a job does not inherit the mark of the child of process 1", OPTIONS, async () => {
  const output = await bash(`SKEIN_CHILD_OF_PROCESS_1=1 ctl lock name env`);
  assert.match(output, /ETCD_LOCK_KEY/);
  assert.doesNotMatch(output, /SKEIN_CHILD/);
});

test("a misspelt command of Skein's own groups fails", OPTIONS, async () => {
  const output = await bash(`utl backup verfy || echo failed; ctl federation x || echo failed`);
  assert.match(output, /unknown command "verfy"[^]*failed[^]*unknown command "x"[^]*failed/);
});

test("a certificate can come from a pipe", OPTIONS, async () => {
  writeFileSync(`${dir}/ca.pem`, rootCertificates[0]!);
  // A CA file needs an endpoint with TLS, although the plain one answers.
  const script = `ETCDCTL_ENDPOINTS+=,https://127.0.0.1:1; ctl --cacert <(cat ca.pem) put k v`;
  assert.equal(await bash(script), "OK\n");
});

test("JSON is the same if it is printed in pieces", OPTIONS, async () => {
  const value = "v".repeat(40_000);
  for (const key of ["big/1", "big/2", "big/3"]) await member.client.kv.put(key, value);
  for (const [command, field] of [
    ["get", "kvs"],
    ["del --prev-kv", "prev_kvs"],
  ] as const) {
    const output = await bash(`ctl ${command} --prefix big/ -w json`);
    const kvs = (JSON.parse(output) as Record<string, { value: string }[]>)[field]!;
    assert.deepEqual(
      kvs.map((kv) => atob(kv.value)),
      [value, value, value],
    );
  }
});

test("a server keeps the lock of flock(1), and defrag follows no link", OPTIONS, async (t) => {
  if (!process.getBuiltinModule("node:ffi")) return t.skip("needs node:ffi");
  const client = await freePort();
  const peer = await freePort();
  const output = await bash(`export ETCDCTL_ENDPOINTS=http://127.0.0.1:${client}
    ( flock -n 9; exec "$NODE" "$ROOT/scripts/start.cjs" --data-dir=data --log-level=error \\
      --listen-client-urls=$ETCDCTL_ENDPOINTS --advertise-client-urls=$ETCDCTL_ENDPOINTS \\
      --listen-peer-urls=http://127.0.0.1:${peer} ) 9>lock >log 2>&1 &
    ctl put k v 2>/dev/null; flock -n lock true || echo held; kill $!; wait`);
  assert.equal(output, "OK\nheld\n");
  assert.doesNotMatch(readFileSync(`${dir}/log`, "utf8"), /Experimental/);

  writeFileSync(`${dir}/victim`, "intact");
  symlinkSync(`${dir}/victim`, `${dir}/data/member/db.sums.new`);
  assert.match(await bash("utl defrag --data-dir data; echo exit $?"), /exit 0/);
  assert.equal(readFileSync(`${dir}/victim`, "utf8"), "intact");
});

/** The start of a script that defines `server`, and lets `ctl` talk to that server. */
async function withServer(): Promise<string> {
  const peer = await freePort();
  return `export ETCDCTL_ENDPOINTS=http://127.0.0.1:${await freePort()}
    server() { exec "$NODE" "$ROOT/scripts/start.cjs" --log-level=error "$@" \\
      --listen-client-urls=$ETCDCTL_ENDPOINTS --advertise-client-urls=$ETCDCTL_ENDPOINTS \\
      --listen-peer-urls=http://127.0.0.1:${peer}; }`;
}

test("a server follows its working directory when that is renamed", OPTIONS, async () => {
  const output = await bash(`${await withServer()}
    mkdir app; (cd app; server --data-dir=data --snapshot-count=5) >renamed.log 2>&1 & pid=$!
    ctl put k v 2>/dev/null; mv app moved
    for n in 1 2 3 4 5 6 7; do ctl put k v; done | uniq; kill $pid; wait $pid
    [ -e app ] || ls moved/data/member/snap | grep -c -m1 '\\.snap$'; cat renamed.log`);
  assert.equal(output, "OK\nOK\n1\n");
});

test("a server starts in a directory that was removed", OPTIONS, async () => {
  const output = await bash(`${await withServer()}
    data=$PWD/elsewhere; mkdir gone
    (cd gone; rmdir ../gone; server --data-dir=$data) >gone.log 2>&1 &
    ctl put k v 2>/dev/null; kill $!; wait`);
  assert.equal(output, "OK\n");
});

test("a server keeps a pipe that it has inherited twice", OPTIONS, async (t) => {
  if (!process.getBuiltinModule("node:ffi")) return t.skip("needs node:ffi");
  const output = await bash(`${await withServer()}
    { server --data-dir=audited --audit-log=/dev/fd/5 5>&1 2>/dev/null &
      ctl put audited-key v >/dev/null 2>&1; kill $!; wait; } | grep -c audited-key`);
  assert.equal(output, "1\n");
});
