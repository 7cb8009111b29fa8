import assert from "node:assert/strict";
import { test } from "node:test";
import { testMember } from "../../embed/testing.ts";
import { redirectText } from "../../wire/grpc/redirect.ts";
import { type CommandNode, loadAll } from "../common/command-tree.ts";
import { remedyLine, typed } from "../common/terminal-errors.ts";
import { rootCommand } from "./command/root.ts";
import { logNoAnswer } from "./command/session.ts";
import type { Io } from "./io.ts";
import { REMEDIES } from "./remedies.ts";
import { ctl } from "./testing/ctl.ts";

const onTerminal = (line: string) => ctl(line.split(" "), "", {}, undefined, true);

function commandsBelow({ children = [] }: CommandNode<never>): string[] {
  return children.flatMap((child) => [
    child.name,
    ...commandsBelow(child).map((name) => `${child.name} ${name}`),
  ]);
}

test("on a terminal, each command answers a wrong flag in at most three lines", async () => {
  for (const command of commandsBelow(await loadAll(rootCommand("")))) {
    const { code, err } = await onTerminal(`${command} --zzz`);
    assert.equal(code, 1, command);
    assert.match(
      err,
      new RegExp(
        `^Error: unknown flag: --zzz\n(.*\n)?Run 'skeinctl ${command} --help' for usage.\n$`,
      ),
    );
  }
});

test("each command that a remedy names exists, with its flags", async () => {
  for (const [, remedy] of REMEDIES) {
    for (const [, line] of remedy.matchAll(/'skeinctl ([^']*)'/g)) {
      const { code, out } = await onTerminal(`${line} --help`);
      assert.equal(code, 0, line);
      assert.doesNotMatch(out, /\[command\]/, line);
    }
  }
});

test("each example in a help text names its own command, and flags that exist", async () => {
  const withExamples: string[] = [];
  for (const command of commandsBelow(await loadAll(rootCommand("")))) {
    const help = await onTerminal(`${command} --help`);
    const [, examples = ""] = help.out.split("\nExamples:\n");
    for (const [, line] of examples.matchAll(/^ {2}skeinctl (.*?)( -- .*)?$/gm)) {
      assert.deepEqual(await onTerminal(`${line} --help`), help, line);
      withExamples.push(command);
    }
  }
  for (const command of ["put", "get", "del", "txn", "watch", "lock", "lease grant"]) {
    assert.ok(withExamples.includes(command), command);
  }
});

test("a refusal by the server ends with its remedy, also while an endpoint is down", async (t) => {
  const { endpoints } = await testMember(t);
  const flags = `--endpoints=${endpoints[0]},127.0.0.1:1 --command-timeout=5m --dial-timeout=5m`;
  const remedies = {
    "put a 1 --lease=1": /lease grant 60/,
    "get a --rev=99": /endpoint status/,
    "user get ann": /user list/,
    "role get reader": /role list/,
    "auth enable": /user add root/,
    "put a --ignore-value": /skeinctl put --help/,
  };
  for (const [line, remedy] of Object.entries(remedies)) {
    const { err } = await onTerminal(`${line} ${flags}`);
    assert.match(err.trimEnd().split("\n").at(-1)!, remedy);
  }
});

test("a time-out after a redirect ends with the member's cause, and refers to the doctor", () => {
  let text = "";
  const io = { onCause: (cause: string): void => void (text += cause) } as Io;
  logNoAnswer("context deadline exceeded", redirectText("the disk hangs"), io);
  assert.match(text, /the disk hangs/);
  assert.match(remedyLine(text, "skeinctl put", REMEDIES), /doctor/);
});

test("under an npm script of a clone, remedies name its programs", () => {
  const env = { npm_lifecycle_event: "start", npm_package_name: "skeindb" };
  assert.equal(typed("skein", env), "'node bin/skein'");
  assert.equal(typed("skeinctl get --help", env), "'node bin/skeinctl get --help'");
  assert.equal(typed("skein", { ...env, npm_package_name: "app" }), "'skein'");
});
