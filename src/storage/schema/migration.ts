import type { Backend } from "../backend/backend.ts";
import { deleteEntry, writeEntry } from "./entry.ts";
import type { Place } from "./error.ts";
import { STORAGE_VERSION, versionPath } from "./storage-version.ts";
import { compareVersions, OLDEST_VERSION, versionText } from "./version.ts";
import type { Version } from "./version.ts";

/** The first version that stores `storageVersion`. */
const FIRST_WRITTEN: Version = { major: 3, minor: 6 };

/** The inputs of a migration decision. */
export interface MigrationFacts {
  /** The storage version of the database now (`readStorageVersion`). */
  readonly storage: Version | null;
  /** The cluster version; null before the members agreed on one. */
  readonly cluster: Version | null;
  /**
   * The lowest version that can read all entries after the newest `.snap` file; null when every
   * version can.
   */
  readonly logNeeds: Version | null;
}

/** A write of a migration. */
export interface SchemaWrite {
  readonly place: Place;
  /** Null: delete the entry. */
  readonly value: string | null;
}

/** What to do about the storage version now. */
export type MigrationDecision =
  | { readonly kind: "stay"; readonly reason: "undecided" | "unknown" | "equal" }
  /** A migration is due but not possible; `problem` begins as etcd's text does. */
  | { readonly kind: "refused"; readonly problem: string }
  /** Making all `writes`, in this order and in one batch, brings the database to version `to`. */
  | { readonly kind: "migrate"; readonly to: Version; readonly writes: readonly SchemaWrite[] };

/**
 * Decides whether to migrate the storage version to the cluster version. Each member calls this
 * when the cluster version changes, and every few seconds.
 */
export function decideMigration(facts: MigrationFacts): MigrationDecision {
  const { storage, cluster, logNeeds } = facts;
  if (cluster === null || compareVersions(cluster, OLDEST_VERSION) === 0) {
    return { kind: "stay", reason: "undecided" };
  }
  if (storage === null) return { kind: "stay", reason: "unknown" };
  if (compareVersions(storage, cluster) === 0) return { kind: "stay", reason: "equal" };
  const path = versionPath(storage, cluster);
  if ("problem" in path) return { kind: "refused", problem: path.problem };
  const isDown = compareVersions(cluster, storage) < 0;
  if (isDown && logNeeds !== null && compareVersions(logNeeds, cluster) > 0) {
    return { kind: "refused", problem: newerEntries(cluster, logNeeds) };
  }
  return { kind: "migrate", to: cluster, writes: path.steps.map((step) => writeOf(step)) };
}

/** Makes the writes of a migration in the open batch. */
export function applyWrites(backend: Backend, writes: readonly SchemaWrite[]): void {
  for (const { place, value } of writes) {
    if (value === null) deleteEntry(backend, place);
    else writeEntry(backend, place, value);
  }
}

function writeOf(step: Version): SchemaWrite {
  const isWritten = compareVersions(step, FIRST_WRITTEN) >= 0;
  return { place: STORAGE_VERSION, value: isWritten ? versionText(step) : null };
}

function newerEntries(to: Version, logNeeds: Version): string {
  const found = `the log needs ${versionText(logNeeds)}, the target is ${versionText(to)}`;
  return `cannot downgrade storage, WAL contains newer entries: ${found}`;
}
