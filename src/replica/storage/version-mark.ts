import type { Logger } from "../../platform/logger.ts";
import { EMULATED_VERSION, UNDECIDED_VERSION } from "../../state/membership/emulated-version.ts";
import type { Membership } from "../../state/membership/membership.ts";
import type { Backend } from "../../storage/backend/backend.ts";
import { applyWrites, decideMigration } from "../../storage/schema/migration.ts";
import { readStorageVersion, UNWRITTEN } from "../../storage/schema/storage-version.ts";
import type { SchemaState } from "../../storage/schema/open-schema.ts";
import { isLowerVersion, parseVersion, versionText } from "../../storage/schema/version.ts";

/** How often the storage version is checked, ms (etcd's). */
const INTERVAL_MS = 4000;

/** Loads the downgrade target at startup, and resumes an unfinished storage migration. */
export function restoreDowngrade(membership: Membership, schema: SchemaState): void {
  if (schema.downgrade?.isEnabled) membership.downgradeTarget = schema.downgrade.targetVersion;
  if (schema.clusterVersion === UNDECIDED_VERSION) return;
  const { version } = schema.storageVersion;
  if (version !== null && isLowerVersion(schema.clusterVersion, versionText(version))) {
    membership.downgradeIndex = schema.consistentIndex;
  }
}

/**
 * Stores the cluster version as the database's storage version. Each member does this locally,
 * outside the Raft log.
 */
export class StorageVersionMark {
  readonly #backend: Backend;
  readonly #membership: Membership;
  readonly #logger: Logger;
  #nextMs = 0;
  /** `text` as of the last check. Unlike `text`, it can be read after the database is closed. */
  lastText: string;

  constructor(backend: Backend, membership: Membership, logger: Logger) {
    this.#logger = logger;
    this.#backend = backend;
    this.#membership = membership;
    this.lastText = this.text;
  }

  /** The storage version of the database; empty when it has none. */
  get text(): string {
    const { version } = readStorageVersion(this.#backend);
    return version === null ? "" : versionText(version);
  }

  /** Call when the cluster version may have changed, so that one commit has both versions. */
  changed(nowMs: number, snapshotIndex: number): void {
    this.#nextMs = 0;
    this.tick(nowMs, snapshotIndex);
  }

  /** Call once per tick. A restart replays the log after `snapshotIndex`. */
  tick(nowMs: number, snapshotIndex: number): void {
    if (nowMs < this.#nextMs) return;
    // The older etcd must not replay the entry that set the higher version.
    if (snapshotIndex < this.#membership.downgradeIndex) return;
    this.#nextMs = nowMs + INTERVAL_MS;
    const { clusterVersion } = this.#membership;
    const cluster = clusterVersion === null ? null : parseVersion(clusterVersion);
    // A new database has no version until it has a term, which the next commit writes.
    const storage = readStorageVersion(this.#backend).version ?? UNWRITTEN;
    const decision = decideMigration({ storage, cluster, logNeeds: null });
    if (decision.kind === "migrate") {
      applyWrites(this.#backend, decision.writes);
      this.#logMigration(versionText(decision.to));
    }
    this.lastText = this.text;
  }

  #logMigration(version: string): void {
    this.#logger.log("info", "updated storage version", { "new-storage-version": version });
    if (version !== this.#membership.downgradeTarget) return;
    this.#logger.log("info", "The server is ready to downgrade", {
      "target-version": version,
      "server-version": EMULATED_VERSION,
    });
  }
}
