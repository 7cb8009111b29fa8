import assert from "node:assert/strict";
import { test } from "node:test";
import { rootCommand } from "../../src/cli/ctl/command/root.ts";
import { FLAGS } from "../../src/cli/server/flag-table/flag-table.ts";
import { interpret } from "../../src/cli/server/flags/interpret.ts";
import { parseValue } from "../../src/cli/server/flags/values.ts";
import { SUBCOMMANDS } from "../../src/cli/server/subcommands.ts";
import type { CommandNode } from "../../src/cli/common/command-tree.ts";
import { FlagSet, type FlagSpec } from "../../src/cli/common/flags.ts";

/** Finds sizes by their description too, so that a flag with an unusual name fails the test. */
const SIZE = /bytes|size|\bMi?B\b/i;
const SIZES = { "8GB": 8e9, "1.5MiB": 1_572_864, "2Gi": 2 ** 31, "3 kb": 3000, "0x1b": 27 };

async function flagsOf(node: CommandNode<never>): Promise<FlagSpec[]> {
  const { flags = [], sharedFlags = [], children = [] } = (await node.load?.()) ?? node;
  return [...flags, ...sharedFlags, ...(await Promise.all(children.map(flagsOf))).flat()];
}

test("every size of skeinctl and the programs takes units, and no other number does", async () => {
  const programs = await Promise.all(SUBCOMMANDS.map(async (each) => (await each.load()).COMMAND));
  const specs = await flagsOf({ name: "", summary: "", children: [rootCommand(""), ...programs] });
  for (const spec of specs.filter(({ type }) => type.startsWith("int"))) {
    const flags = new FlagSet([spec]);
    assert.equal(
      flags.set(spec.name, "1MB") === null,
      SIZE.test(spec.name + spec.usage),
      spec.name,
    );
  }
});

test("every size of the server takes units, and no other number does", () => {
  for (const flag of FLAGS.filter(({ kind }) => /int|size/.test(kind))) {
    const isSize = SIZE.test(flag.name + flag.doc + flag.kind);
    const value = flag.name.endsWith("megabytes") ? 2 : 2 ** 21;
    const parsed = parseValue(flag, "2MiB");
    assert.equal("value" in parsed && parsed.value, isSize && value, flag.name);
  }
});

test("a size means the same in a flag, a variable and the configuration file", () => {
  for (const [text, bytes] of Object.entries(SIZES)) {
    const host = {
      env: {},
      readFile: () => `quota-backend-bytes: ${text}`,
      hasMember: () => false,
    };
    for (const outcome of [
      interpret(["--quota-backend-bytes", text], host),
      interpret([], { ...host, env: { ETCD_QUOTA_BACKEND_BYTES: text } }),
      interpret(["--config-file=file"], host),
    ]) {
      assert.equal(outcome.kind === "run" && outcome.config.quotaBackendBytes, bytes, text);
    }
  }
});
