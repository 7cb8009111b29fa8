// A member's state machine on a database file, for tools that replay a log without a member.

import { inOneGo } from "../../base/sliced.ts";
import type { Clock } from "../../platform/clock.ts";
import { type BoltBackend, type BoltOptions } from "../../storage/bolt/tree/bolt-backend.ts";
import { openBolt } from "../../storage/bolt/tree/bolt-backend.ts";
import { beginAuthRevision } from "../../storage/schema/auth.ts";
import { readLeases } from "../../storage/schema/leases.ts";
import { readSchema, type SchemaState } from "../../storage/schema/open-schema.ts";
import { readSettings } from "../../storage/schema/settings.ts";
import { AuthStore } from "../auth/auth-store.ts";
import { Authorizer } from "../kv/authorizer.ts";
import { Lessor } from "../lease/lessor.ts";
import { Alarms } from "../membership/alarms.ts";
import { Membership } from "../membership/membership.ts";
import { readCompactionMarks } from "../mvcc/store/compaction.ts";
import { openStore } from "../mvcc/store/kv-store.ts";
import { IndexBuilder, reportLeases } from "../mvcc/store/restore.ts";
import type { KvStore } from "../mvcc/store/store.ts";
import type { LeaseChange } from "../mvcc/types.ts";
import { Applier } from "./applier.ts";
import { Committer } from "./committer.ts";
import { Quota } from "./quota.ts";
import type { ApplyEvents, ApplyHook, ApplyResults } from "./results.ts";
import type { Stores } from "./stores.ts";

/** That of a member with the default election timeout. A member raises it to its own at start. */
export const TTL_MIN_S = 2;
/** A write beyond the quota is applied anyway, and the alarm is an entry of its own. */
const NO_QUOTA = -1;

const ignore = (): void => {};
/** Discards all results. */
export const NO_RESULTS: ApplyResults = {
  wants: () => false,
  put: ignore,
  deleted: ignore,
  txn: ignore,
  compacted: ignore,
  alarms: ignore,
  leaseGranted: ignore,
  leaseRevoked: ignore,
  auth: ignore,
  done: ignore,
  failed: ignore,
};
/** Ignores all events. */
export const NO_EVENTS: ApplyEvents = {
  onCompaction: ignore,
  onOverQuota: ignore,
  onClusterChange: ignore,
  onTermBegun: ignore,
  onLeaseGranted: ignore,
  onLeaseRevoked: ignore,
  storesCheckpoints: () => true,
};

/** The stores of one database. The caller closes `backend`. */
export class OfflineState implements Stores {
  readonly backend: BoltBackend;
  /** As the file had it when it was opened. */
  readonly schema: SchemaState;
  readonly store: KvStore;
  readonly lessor: Lessor;
  readonly authStore: AuthStore;
  readonly authorizer: Authorizer;
  readonly committer: Committer;
  readonly alarms = new Alarms();
  /** It has the cluster's version and features, but no members until the caller restores them. */
  readonly membership = new Membership();

  /** @throws BoltError, SchemaError, DamagedStoreError, DiskError. */
  constructor(file: Pick<BoltOptions, "disk" | "path" | "checksums">, hashSeed: number) {
    const sink = new IndexBuilder(hashSeed);
    const onFailure = (error: Error): never => {
      throw error;
    };
    const backend = openBolt({ ...file, sink, onFailure });
    const schema = readSchema(backend);
    const restored = inOneGo(sink.finish(readCompactionMarks(backend).scheduled));
    beginAuthRevision(backend);
    const lessor = new Lessor({ hashSeed, ttlMinSeconds: TTL_MIN_S, hasCheckpoints: false });
    const onLeaseChange = (change: LeaseChange): void => lessor.leaseChanged(change);
    inOneGo(readLeases(backend, (lease) => lessor.restore(lease)));
    if (lessor.size > 0) inOneGo(reportLeases(backend, restored.index, onLeaseChange));
    this.backend = backend;
    this.schema = schema;
    this.lessor = lessor;
    this.store = openStore({ backend, hashSeed, restored, onLeaseChange });
    this.membership.clusterVersion = schema.clusterVersion;
    this.membership.features = readSettings(backend).features;
    for (const { memberId, type } of schema.alarms) this.alarms.activate(memberId, type);
    this.authStore = new AuthStore(backend);
    this.authorizer = new Authorizer(this.authStore, lessor, this.store);
    this.committer = new Committer(backend, { index: schema.consistentIndex, term: schema.term });
  }

  /** An applier that discards all results. */
  newApplier(clock: Clock, hook: ApplyHook, learnersMax: number): Applier {
    const { store, backend, committer, membership, alarms, lessor, authStore } = this;
    return new Applier({
      hook: () => hook,
      learnersMax,
      clock,
      store,
      backend,
      committer,
      membership,
      alarms,
      lessor,
      authStore,
      memberId: 0n,
      authorizer: this.authorizer,
      results: NO_RESULTS,
      events: NO_EVENTS,
      quota: new Quota(backend, NO_QUOTA, { freeBytes: Infinity, isShort: false }),
      applyConfChange: () => membership.confState(),
    });
  }
}
