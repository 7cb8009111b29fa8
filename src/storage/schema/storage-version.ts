import { byteText } from "../../base/text.ts";
import type { BackendReader } from "../backend/backend.ts";
import { readConsistentIndex } from "./consistent-index.ts";
import { readEntry } from "./entry.ts";
import type { Place } from "./error.ts";
import { compareVersions, OWN_VERSION, parseVersion, versionText } from "./version.ts";
import type { Version } from "./version.ts";

/** Where the version is stored, from 3.6 on. */
export const STORAGE_VERSION = { bucket: "meta", key: "storageVersion" } as const satisfies Place;

/** The first version that stores a `term`, and the last that does not store its own number. */
export const UNWRITTEN: Version = { major: 3, minor: 5 };
/** Versions that can be reached from the minor version below them; later ones are not known yet. */
const STEPS: readonly Version[] = [
  { major: 3, minor: 6 },
  { major: 3, minor: 7 },
];

/** The version whose formats the database follows. */
export interface StorageVersion {
  /** Null when it is unknown, as before the first term is stored. */
  readonly version: Version | null;
  /** True if the version is stored, false if it was inferred from other entries. */
  readonly isWritten: boolean;
}

/** The versions to migrate through, excluding the current one, or why migration is impossible. */
export type VersionPath =
  | { readonly steps: readonly Version[] }
  /** etcd's text. */
  | { readonly problem: string };

/**
 * Reads `storageVersion` from `meta`. If it is missing or malformed, a stored term implies 3.5;
 * otherwise the version is unknown. Use `storageVersionProblem` to validate the result.
 * @throws SchemaError if the consistent index or term is corrupt.
 */
export function readStorageVersion(reader: BackendReader): StorageVersion {
  const value = readEntry(reader, STORAGE_VERSION);
  // Latin-1 decoding cannot fail, and `parseVersion` rejects anything but ASCII.
  const version = value === null ? null : parseVersion(byteText(value));
  if (version !== null) return { version, isWritten: true };
  const { term } = readConsistentIndex(reader);
  return { version: term > 0 ? UNWRITTEN : null, isWritten: false };
}

/**
 * Returns etcd's error text if this version cannot be migrated to ours. Returns null for 3.5, 3.6
 * and 3.7, and for an unknown version, which etcd only warns about.
 */
export function storageVersionProblem(version: Version | null): string | null {
  if (version === null) return null;
  const path = versionPath(version, OWN_VERSION);
  return "problem" in path ? path.problem : null;
}

/**
 * The migration steps between two storage versions, one minor version at a time. For an unsupported
 * step, the problem names its higher version in either direction.
 */
export function versionPath(from: Version, to: Version): VersionPath {
  if (from.major !== to.major) {
    return { problem: "changing major storage version is not supported" };
  }
  const steps: Version[] = [];
  for (let at = from; compareVersions(at, to) !== 0; steps.push(at)) {
    const isUp = compareVersions(at, to) < 0;
    const above = isUp ? { major: at.major, minor: at.minor + 1 } : at;
    if (!STEPS.some((step) => compareVersions(step, above) === 0)) {
      return { problem: `version "${versionText(above)}" is not supported` };
    }
    at = isUp ? above : { major: at.major, minor: at.minor - 1 };
  }
  return { steps };
}
