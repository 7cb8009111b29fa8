import { assert } from "../../base/assert.ts";
import type { Backend, BackendReader } from "../backend/backend.ts";
import { readEntry, textOf, writeEntry } from "./entry.ts";
import { SchemaError } from "./error.ts";
import type { Place } from "./error.ts";
import { GoRecord, goText } from "./go-json.ts";
import { parseVersion } from "./version.ts";

const CLUSTER_VERSION: Place = { bucket: "cluster", key: "clusterVersion" };
const DOWNGRADE: Place = { bucket: "cluster", key: "downgrade" };

/** The downgrade in progress, if any. */
export interface DowngradeRecord {
  readonly isEnabled: boolean;
  /** For example `3.6.0`; empty if no downgrade is in progress. */
  readonly targetVersion: string;
}

/**
 * The agreed cluster version, such as `3.7.0`; null if not yet decided. Authoritative from storage
 * version 3.6 on.
 * @throws SchemaError if it is malformed. etcd refuses to start in that case too.
 */
export function readClusterVersion(reader: BackendReader): string | null {
  const value = readEntry(reader, CLUSTER_VERSION);
  if (value === null) return null;
  const text = textOf(CLUSTER_VERSION, value);
  if (parseVersion(text) !== null) return text;
  throw new SchemaError(CLUSTER_VERSION, "the value is not a version");
}

/**
 * Puts the cluster version into the open batch.
 * @throws AssertionError unless it has the form `3.7.0`.
 */
export function writeClusterVersion(backend: Backend, version: string): void {
  assert(parseVersion(version) !== null, "schema: not a cluster version");
  writeEntry(backend, CLUSTER_VERSION, version);
}

/**
 * The downgrade record; null if there has never been a downgrade.
 * @throws SchemaError if it is malformed, or enabled without a target version.
 */
export function readDowngrade(reader: BackendReader): DowngradeRecord | null {
  const value = readEntry(reader, DOWNGRADE);
  if (value === null) return null;
  const record = new GoRecord(DOWNGRADE, value);
  const isEnabled = record.flag("enabled");
  const targetVersion = record.text("target-version");
  if (isEnabled && parseVersion(targetVersion) === null) {
    throw new SchemaError(DOWNGRADE, "enabled, and the target is not a version");
  }
  return { isEnabled, targetVersion };
}

/**
 * Puts the downgrade record into the open batch. A cancelled one has an empty target.
 * @throws AssertionError if it is enabled without a target version.
 */
export function writeDowngrade(backend: Backend, downgrade: DowngradeRecord): void {
  const { isEnabled, targetVersion } = downgrade;
  assert(!isEnabled || parseVersion(targetVersion) !== null, "schema: not a target version");
  const json = `{"target-version":${goText(targetVersion)},"enabled":${isEnabled}}`;
  writeEntry(backend, DOWNGRADE, json);
}
