// Where an undo finds the past keys. This file has the cluster's own history.

import { type Client, WatchCompactedError } from "../../../client/index.ts";
import {
  type Deletion,
  type NamespaceGoal,
  namespaceGoal,
  type Version,
} from "../../../programs/keyspace/namespace/deletion.ts";
import type { Scan } from "../../../programs/keyspace/namespace/objects.ts";
import type { Bytes, KeyRange, Store } from "../../../programs/keyspace/store.ts";
import type { UndoPlan } from "../../../programs/keyspace/undo-plan.ts";
import { boundedFlag, rawBytes } from "../command/key-args.ts";
import { type HistoryQuery, readHistory } from "../explore/history.ts";
import type { Invocation } from "../io.ts";
import { kvOf, wireRange } from "./client-store.ts";

/** What all parts of one undo share. */
export interface UndoContext extends Invocation {
  readonly client: Client;
  readonly store: Store;
  /** For each request, in ms. */
  readonly timeoutMs: number;
  /** Aborts at the end of the command, which closes the source. */
  readonly signal: AbortSignal;
  /** Takes what the user must know to decide. It is printed below the preview. */
  readonly warn: (text: string) => void;
}

/** The keys at the revision to go back to. */
export interface Past {
  readonly revision: number;
  readonly scan: Scan;
  /** See `UndoOptions.isForeign`. */
  readonly isForeign: boolean;
  /** The deletions from `first` to `revision`. The next revision must change one of `keys`. */
  deletions(keys: KeyRange, first: number): Promise<Deletion[]>;
}

/** The cluster's history, a backup or a snapshot file. The methods throw ToolError or EtcdError. */
export interface UndoSource {
  /** For messages, such as "the backup". */
  readonly name: string;
  /** Searches the changes of a Namespace object's `key`. See `namespaceGoal`. */
  findDeletion(key: Bytes, current: Version | undefined): Promise<NamespaceGoal | null>;
  /**
   * Opens the revision that `findDeletion` has found, or else the one that the flags name. `keys`
   * are compared with the cluster's, to notice a source of another history.
   */
  open(keys: KeyRange, found?: number): Promise<Past>;
}

/** A plan that the user has seen. `epilogue` is printed after its result. */
export interface Previewed {
  readonly plan: UndoPlan;
  readonly epilogue: string;
}

/** Plans an undo, and prints the plan. */
export type Preview = (context: UndoContext, source: UndoSource) => Promise<Previewed>;

async function watchedDeletions(
  context: UndoContext,
  keys: KeyRange,
  startRevision: number,
  last: number,
): Promise<Deletion[]> {
  const { client, signal } = context;
  const { key, rangeEnd } = wireRange(keys);
  const found: Deletion[] = [];
  if (startRevision > last) return found;
  try {
    const options = { rangeEnd, startRevision, prevKv: true, signal };
    for await (const { events } of client.watch(key, options)) {
      for (const { type, kv, prevKv } of events) {
        if (kv.modRevision > last) return found;
        if (type === "delete" && prevKv) found.push({ kv: kvOf(prevKv), revision: kv.modRevision });
      }
    }
    return found;
  } catch (error) {
    if (!(error instanceof WatchCompactedError)) throw error;
    return watchedDeletions(context, keys, error.compactRevision + 1, last);
  }
}

/** The revisions that the cluster has not compacted yet. */
export function historySource(context: UndoContext): UndoSource {
  const { client, store, flags, io, timeoutMs } = context;
  return {
    name: "the cluster's history",
    async findDeletion(key) {
      const versions: Version[] = [];
      const onChange: HistoryQuery["onChange"] = ({ kv }) => void versions.push(kvOf(kv));
      await readHistory({ client, key: rawBytes(key), fromRevision: 1, timeoutMs, onChange }, io);
      return namespaceGoal(versions, versions.at(-1));
    },
    async open(_keys, revision = boundedFlag(flags, "to-revision", 1)) {
      return {
        revision,
        scan: (keys) => store.scan(keys, revision),
        isForeign: false,
        deletions: (keys, first) => watchedDeletions(context, keys, first, revision),
      };
    },
  };
}
