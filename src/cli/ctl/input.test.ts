// Input is used or refused: no word, and no setting that protects a login, is dropped.
import assert from "node:assert/strict";
import { test } from "node:test";
import { toByteString } from "../../base/text.ts";
import { Client } from "../../client/index.ts";
import { testMember } from "../../embed/testing.ts";
import { exposesLogin } from "./command/session.ts";
import { ctl } from "./testing/ctl.ts";

const NOWHERE = "--endpoints=127.0.0.1:1";

async function refusal(line: string, stdin = "", env = {}): Promise<string> {
  const isV2 = "ETCDCTL_API" in env;
  const limit = isV2 ? "--total-timeout=10ms" : "--command-timeout=10ms";
  const endpoints = line.includes("--endpoints") ? [] : [NOWHERE];
  const { code, err } = await ctl([...endpoints, limit, ...line.split(" ")], stdin, env);
  assert.notEqual(code, 0, line);
  return err;
}

test("an argument that would be dropped is refused", async () => {
  for (const line of [
    'put config {"host": "a"}',
    "get a b c",
    "watch a b c",
    "role grant-permission r read a b c",
    "role revoke-permission r a b c",
  ]) {
    assert.match(await refusal(line), /^Error: too many arguments/, line);
  }
  for (const line of ["defrag a:1", "endpoint health a:1", "endpoint status --cluster false"])
    assert.match(await refusal(line), /takes no arguments/, line);
  for (const line of ["set k a b", "rm a b"])
    assert.match(await refusal(line, "", { ETCDCTL_API: "2" }), /too many arguments/, line);
  for (const line of ["del a --prev-kv true", "watch a --prev-kv true"])
    assert.match(await refusal(line), /"true" would be the end of a range/, line);
  assert.match(await refusal("role grant-permission r read  z --prefix"), /first key .* is empty/);
});

test("no part of a line of a transaction is dropped", async () => {
  assert.match(await refusal("txn", "\nput k two words\n\n\n"), /too many arguments/);
  assert.match(await refusal("txn", '\nput k "open\n\n\n'), /a quote is not closed/);
  const twoConditions = 'mod("a") = "1" && mod("b") = "2"\n\n\n\n';
  assert.match(await refusal("txn", twoConditions), /malformed comparison/);
  const extraGap = 'value("a") = "b"\n\n\nput k 1\n\nput k 2\n';
  assert.match(await refusal("txn", extraGap), /more than three parts/);
});

test("a new password is never empty, dropped or trimmed", async () => {
  for (const command of ["add", "passwd"]) {
    const line = `user ${command} bob --interactive=false`;
    for (const stdin of ["", "\n", "\r\n", toByteString("\ufeff\n")])
      assert.match(await refusal(line, stdin), /the password is empty/);
    for (const stdin of [" \n", "pw \r\n", "\tpw"])
      assert.match(await refusal(line, stdin), /begins or ends with a space/);
  }
  assert.match(await refusal("user add bob:"), /the password is empty/);
  assert.match(await refusal("user add bob --no-password --new-user-password=a"), /give either/);
});

test("a password from standard input is the whole line", async () => {
  await using member = await testMember();
  const endpoints = `--endpoints=${member.endpoints.join()}`;
  const password = "my long 口令";
  const stdin = toByteString(`\ufeff${password}\r\nnext line\n`);
  await ctl([endpoints, "user", "add", "root", "--interactive=false"], stdin);
  await ctl([endpoints, "auth", "enable"]);
  const listAs = (text: string) =>
    ctl([endpoints, `--user=root:${toByteString(text)}`, "user", "list"]);
  assert.equal((await listAs(password)).out, "root\n");
  assert.match((await listAs("my")).err, /authentication failed/);
});

test("TLS settings are refused if no endpoint would use them", async () => {
  const plain = "http://127.0.0.1:1";
  const problem = /TLS settings do not apply to http:/;
  const line = `get k --user=a:b --insecure-transport=false --endpoints=${plain}`;
  assert.match(await refusal(line), problem);
  const v2 = { ETCDCTL_API: "2", ETCDCTL_CA_FILE: toByteString(import.meta.filename) };
  assert.match(await refusal("ls", "", v2), problem);
  const misspelt = { ETCDCTL_INSECURE_TRANSPORT: "no" };
  assert.match(await refusal("get k", "", misspelt), /ETCDCTL_INSECURE_TRANSPORT: invalid/);
  const secure = "https://127.0.0.1:1";
  for (const address of [
    { endpoints: plain },
    { url: plain },
    { clusters: [secure, plain] },
    { endpoints: secure, readReplicas: plain },
  ]) {
    assert.throws(() => new Client({ ...address, tls: {} }).close(), problem);
  }
  new Client({ endpoints: [secure, plain], tls: {} }).close();
  new Client({ endpoints: plain, tls: { insecureSkipVerify: true } }).close();
  const mixed = `endpoint health --insecure-transport=false --endpoints=${secure},${plain}`;
  assert.doesNotMatch(await refusal(mixed), problem);
});

test("a member's plain URL gets a login only if the user has named a plain endpoint", () => {
  const auth = { username: "a", password: "b" };
  assert.equal(exposesLogin(["http://b"], { auth, endpoints: ["https://a"] }), true);
  assert.equal(exposesLogin(["http://b"], { token: "t", endpoints: ["a"], tls: {} }), true);
  assert.equal(exposesLogin(["http://b"], { auth, endpoints: ["https://a", "a"] }), false);
  assert.equal(exposesLogin(["http://b"], { endpoints: ["https://a"] }), false);
  assert.equal(exposesLogin(["https://b"], { auth, endpoints: ["https://a"] }), false);
});
