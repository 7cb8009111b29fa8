// What the parts of an undo tell each other.

import type { ByteString, KeyRange, Kv, Scan, Store, Write } from "../remote-store/store.ts";

/**
 * Why an undo is refused or stopped. Nothing was written by the call, and the text has a remedy.
 */
export class UndoError extends Error {
  override readonly name = "UndoError";
}

/** A key whose value or lease differs. With `leaseGone`, the undo leaves the key as it is. */
export interface Change extends Write {
  readonly kind: "create" | "update" | "delete" | "leaseGone";
  readonly past: Kv | undefined;
  readonly current: Kv | undefined;
  /** True if it should be in the same transaction as the change before it. */
  readonly joinsPrevious?: boolean;
  /** True for a created object that Kubernetes deletes if it takes its owners for gone. */
  readonly isDependent?: boolean;
}

/** A key that the undo does not put back. A plain key has no value here. */
export interface LeftOut {
  readonly kv: Kv;
  /** A clause, such as "its volume data was deleted". Sentences with a remedy may follow it. */
  readonly reason: string;
  /** True if `isForced` would not write it either. */
  readonly isFinal?: boolean;
}

/** What the user needs to know about Kubernetes objects, besides the changes. */
export interface UndoNotes {
  readonly leftOut: LeftOut[];
  /** The number of objects that need no write, by resource. */
  readonly existing: Map<ByteString, number>;
  /** The number of objects that their controllers take care of, by resource. */
  readonly managed: Map<ByteString, number>;
  /** Sentences that begin in lower case. */
  readonly cautions: Set<string>;
}

/** Notes without any entry. */
export function newNotes(): UndoNotes {
  return { leftOut: [], existing: new Map(), managed: new Map(), cautions: new Set() };
}

/** Which keys an undo is about, and what it wants them to be. */
export interface Selection {
  /** It contains all selected keys. */
  readonly keys: KeyRange;
  /** The wanted state of the selected keys, in ascending order. Each call must yield the same. */
  readonly past: () => Iterable<Kv> | AsyncIterable<Kv>;
  /** The selected keys of the cluster, in ascending order. The default is all of `keys`. */
  readonly current?: (revision: number) => AsyncIterable<Kv>;
  /**
   * By default, all selected keys become as in `past`. `undelete` brings back only the deleted
   * ones. `takeBack` reverts an earlier undo, so it also deletes objects that have finalizers.
   */
  readonly goal?: "undelete" | "takeBack" | undefined;
  /** In a take-back: what another client has done to a key since the undo; null if nothing. */
  readonly laterWriteOf?: (
    key: ByteString,
    current: Kv | undefined,
  ) => "created" | "changed" | null;
  /** The other keys at the time of `past`, if the source has them. */
  readonly surroundings?: Scan;
  /**
   * True if `past` is from another history, where ids of leases and names of keys prove nothing.
   */
  readonly isForeign?: boolean;
  /** What the search for the keys has found. The plan begins with a copy of it. */
  readonly notes?: UndoNotes;
}

/** A selection, and how to treat it. */
export interface UndoOptions extends Selection {
  readonly store: Store;
  /** Leaves every key that exists as it is. */
  readonly onlyCreates?: boolean;
  /** The API server's --etcd-prefix, with a slash at its end. Objects show other prefixes. */
  readonly registryPrefix?: ByteString | undefined;
  /** Writes the keys and objects that the checks would leave out. */
  readonly isForced?: boolean;
  /** Gives Kubernetes' controllers time to act on the writes. Tests replace it. */
  readonly awaitControllers?: (() => Promise<void>) | undefined;
  /** Stops the work. The caller must abort it in the end, because a plan holds a watch. */
  readonly signal: AbortSignal;
}
