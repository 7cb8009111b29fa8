import assert from "node:assert/strict";
import { test } from "node:test";
import { FlagSet } from "../common/flags.ts";
import { identity } from "./access.ts";
import { GLOBAL_FLAGS } from "./command/global-flags.ts";
import type { Io } from "./io.ts";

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
