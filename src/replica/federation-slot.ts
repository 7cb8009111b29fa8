import { BOOTSTRAP_TERM } from "../consensus/group/term-history.ts";
import type { Disk } from "../platform/disk.ts";
import { FEDERATION } from "../proto/features.ts";
import type { FederationHooks } from "../service/federation.ts";
import type { EntryRouter } from "../state/apply/results.ts";
import type { BackendReader } from "../storage/backend/backend.ts";
import { checksumsPathOf } from "../storage/bolt/checksums/load-checksums.ts";
import { readEntry } from "../storage/schema/entry.ts";
import type { Place } from "../storage/schema/error.ts";
import type { MemberConfig } from "./config.ts";
import type { StartState } from "./storage/open-log.ts";

/** Where the database has a federation's state. A restore keeps it, but disables the feature. */
export const FEDERATION_RECORD: Place = { bucket: "cluster", key: "skein/federation/record" };

/**
 * True for data that was restored from a federation, and at the first start of a member whose flags
 * suggest one. Such a member looks for other clusters before it serves, as it may have lost state.
 */
export function mayBeRemembered(
  { federation }: MemberConfig,
  { start, backend }: { readonly start: StartState; readonly backend: BackendReader },
): boolean {
  const { name, advertiseUrls, credentials } = federation;
  const hasFlags = [name, ...advertiseUrls, credentials.user, credentials.certFile].some(Boolean);
  const isFirstStart = start.hardState.term <= BOOTSTRAP_TERM;
  return (hasFlags && isFirstStart) || readEntry(backend, FEDERATION_RECORD) !== null;
}

/** The part of a replica that `federation` implements. */
export interface ReplicaFederation extends FederationHooks {
  readonly router: EntryRouter;
  /** True if another cluster decides about compaction. */
  readonly isStandby: boolean;
  /** Call after an entry may have changed the enabled features. */
  featuresChanged(features: readonly string[]): void;
  /** Call when the first entry of a term is applied. It promotes the lessor when that is safe. */
  termBegun(): void;
  start(): void;
  stop(): void;
}

/** Holds a replica's federation, and loads its code only when the replica needs it. */
export class FederationSlot {
  active: ReplicaFederation | null = null;
  /** True while the replica is built, and so has applied no entry. */
  isOpening = true;
  readonly #load: () => ReplicaFederation;
  #isRunning = false;

  constructor(load: () => ReplicaFederation) {
    this.#load = load;
  }

  /** Call once the replica is built, and whenever its features may have changed. */
  update(features: readonly string[], isWanted = false): void {
    if (this.active !== null) return this.active.featuresChanged(features);
    if (isWanted || features.includes(FEDERATION)) this.activate();
    this.isOpening = false;
  }

  /** Loads the federation's code, unless it is loaded. */
  activate(): void {
    this.active ??= this.#load();
    if (this.#isRunning) this.active.start();
  }

  start(): void {
    this.#isRunning = true;
    this.active?.start();
  }

  stop(): void {
    this.#isRunning = false;
    this.active?.stop();
  }
}

/** Where a standby puts a finished copy of the primary's database. */
export function seedPathOf(dataDir: string): string {
  return `${dataDir}/member/snap/seed`;
}

/**
 * Renames such a copy over the database. It runs whenever storage is opened, so it also completes
 * an install after a crash. Does nothing if another process holds the lock.
 * @throws DiskError.
 */
export function adoptSeed(disk: Disk, dataDir: string): void {
  const seed = seedPathOf(dataDir);
  if (!disk.existsSync(seed)) return;
  const own = `${dataDir}/member/snap/db`;
  const lock = disk.existsSync(own) ? disk.openSync(own, { write: true }) : null;
  try {
    if (lock !== null && !disk.tryLockSync(lock, "flock")) return;
    if (disk.existsSync(checksumsPathOf(own))) disk.unlinkSync(checksumsPathOf(own));
    disk.renameSync(seed, own);
    disk.syncDirSync(`${dataDir}/member/snap`);
  } finally {
    if (lock !== null) disk.closeSync(lock);
  }
}
