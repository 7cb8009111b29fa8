import assert from "node:assert/strict";
import { test } from "node:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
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
    "--super-user=digest:a:password --super-user=sasl:a --super-user=x509:CN=a --super-user=ip:::1",
  ];
  for (const arg of args.join(" ").split(" ")) {
    assert.throws(() => parse(arg), new RegExp(`^UsageError: ${arg.split("=")[0]} `));
  }
  const { prefix, treeBytesMax } = parse("--prefix=a", "--max-tree-bytes=64KiB");
  assert.deepEqual([prefix, treeBytesMax, parse().treeBytesMax], ["a/", 65_536, undefined]);
});

test("each user has one line and a password, and errors do not show it", (t) => {
  const dir = mkdtempSync(`${tmpdir()}/skein-users-`);
  t.after(() => rmSync(dir, { recursive: true }));
  const read = (text: string) => {
    writeFileSync(`${dir}/users`, text);
    return parse(`--users-file=${dir}/users`, "--require-auth", "--super-user=sasl:a");
  };
  const { users, superUser, requiresAuth } = read("#b:c\n\na:p:q\r\n");
  assert.deepEqual(
    [[...users], superUser, requiresAuth],
    [[["a", "p:q"]], { scheme: "sasl", id: "a" }, true],
  );
  assert.throws(() => read("a:"), /: line 1 of --users-file must be name:password$/);
  assert.throws(() => read("a:p\na:q"), /: line 2 of --users-file repeats a name$/);
});
