// The preview of `undo --namespace`. `programs/keyspace/namespace` makes the decisions.

import { toByteString } from "../../../base/go/go-text.ts";
import { REGISTRY_PREFIX, registryPrefix } from "../../../programs/keyspace/kubernetes-keys.ts";
import {
  deletedByHand,
  LOOK_BACK_REVISIONS,
  NamespaceError,
} from "../../../programs/keyspace/namespace/deletion.ts";
import { folderRange, ObjectReader } from "../../../programs/keyspace/namespace/objects.ts";
import {
  currentNamespace,
  type NamespaceTarget,
  planNamespaceUndo,
} from "../../../programs/keyspace/namespace/plan.ts";
import type { Verdicts } from "../../../programs/keyspace/namespace/survey.ts";
import { Exit, ToolError } from "../../common/exit.ts";
import type { FlagSpec } from "../../common/flags.ts";
import { ProgressBar } from "../../common/progress.ts";
import { word } from "../explore/scan.ts";
import { ValuePrinter } from "../explore/values.ts";
import type { Invocation } from "../io.ts";
import { isFile } from "../snapshot/flags.ts";
import {
  historySource,
  type Past,
  type Preview,
  type UndoContext,
  type UndoSource,
} from "./source.ts";
import { changeLine, planText } from "./texts.ts";

/** `--namespace`, and the flags that need it. */
export const NAMESPACE_FLAGS: readonly FlagSpec[] = [
  {
    name: "namespace",
    type: "string",
    fallback: "",
    usage: "bring back this deleted Kubernetes namespace",
  },
  {
    name: "registry-prefix",
    type: "string",
    fallback: REGISTRY_PREFIX,
    usage: "with --namespace: the API server's --etcd-prefix",
  },
  {
    name: "show-objects",
    type: "bool",
    fallback: "false",
    usage: "with --namespace: show the YAML of each object",
  },
];

/** A sentence with names from stored objects, as a byte string that is safe on a terminal. */
function printable(text: string): string {
  return toByteString(text.replaceAll(/\p{C}/gu, "?"));
}

async function warnOfDeletedObjects(
  { warn }: UndoContext,
  past: Past,
  { prefix, name }: NamespaceTarget,
): Promise<void> {
  const objects = new ObjectReader(past.scan, prefix);
  const created = (await objects.get(`namespaces/${name}`))?.kv.createRevision ?? 1;
  const first = Math.max(created, past.revision - LOOK_BACK_REVISIONS);
  const deletions = await past.deletions(folderRange(prefix), first);
  for (const { key, before } of deletedByHand(deletions, prefix, name)) {
    if ((await objects.get(key.slice(prefix.length))) !== undefined) continue;
    warn(
      `${word(key, false)} was deleted shortly before the namespace, and does not come back. ` +
        `To include it, add --to-revision ${before}.`,
    );
  }
}

