// Every command and flag of etcdctl and etcdutl exists in our tools, and is compared with theirs.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type CommandNode, loadAll } from "../../../src/cli/common/command-tree.ts";
import { rootCommand as ctlRoot } from "../../../src/cli/ctl/command/root.ts";
import { rootCommand as utlRoot } from "../../../src/cli/utl/command/root.ts";
import { oraclePath } from "../oracles/oracles.ts";
import { LINES } from "../utl/script.ts";
import { type HelpNode, itemsOf, itemsUsedBy, readHelpTree } from "./help-tree.ts";
import { script } from "./script.ts";
import { securityScript } from "./security-script.ts";

const TOOLS = [
  {
    name: "etcdctl",
    root: ctlRoot(""),
    lines: [...script(1, 0), ...securityScript("")].map(({ args }) => args),
    known: ["--endpoints", "endpoint --cluster", "role grant-permission --from-key"],
  },
  {
    name: "etcdutl",
    root: utlRoot(""),
    lines: LINES.map((line) => line.split(" ")),
    known: ["--timeout", "snapshot restore --wal-dir"],
  },
] as const;

function assertSameShape(
  theirs: HelpNode,
  ours: CommandNode<never> | undefined,
  path: string,
): void {
  assert.ok(ours !== undefined, `${path} is missing`);
  const specs = [...(ours.flags ?? []), ...(ours.sharedFlags ?? [])];
  for (const flag of theirs.flags) {
    const spec = specs.find(({ name }) => name === flag.name);
    const found = spec && { name: spec.name, short: spec.short, takesValue: spec.type !== "bool" };
    assert.deepEqual(found, flag, `${path} --${flag.name}`);
  }
  for (const child of theirs.children) {
    const own = ours.children?.find(({ name }) => name === child.name);
    assertSameShape(child, own, `${path} ${child.name}`);
  }
}

for (const { name, root, lines, known } of TOOLS) {
  const program = oraclePath(name, "3.7");
  const skip = program === undefined && `${name} 3.7 is missing: npm run oracles`;
  test(
    `every command and flag of ${name} exists, and has a line in the comparison`,
    { skip },
    async () => {
      const tree = readHelpTree(program!);
      const items = itemsOf(tree);
      // Guards against a parser that finds nothing.
      for (const item of known) assert.ok(items.includes(item), item);
      assertSameShape(tree, await loadAll<never>(root), name);
      const used = new Set(lines.flatMap((args) => itemsUsedBy(tree, args)));
      assert.deepEqual(
        items.filter((item) => !used.has(item)),
        [],
      );
    },
  );
}
