// Selects the objects of `undo --namespace`, and chooses the source and the revision for them.

import { REGISTRY_PREFIX } from "../../../kubernetes/keys.ts";
import type { NamespaceGoal } from "../../../undo/namespace/deletion.ts";
import {
  namespaceKey,
  namespaceScope,
  namespaceSelection,
  type NamespaceTarget,
  type NamespaceUndo,
  readerAt,
} from "../../../undo/namespace/objects.ts";
import { fieldsOf } from "../../../undo/objects/object.ts";
import { folderRange } from "../../../remote-store/store.ts";
import { takeBack } from "../../../undo/take-back.ts";
import { UndoError } from "../../../undo/undo-types.ts";
import type { FlagSpec } from "../../common/flags.ts";
import { ProgressBar } from "../../../base/terminal/progress.ts";
import type { Invocation } from "../io.ts";
import { isFile } from "../snapshot/flags.ts";
import { currentOf, prefixOf, refuse, type Selector, stateText } from "./selector.ts";
import {
  type FoundDeletion,
  historySource,
  namesRevision,
  searchStartOf,
  type UndoContext,
  type UndoSource,
  warnOfUnseenDeletions,
  withHistory,
} from "./source.ts";

/** The flags for Kubernetes. */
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
    usage: "the Kubernetes API server's --etcd-prefix",
  },
  {
    name: "show-objects",
    type: "bool",
    fallback: "false",
    usage: "show the YAML of each Kubernetes object, also of those that are left out",
  },
];

/** If the default prefix has no cluster and one other has, such as OpenShift's, it is that one. */
async function findPrefix(context: UndoContext): Promise<string> {
  const { store, flags, io } = context;
  const prefix = prefixOf(context);
  if (flags.changed("registry-prefix")) return prefix;
  const now = readerAt({ store, prefix }, await store.revision(prefix));
  if (await now.isCluster(prefix)) return prefix;
  const [found, ...others] = (await now.resources()).clusters;
  if (found === undefined || others.length > 0) return prefix;
  io.out(`Using the prefix ${found}, which has this cluster's namespaces.\n`);
  return found;
}

/** The mark of an encrypted Namespace cannot be seen, so the goal may be in the middle. */
function isGuess({ revision, version }: NamespaceGoal): boolean {
  return revision !== Infinity && fieldsOf(version.value) === null;
}

/** @throws UndoError if `source` does not show when the deletion began. */
async function findGoal(source: UndoSource, target: NamespaceTarget): Promise<FoundDeletion> {
  const { store, prefix, name } = target;
  const current = await currentOf(store, namespaceKey(target));
  const goal = await source.findDeletion(namespaceKey(target), current);
  if (goal === null) {
    const finding =
      current === undefined
        ? `${source.name} has no active namespace ${name} below ${prefix}. ` +
          "Check the name and --registry-prefix"
        : `the namespace ${name} ${stateText(current, prefix)}, ` +
          `and ${source.name} shows no beginning of a deletion. ` +
          "To bring back objects that were deleted inside it, add --to-revision";
    const remedy =
      "If the deletion is compacted, name an older backup or snapshot file with --from";
    throw new UndoError(`${finding}. ${remedy}`);
  }
  if (!isGuess(goal)) return goal;
  throw new UndoError(
    "the Namespace object is encrypted, so the beginning of its deletion cannot be seen. It " +
      `changed at the revisions ${goal.changes.join(", ")}. ` +
      "Add --to-revision with the revision before the first change that belongs to the deletion",
  );
}

async function openPast(
  context: UndoContext,
  source: UndoSource,
  target: NamespaceTarget,
): Promise<Pick<NamespaceUndo, "past" | "searchesFrom">> {
  const { flags, io, warn } = context;
  const { prefix, name } = target;
  const namespaces = folderRange(`${prefix}namespaces/`);
  if (namesRevision(flags)) {
    return { past: withHistory(await source.open(namespaces), source), searchesFrom: null };
  }
  const goal = await findGoal(source, target);
  if (goal.revision !== Infinity) {
    io.out(`The deletion of the namespace ${name} began after revision ${goal.revision}.\n`);
  }
  const past = await source.open(namespaces, goal.revision);
  if (flags.changed("from") && !past.isForeign) {
    const history = historySource(context);
    const newest = await history.findDeletion(namespaceKey(target), undefined);
    if (newest === null && goal.revision !== Infinity) {
      await warnOfUnseenDeletions(context, source, namespaceKey(target), goal);
    }
    if (newest !== null && !isGuess(newest) && newest.revision > past.revision) {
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
  }
  for (const revision of goal.earlier) {
    warn(`${name} was also deleted earlier. For its state then, add --to-revision ${revision}.`);
  }
  return { past: withHistory(past, source), searchesFrom: searchStartOf(past) };
}

/** @throws ToolError for a wrong command line. */
export function namespaceSelector({ args, flags, io }: Invocation): Selector {
  const name = flags.text("namespace");
  if (args.length > 0 || flags.flag("prefix") || flags.flag("from-key")) {
    refuse("give either --namespace or keys, but not both");
  }
  if (!/^[a-z\d-]+$/.test(name))
    refuse("--namespace takes a name of lower-case letters, digits and -");
  const onlyCreates = flags.flag("only-create");
  return {
    prefix: findPrefix,
    async select(context, prefix, source) {
      const { store } = context;
      const { past, searchesFrom } = await openPast(context, source, { store, prefix, name });
      const undo = { store, prefix, name, past, searchesFrom, mayFill: onlyCreates };
      return new ProgressBar(io).during("reading objects", namespaceSelection(undo));
    },
    takeBack: async ({ store }, prefix, spans) =>
      takeBack(store, await namespaceScope({ store, prefix, name }), spans, onlyCreates),
  };
}
