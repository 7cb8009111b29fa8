import assert from "node:assert/strict";
import { mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { test } from "node:test";
import { toByteString } from "../../base/text.ts";
import { CONFD_FLAGS } from "../programs/confd-flags.ts";
import { clientOptions } from "../programs/connect.ts";
import { FlagSet } from "../common/flags.ts";
import { identity } from "./access.ts";
import { applyEnvironment } from "./command/environment.ts";
import { GLOBAL_FLAGS } from "./command/global-flags.ts";
import type { Io } from "./io.ts";
import { ctl } from "./testing/ctl.ts";

async function login(answer: string, ...args: readonly string[]): Promise<unknown> {
  const flags = new FlagSet(GLOBAL_FLAGS);
  flags.parse(args);
  return identity(flags, { promptSecret: () => Promise.resolve(answer) } as unknown as Io);
}

test("a login has a name and a password, or there is none", async () => {
  const auth = { username: "a", password: "b:c" };
  assert.deepEqual(await login("", "--user=a:b:c"), { auth });
  assert.deepEqual(await login("b:c", "--user=a"), { auth });
  assert.deepEqual(await login("", "--user=a:x", "--password=b:c"), {
    auth: { username: "a:x", password: "b:c" },
  });
  assert.deepEqual(await login("", "--user=a:"), {});
  assert.deepEqual(await login("", "--user=a"), {});
  assert.deepEqual(await login("", "--password=b"), {});
});

test("skeinctl and the subcommands of skein read a password file alike", async () => {
  using dir = mkdtempDisposableSync(`${tmpdir()}/skein-password-`);
  const file = `${dir.path}/密码`;
  writeFileSync(file, "\ufeff你好 \r\n");
  const args = ["--user=a:b", `--password-file=${file}`];
  const auth = { username: "a:b", password: "你好 " };
  assert.deepEqual(await login("", ...args.map(toByteString)), { auth });
  const flags = new FlagSet(CONFD_FLAGS);
  flags.parse(args);
  assert.deepEqual(clientOptions(flags).auth, auth);
  await assert.rejects(login("", "--user=a", `--password-file=${dir.path}/none`), /cannot read/);
});

test("a password on the command line wins over ETCDCTL_PASSWORD_FILE", () => {
  const fileFor = (...args: string[]): string => {
    const flags = new FlagSet(GLOBAL_FLAGS);
    flags.parse(args);
    applyEnvironment(flags, { env: { ETCDCTL_PASSWORD_FILE: "f" } } as unknown as Io);
    return flags.text("password-file");
  };
  assert.equal(fileFor("--user=a"), "f");
  assert.equal(fileFor("--user=a:b"), "");
  assert.equal(fileFor("--user=a", "--password=b"), "");
});

test("a login in an endpoint is refused, and no output has the password", async () => {
  for (const login of ["https://app:hunter2", "app:hunter2", "http://app:hunter2,/x"]) {
    const url = `${login}@127.0.0.1:1`;
    const cases: [string[], Io["env"]?][] = [
      [["endpoint", "health", `--endpoints=${url}`]],
      [["get", "k", "--debug"], { ETCDCTL_ENDPOINTS: url }],
      [["diff", "a", `--dest-endpoints=${url}`]],
      [["ls", `--peers=${url}`], { ETCDCTL_API: "2" }],
      [["ls"], { ETCDCTL_API: "2", ETCDCTL_ENDPOINTS: url }],
    ];
    for (const [args, env] of cases) {
      const { code, out, err } = await ctl(args, "", env);
      assert.notEqual(code, 0);
      assert.match(err, /must not contain a user or a password/);
      assert.doesNotMatch(out + err, /hunter2/);
    }
    assert.match(new FlagSet(CONFD_FLAGS).set("node", url)!, /^--node must not contain a user/);
  }
  const misplaced = await ctl(["https://app:hunter2@127.0.0.1:1"]);
  assert.match(misplaced.err, /unknown command "https:\/\/<redacted>@/);
});

test("--debug prints no password and no token", async () => {
  const secrets = ["--user=a:hunter2", "--password=hunter2", "--auth-jwt-token=hunter2"];
  const { err } = await ctl(["get", "k", "--debug", "--endpoints=", ...secrets]);
  assert.match(err, /ETCDCTL_USER=a:<redacted>/);
  assert.doesNotMatch(err, /hunter2/);
});
