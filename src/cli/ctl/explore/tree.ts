import { humanBytes } from "../../../base/units.ts";
import { clientSource } from "../../../doctor/node/client-source.ts";
import { endOfPrefix } from "../../../doctor/space/source.ts";
import { surveyKeys } from "../../../doctor/space/survey.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import { ProgressBar } from "../../../base/terminal/progress.ts";
import { rawBytes, toByteString } from "../../../base/text.ts";
import { boundedFlag } from "../command/key-args.ts";
import { type Session, withErrorTexts, withSession } from "../command/session.ts";
import type { Command, Invocation } from "../io.ts";
import { wantsJson } from "../print/printer.ts";
import { KeyTree, type Totals, type TreeNode, type TreeShape } from "./key-tree.ts";
import { pinKeys, RESPONSE_BYTES_MAX, scan, word } from "./scan.ts";
import { SNAPSHOT_FLAGS } from "../snapshot/flags.ts";

/** Printing is recursive, and a key may consist of a million separators. */
const DEPTH_MAX = 100;
const [BRANCH, LAST_BRANCH, TRUNK] = ["├── ", "└── ", "│   "].map(toByteString);

/** The revision of the keys. `history` is absent if the history was not measured. */
interface Reading {
  readonly revision: number;
  readonly history?: "exact" | "estimated";
}

function row({ keys, bytes, historyBytes }: Totals, path: string, { history }: Reading): string {
  const figures = [String(keys), humanBytes(bytes), ...(history ? [humanBytes(historyBytes)] : [])];
  return `${figures.map((figure) => figure.padStart(9)).join("")}  ${path}\n`;
}

function hasOmitted({ omitted }: TreeNode): boolean {
  return omitted.keys > 0 || omitted.historyBytes > 0;
}

function* rowsBelow(node: TreeNode, indent: string, isHex: boolean): Generator<[Totals, string]> {
  for (const child of node.children) {
    const isLast = child === node.children.at(-1) && !hasOmitted(node);
    yield [child, `${indent}${isLast ? LAST_BRANCH : BRANCH}${word(child.name, isHex)}`];
    yield* rowsBelow(child, indent + (isLast ? "    " : TRUNK), isHex);
  }
  if (hasOmitted(node)) yield [node.omitted, `${indent}${LAST_BRANCH}(other keys)`];
}

function jsonOf(node: TreeNode, reading: Reading): object {
  const figures = ({ keys, bytes, historyBytes }: Totals): object =>
    reading.history ? { keys, bytes, historyBytes } : { keys, bytes };
  const children = node.children.map((child) => jsonOf(child, reading));
  return {
    name: btoa(node.name),
    ...figures(node),
    ...(children.length > 0 ? { children } : {}),
    ...(hasOmitted(node) ? { omitted: figures(node.omitted) } : {}),
  };
}

/** Only the present keys with their values have a history to show. */
async function readKeys(
  { args, flags }: Invocation,
  session: Session,
  tree: KeyTree,
  onProgress: (done: number, total: number) => void,
): Promise<Reading> {
  const prefix = args[0] ?? "";
  const revision = boundedFlag(flags, "rev", 0);
  const client = await session.client();
  const { timeoutMs } = session;
  if (revision > 0 || flags.flag("keys-only")) {
    const keys = await pinKeys({ kv: client.kv, prefix: rawBytes(prefix), revision, timeoutMs });
    let done = 0;
    for await (const { key, value } of scan(keys, flags.flag("keys-only"))) {
      tree.add(key, { keys: 1, bytes: key.length + value.length, historyBytes: 0 });
      onProgress(++done, keys.count);
    }
    return { revision: keys.revision };
  }
  const inUseBytes = await client.maintenance.status({ timeoutMs }).then(
    ({ dbSizeInUse }) => dbSizeInUse,
    () => Infinity,
  );
  const { coverage } = await surveyKeys(
    clientSource(client, { timeoutMs, serializable: false }),
    {
      ranges: [{ start: prefix, end: endOfPrefix(prefix) }],
      inUseBytes,
      isPinned: true,
      onProgress,
    },
    (key, { keys, liveBytes: bytes, historyBytes }) =>
      tree.add(rawBytes(key), { keys, bytes, historyBytes }),
  );
  return { revision: coverage.revision, history: coverage.isExact ? "exact" : "estimated" };
}

async function printTree(invocation: Invocation, session: Session, shape: TreeShape) {
  const { flags, io } = invocation;
  const isJson = wantsJson(flags);
  const tree = new KeyTree(shape);
  const progress = new ProgressBar(io);
  const reading = await readKeys(invocation, session, tree, (done, total) =>
    progress.show("reading keys", done, total),
  ).finally(() => progress.end());
  const root = tree.finish();
  const isHex = flags.flag("hex");
  if (isJson) io.out(`${JSON.stringify({ ...reading, ...jsonOf(root, reading) })}\n`);
  else {
    io.out(`     KEYS     SIZE${reading.history ? "  HISTORY" : ""}  PATH\n`);
    io.out(row(root, root.name === "" ? "(all keys)" : word(root.name, isHex), reading));
    for (const [totals, path] of rowsBelow(root, "", isHex)) io.out(row(totals, path, reading));
    if (reading.history === "estimated") io.out("The history is estimated from samples.\n");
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
  summary: "Shows keys as a tree, with counts, sizes and history, largest first",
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