async function openPast(
  context: UndoContext,
  source: UndoSource,
  target: NamespaceTarget,
): Promise<Past> {
  const { flags, io, warn } = context;
  const { prefix, name } = target;
  const { current } = await currentNamespace(target);
  const namespaces = folderRange(`${prefix}namespaces/`);
  if (flags.changed("to-revision") || flags.changed("to-time")) return source.open(namespaces);
  const goal = await source.findDeletion(namespaces.start + name, current?.kv);
  if (goal === null) {
    const finding =
      current === undefined
        ? `${source.name} has no active namespace ${name} below ${prefix}. ` +
          "Check the name and --registry-prefix"
        : `the namespace ${name} exists, and ${source.name} shows no deletion of it. ` +
          "To bring back objects that were deleted inside it, add --to-revision";
    const remedy =
      "If the deletion is compacted, name an older backup or snapshot file with --from";
    throw new NamespaceError(`${finding}. ${remedy}`);
  }
  if (goal.revision !== Infinity) {
    io.out(`The deletion of the namespace ${name} began after revision ${goal.revision}.\n`);
  }
  const past = await source.open(namespaces, goal.revision);
  if (flags.changed("from") && !past.isForeign) {
    const history = historySource(context);
    const newest = await history
      .findDeletion(namespaces.start + name, current?.kv)
      .catch((error: unknown) => {
        // The history of an encrypted namespace offers no better revision.
        if (error instanceof NamespaceError) return null;
        throw error;
      });
    if (newest !== null && newest.revision > past.revision) {
      const finding = `cluster's history has ${name} at the later revision ${newest.revision}`;
      // The name of a file or of one backup asks for that state.
      if (!isFile(flags.text("from")) && !flags.changed("backup")) {
        io.out(`The ${finding}, so the undo uses that instead.\n`);
        return openPast(context, history, target);
      }
      warn(`the ${finding}. To get that state, leave out --from. A second undo updates nothing.`);
    }
  }
  if (goal.revision === Infinity) {
    warn(`${source.name} ends while the namespace is active. Later changes do not come back.`);
  } else await warnOfDeletedObjects(context, past, target);
  for (const revision of goal.earlier) {
    warn(`${name} was also deleted earlier. For its state then, add --to-revision ${revision}.`);
  }
  return past;
}

/** Prints what is not created, and returns the number of objects that cannot come back. */
function printOthers({ flags, io }: Invocation, verdicts: Verdicts): number {
  const values = new ValuePrinter(flags);
  let lost = 0;
  for (const [{ kv }, verdict] of verdicts) {
    if (typeof verdict === "string") continue;
    lost++;
    io.out(`! ${word(kv.key, values.isHex)} cannot come back: ${printable(verdict.lost)}.\n`);
    if (flags.flag("show-objects")) io.out(values.block(kv));
  }
  const headings = { exists: "Already there", madeAgain: "Left to Kubernetes to make again" };
  for (const [verdict, heading] of Object.entries(headings)) {
    const objects = [...verdicts.keys()].filter((object) => verdicts.get(object) === verdict);
    const groups = Map.groupBy(objects, ({ resource }) => word(resource, false));
    const counts = Array.from(groups, ([resource, { length }]) => `${resource} (${length})`);
    if (counts.length > 0) io.out(`${heading}: ${counts.sort().join(", ")}.\n`);
  }
  return lost;
}

/** @throws ToolError for a wrong command line. The preview also throws NamespaceError. */
export function namespacePreview({ args, flags, io }: Invocation): Preview {
  const [name, prefix] = [flags.text("namespace"), registryPrefix(flags.text("registry-prefix"))];
  if (args.length > 0 || flags.flag("prefix") || flags.flag("from-key")) {
    throw new ToolError(Exit.badArgs, "give either --namespace or keys, but not both");
  }
  if (!/^[a-z\d-]+$/.test(name)) {
    throw new ToolError(
      Exit.badArgs,
      "--namespace takes a name of lower-case letters, digits and -",
    );
  }
  return async (context, source) => {
    const { store, signal, warn } = context;
    const { scan, revision } = await openPast(context, source, { store, prefix, name });
    const [progress, values] = [new ProgressBar(io), new ValuePrinter(flags)];
    const showsObjects = flags.flag("show-objects") || flags.flag("show-secrets");
    const undo = { store, prefix, name, past: scan, revision, signal };
    const planning = planNamespaceUndo(undo, (change) => {
      progress.end();
      io.out(changeLine(change, values) + (showsObjects ? values.block(change.past) : ""));
    });
    const { plan, verdicts, cautions } = await progress.during("reading objects", planning);
    const lost = printOthers(context, verdicts);
    io.out(planText(plan));
    for (const text of cautions) warn(printable(text));
    const count = lost === 1 ? "1 object" : `${lost} objects`;
    return {
      plan,
      epilogue: lost === 0 ? "" : `${count} did not come back; see the lines with "!".\n`,
    };
  };
}
