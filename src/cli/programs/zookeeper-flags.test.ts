import assert from "node:assert/strict";
import { test } from "node:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { WORDS } from "../../programs/zookeeper/server/words.ts";
import { FlagSet } from "../common/flags.ts";
import { prefixOf, settingsOf, treeBytesOf } from "./zookeeper-flags.ts";
import { COMMAND } from "./zookeeper.ts";

function parse(...args: string[]) {
  const flags = new FlagSet(COMMAND.flags!);
  flags.parse(args);
  return { ...settingsOf(flags), prefix: prefixOf(flags), treeBytesMax: treeBytesOf(flags) };
}

test("a setting that cannot work is refused by the name of its flag", () => {
  const args = [
    "--prefix= --max-tree-bytes=512 --max-tree-bytes=3GiB --min-session-timeout=999ms",
    "--max-session-timeout=3s --max-session-timeout=600h --max-client-connections=-1",
    "--container-check-interval=0s --four-letter-words=ruok,dump --require-auth",
    "--compaction-retention=29s --compaction-retention=25h --compaction-retention=-1m",
    "--super-user=digest:a:password --super-user=sasl:a --super-user=x509:CN=a --super-user=ip:::1",
  ];
  for (const arg of args.join(" ").split(" ")) {
    assert.throws(() => parse(arg), new RegExp(`^UsageError: ${arg.split("=")[0]} `));
  }
  const { prefix, treeBytesMax } = parse("--prefix=a", "--max-tree-bytes=64KiB");
  assert.equal(prefix, "a/");
  assert.equal(treeBytesMax, 65_536);
  assert.equal(parse().treeBytesMax, undefined);
});

test("each user has one line and a password, and errors do not show it", (t) => {
  const dir = mkdtempSync(`${tmpdir()}/skein-users-`);
  t.after(() => rmSync(dir, { recursive: true }));
  const read = (text: string) => {
    writeFileSync(`${dir}/users`, text);
    return parse(`--users-file=${dir}/users`, "--require-auth", "--super-user=sasl:a");
  };
  const { users, superUser, requiresAuth } = read("#b:c\n\na:p:q\r\n");
  assert.deepEqual([...users], [["a", "p:q"]]);
  assert.deepEqual(superUser, { scheme: "sasl", id: "a" });
  assert.equal(requiresAuth, true);
  assert.deepEqual([...read(" # b\na:#\nbob:c").users.keys()], ["a", "bob"]);
  assert.ok(parse(`--users-file=${dir}/users`, "--require-auth").requiresAuth);
  assert.throws(() => read(":a:b"), /must be name:password$/);
  assert.throws(() => read("a:"), /: line 1 of --users-file must be name:password$/);
  assert.throws(() => read("a:p\na:q"), /: line 2 of --users-file repeats a name$/);
});

test("the defaults admit no super user, and no word that lists clients", () => {
  assert.deepEqual(parse(), {
    sessionTimeoutMsMin: 4000,
    sessionTimeoutMsMax: 40_000,
    connectionsPerHostMax: 1000,
    reapIntervalMs: 60_000,
    compactionRetentionMs: null,
    words: ["ruok", "srvr", "mntr", "conf", "isro"],
    reportsStandalone: false,
    users: new Map(),
    superUser: null,
    requiresAuth: false,
    prefix: "zookeeper/",
    treeBytesMax: undefined,
  });
  assert.deepEqual(parse("--four-letter-words=ruok, *").words, WORDS);
});

test("each limit is accepted, and the value beyond it is refused", () => {
  const digest = `digest:root:${"aZ9+/".padEnd(27, "a")}=`;
  for (const [name, accepted, ...refused] of [
    ["max-tree-bytes", "2GiB", "2147483649", "65535", "much"],
    ["min-session-timeout", "1s", "999ms"],
    ["max-session-timeout", "4s", "3999ms"],
    ["max-session-timeout", "2147483647ms", "2147483648ms"],
    ["max-client-connections", "0", "-1"],
    ["super-user", digest, `${digest}x`, `x${digest}`, digest.replace("Z", "")],
    ["super-user", "x509:CN=root", "x509:root"],
  ]) {
    const use = (value: string) => parse(`--${name}=${value}`, "--trusted-ca-file=ca");
    use(accepted);
    for (const value of refused) assert.throws(() => use(value), /UsageError/, value);
  }
  for (const way of [`--super-user=${digest}`, "--trusted-ca-file=ca"])
    assert.ok(parse("--require-auth", way).requiresAuth);
});
