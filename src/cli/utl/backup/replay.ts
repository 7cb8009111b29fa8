import { inOneGo } from "../../../base/sliced.ts";
import type { Entry } from "../../../raft/types.ts";
import { ReplayRouter } from "../../../scale/federation/replay.ts";
import { Applier } from "../../../state/apply/applier.ts";
import { Committer, MAINTAIN_BYTES } from "../../../state/apply/committer.ts";
import { Quota } from "../../../state/apply/quota.ts";
import type { ApplyEvents, ApplyResults } from "../../../state/apply/results.ts";
import { AuthStore } from "../../../state/auth/auth-store.ts";
import { Authorizer } from "../../../state/kv/authorizer.ts";
import { Lessor } from "../../../state/lease/lessor.ts";
import { Alarms } from "../../../state/membership/alarms.ts";
import { Membership } from "../../../state/membership/membership.ts";
import { readCompactionMarks } from "../../../state/mvcc/store/compaction.ts";
import { openStore } from "../../../state/mvcc/store/kv-store.ts";
import { IndexBuilder, reportLeases } from "../../../state/mvcc/store/restore.ts";
import type { KvStore } from "../../../state/mvcc/store/store.ts";
import type { LeaseChange } from "../../../state/mvcc/types.ts";
import { type BoltBackend, openBolt } from "../../../storage/bolt/tree/bolt-backend.ts";
import { BlockingDisk } from "../../../storage/restore/blocking-disk.ts";
import { beginAuthRevision } from "../../../storage/schema/auth.ts";
import { readLeases } from "../../../storage/schema/leases.ts";
import { readSchema } from "../../../storage/schema/open-schema.ts";
import { readSettings } from "../../../storage/schema/settings.ts";
import { BackupError } from "../../../tools/backup/target.ts";
import type { World } from "../world.ts";

/** Stored changes that one step of a compaction or hash handles. */
const STEP_CHANGES = 10_000;
/** That of a member with the default election timeout. A member raises it to its own at start. */
const TTL_MIN_S = 2;
/** A write beyond the quota is applied anyway, and the alarm is an entry of its own. */
const NO_QUOTA = -1;
/** raftpb.EntryType of a request. */
const NORMAL = 0;

const ignore = (): void => {};
const NO_RESULTS: ApplyResults = {
  wants: () => false,
  ...{ put: ignore, deleted: ignore, txn: ignore, compacted: ignore, alarms: ignore },
  ...{ leaseGranted: ignore, leaseRevoked: ignore, auth: ignore, done: ignore },
  ...{ failed: ignore, overQuota: ignore },
};
const NO_EVENTS: ApplyEvents = {
  ...{ onCompaction: ignore, onOverQuota: ignore, onClusterChange: ignore, onTermBegun: ignore },
  ...{ onLeaseGranted: ignore, onLeaseRevoked: ignore, storesCheckpoints: () => true },
};

/**
 * Applies log entries to a database file, with the state machine of a member. It ignores the
 * membership, which a restore replaces. All methods may throw DiskError.
 */
export class Replay implements Disposable {
  readonly store: KvStore;
  readonly #world: World;
  readonly #disk: BlockingDisk;
  readonly #backend: BoltBackend;
  readonly #committer: Committer;
  readonly #applier: Applier;
  readonly #router: ReplayRouter;

  /** Stops at `lastRevision`. @throws BoltError, SchemaError, DamagedStoreError. */
  constructor(world: World, path: string, lastRevision = Infinity) {
    const { hashSeed, clock } = world;
    this.#world = world;
    this.#disk = new BlockingDisk(world.disk);
    const sink = new IndexBuilder(hashSeed);
    const onFailure = (error: Error): never => {
      throw error;
    };
    const backend = openBolt({ disk: this.#disk, path, sink, onFailure });
    this.#backend = backend;
    const schema = readSchema(backend);
    const restored = inOneGo(sink.finish(readCompactionMarks(backend).scheduled));
    beginAuthRevision(backend);
    const lessor = new Lessor({ hashSeed, ttlMinSeconds: TTL_MIN_S, hasCheckpoints: false });
    const onLeaseChange = (change: LeaseChange): void => lessor.leaseChanged(change);
    inOneGo(readLeases(backend, (lease) => lessor.restore(lease)));
    if (lessor.size > 0) inOneGo(reportLeases(backend, restored.index, onLeaseChange));
    const store = openStore({ backend, hashSeed, restored, onLeaseChange });
    const [membership, alarms] = [new Membership(), new Alarms()];
    membership.clusterVersion = schema.clusterVersion;
    membership.features = readSettings(backend).features;
    for (const { memberId, type } of schema.alarms) alarms.activate(memberId, type);
    const authStore = new AuthStore(backend);
    const committer = new Committer(backend, { index: schema.consistentIndex, term: schema.term });
    this.store = store;
    this.#committer = committer;
    this.#router = new ReplayRouter(
      { store, lessor, authStore, membership },
      backend,
      lastRevision,
    );
    this.#applier = new Applier({
      ...{ clock, store, backend, committer, membership, alarms, lessor, authStore },
      memberId: 0n,
      federation: { active: { router: this.#router } },
      authorizer: new Authorizer(authStore, lessor, store),
      results: NO_RESULTS,
      events: NO_EVENTS,
      quota: new Quota(backend, NO_QUOTA, { freeBytes: Infinity, isShort: false }),
      learnersMax: 0,
      applyConfChange: () => membership.confState(),
    });
  }

  /** Applies the next entry of the log. */
  apply(entry: Omit<Entry, "type"> & { readonly type: number }): void {
    if (entry.type !== NORMAL) return;
    while (this.#applier.apply([entry as Entry], 0) === 0);
    this.#disk.settle();
    if (!this.#router.wasSeeded) return;
    throw new BackupError(
      `this standby was seeded again after revision ${this.store.currentRevision}; ` +
        "restore up to that revision, or from a later backup",
    );
  }

  /** Does what a member does in the background, which keeps the file and the memory small. */
  maintain(): void {
    const { store } = this;
    while (store.finishedCompactRevision !== store.compactRevision) {
      const state = store.compactStep(STEP_CHANGES);
      this.commit();
      if (state === "idle") break;
    }
    while (this.#committer.maintain() || store.maintain(MAINTAIN_BYTES));
  }

  /** HashKV at a revision that the store has. */
  hash(revision: number): number {
    const { clock } = this.#world;
    const job = this.store.newHash(revision, clock.monotonicMs());
    while (!job.step(STEP_CHANGES, clock.monotonicMs()));
    return job.hash;
  }

  /** Writes the applied entries to the file. */
  commit(): void {
    this.#committer.commit();
    this.#disk.settle();
  }

  [Symbol.dispose](): void {
    if (this.#backend.isIdle) this.#backend.close();
  }
}
