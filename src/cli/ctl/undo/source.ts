// Where an undo finds the past keys. This file has the cluster's own history.

import type { Client } from "../../../client/index.ts";
import {
  type NamespaceGoal,
  namespaceGoal,
  type Version,
} from "../../../undo/namespace/deletion.ts";
import { clusterHistory, type History, type Past } from "../../../undo/past.ts";
import type { ByteString, KeyRange, Store } from "../../../remote-store/store.ts";
import type { FlagSet } from "../../common/flags.ts";
import { boundedFlag } from "../command/key-args.ts";
import { rawBytes } from "../../../base/text.ts";
import { type HistoryQuery, readHistory } from "../explore/history.ts";
import type { Invocation } from "../io.ts";
import { kvOf } from "./client-store.ts";

export type { Past };

/** Each search reads all changes of a file or a backup. Other terminating objects are named. */
const STORED_SEARCHES_MAX = 20;
/** A file or a backup holds all deletions of these revisions in memory, with their values. */
const STORED_LOOK_BACK_REVISIONS = 100_000;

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

/** The newest deletion that a source has. */
export interface FoundDeletion extends NamespaceGoal {
  /** The revision up to which a file or a backup has all later changes. */
  readonly searchEnd?: number;
}

/** The cluster's history, a backup or a snapshot file. The methods throw ToolError or EtcdError. */
export interface UndoSource {
  /** For messages, such as "the backup". */
  readonly name: string;
  /** Searches the changes of `key`. See `namespaceGoal`. */
  findDeletion(key: ByteString, current: Version | undefined): Promise<FoundDeletion | null>;
  /**
   * Opens the revision that `findDeletion` has found, or else the one that the flags name. `keys`
   * are compared with the cluster's, to notice a source of another history.
   */
  open(keys: KeyRange, found?: number): Promise<Past>;
}

/** True if the user has said which moment to go back to. */
export function namesRevision(flags: FlagSet): boolean {
  return flags.changed("to-revision") || flags.changed("to-time");
}

/** Warns if the cluster has revisions that the search for the deletion of `key` has not seen. */
export async function warnOfUnseenDeletions(
  { store, warn }: UndoContext,
  source: UndoSource,
  key: ByteString,
  { searchEnd = Infinity }: FoundDeletion,
): Promise<void> {
  const newest = await store.revision(key);
  if (searchEnd >= newest) return;
  warn(
    `${source.name} lacks changes after revision ${searchEnd}, and the cluster is at ${newest}. ` +
      "If there was another deletion in between, this undo brings back an older state.",
  );
}

/** Adds the search for earlier versions to a past that `source` has opened. */
export function withHistory(past: Past | History, source: UndoSource): History {
  if ("beforeMark" in past) return past;
  let searches = 0;
  return {
    ...past,
    async beforeMark(terminating) {
      if (++searches > STORED_SEARCHES_MAX) return null;
      const goal = await source.findDeletion(terminating.key, terminating);
      if (goal?.version.createRevision !== terminating.createRevision) return null;
      return { kv: { ...terminating, ...goal.version }, revision: goal.revision };
    },
  };
}

/** The oldest revision in which to search for the deletions before `past`. */
export function searchStartOf(past: Past | History): number {
  return "beforeMark" in past ? 1 : Math.max(1, past.revision - STORED_LOOK_BACK_REVISIONS);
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
      return clusterHistory(store, revision);
    },
  };
}
