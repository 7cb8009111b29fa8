import { humanBytes } from "../../../base/units.ts";
import { Exit, ToolError } from "../../common/exit.ts";
import { ProgressBar } from "../../common/progress.ts";
import { toByteString } from "../../../base/go/go-text.ts";
import { boundedFlag, rawBytes } from "../command/key-args.ts";
import { type Session, withErrorTexts, withSession } from "../command/session.ts";
import type { Command, Invocation } from "../io.ts";
import { wantsJson } from "../print/printer.ts";
import { KeyTree, type Totals, type TreeNode, type TreeShape } from "./key-tree.ts";
import { pinKeys, RESPONSE_BYTES_MAX, scan, word } from "./scan.ts";
import { SNAPSHOT_FLAGS } from "../snapshot/flags.ts";

/** Printing is recursive, and a key may consist of a million separators. */
const DEPTH_MAX = 100;
const [BRANCH, LAST_BRANCH, TRUNK] = ["├── ", "└── ", "│   "].map(toByteString);

function row({ keys, bytes }: Totals, path: string): string {
  return `${String(keys).padStart(9)} ${humanBytes(bytes).padStart(8)}  ${path}\n`;
}

function* rowsBelow(node: TreeNode, indent: string, isHex: boolean): Generator<string> {
  const hasOmitted = node.omitted.keys > 0;
  for (const child of node.children) {
    const isLast = child === node.children.at(-1) && !hasOmitted;
    yield row(child, `${indent}${isLast ? LAST_BRANCH : BRANCH}${word(child.name, isHex)}`);
    yield* rowsBelow(child, indent + (isLast ? "    " : TRUNK), isHex);
  }
  if (hasOmitted) yield row(node.omitted, `${indent}${LAST_BRANCH}(other keys)`);
}

function jsonOf({ name, keys, bytes, children, omitted }: TreeNode): object {
  return {
    name: btoa(name),
    keys,
    bytes,
    ...(children.length > 0 ? { children: children.map(jsonOf) } : {}),
    ...(omitted.keys > 0 ? { omitted } : {}),
  };
}

async function printTree(invocation: Invocation, session: Session, shape: TreeShape) {
  const { flags, io } = invocation;
  const isJson = wantsJson(flags);
  const revision = boundedFlag(flags, "rev", 0);
  const { kv } = await session.client();
  const keys = await pinKeys({ kv, prefix: shape.prefix, revision, timeoutMs: session.timeoutMs });
  const tree = new KeyTree(shape);
  const progress = new ProgressBar(io);
  try {
    for await (const { key, value } of scan(keys, flags.flag("keys-only"))) {
      tree.add(key, value.length);
      progress.show("reading keys", tree.root.keys, keys.count);
    }
  } finally {
    progress.end();
  }
  const [{ root }, isHex] = [tree, flags.flag("hex")];
  if (isJson) io.out(`${JSON.stringify({ revision: keys.revision, ...jsonOf(root) })}\n`);
  else {
    io.out("     KEYS     SIZE  PATH\n");
    io.out(row(root, root.name === "" ? "(all keys)" : word(root.name, isHex)));
    for (const line of rowsBelow(root, "", isHex)) io.out(line);
  }
  return Exit.ok;
}

function runTree(invocation: Invocation): Promise<number> {
  const { args, flags } = invocation;
  if (args.length > 1) throw new ToolError(Exit.badArgs, "tree takes at most one prefix");
  if (flags.text("separator") === "") throw new ToolError(Exit.badArgs, "--separator is empty");
  const shape = {
    prefix: rawBytes(args[0] ?? ""),
    separator: rawBytes(flags.text("separator")),
    depth: boundedFlag(flags, "depth", 0, DEPTH_MAX),
    childrenMax: boundedFlag(flags, "limit", 0) || Infinity,
  };
  return withSession(
    invocation,
    (session) => withErrorTexts(() => printTree(invocation, session, shape)),
    { maxReceiveBytes: RESPONSE_BYTES_MAX },
  );
}

/** The command `tree`. */
export const TREE: Command = {
  name: "tree",
  args: "[prefix]",
  summary: "Shows keys as a tree, with counts and sizes",
  group: "Key-value commands",
  flags: [
    { name: "depth", type: "int", fallback: "3", usage: "levels to show" },
    { name: "limit", type: "int", fallback: "25", usage: "children to show per node (0: all)" },
    { name: "separator", type: "string", fallback: "/", usage: "text between the levels of a key" },
    { name: "rev", type: "int64", fallback: "0", usage: "read at this revision" },
    { name: "keys-only", type: "bool", fallback: "false", usage: "do not read or count values" },
    ...SNAPSHOT_FLAGS,
  ],
  run: runTree,
};
