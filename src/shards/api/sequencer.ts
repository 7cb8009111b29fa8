// Connects the ledger to the member's replica of the control group.

import { inOneGo } from "../../base/sliced.ts";
import { encodeShardEntryToBytes, type ShardEntry } from "../../proto/gen/etcdserverpb.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import { RequestField } from "../../proto/log-request.ts";
import type { Entry } from "../../raft/types.ts";
import type { KeySpaceHost } from "../../replica/key-space/host.ts";
import type { LeaseEntries } from "../../state/apply/lease-entries.ts";
import type { Quota } from "../../state/apply/quota.ts";
import type { Stores } from "../../state/apply/stores.ts";
import { AlarmType } from "../../state/membership/alarms.ts";
import type { Backend } from "../../storage/backend/backend.ts";
import { Journal } from "../changes/journal.ts";
import type { Control } from "../node/control.ts";
import type { Layout } from "../protocol/layout.ts";
import { Ledger } from "../protocol/ledger.ts";
import { Placement } from "../protocol/placement.ts";
import { Failure, type Flow, type Flows } from "./flows.ts";

export interface SequencerOptions {
  readonly host: KeySpaceHost;
  /** The control group's database. */
  readonly backend: Backend;
  readonly layout: Layout;
  /** The quota of this member's groups. */
  readonly quota: Quota;
  readonly flows: Flows;
  /** A record has ended a lease, and the key space is at `revision` after that. */
  readonly onRevoked: (revocation: pb.Revocation, revision: number) => void;
}

/**
 * Applies the control group's records. Its store holds no keys, but has the revision and the
 * compaction point of the whole key space. So headers, Compact and auto-compaction work as in an
 * unsharded cluster.
 */
export class RecordApplier {
  readonly ledger: Ledger;
  readonly placement: Placement;
  readonly #stores: Stores;

  constructor(stores: Stores, backend: Backend, layout: Layout) {
    this.#stores = stores;
    this.ledger = new Ledger(backend, layout.routing);
    this.placement = new Placement(backend, layout);
    stores.store.advanceTo(this.ledger.revision);
  }

  get compactRevision(): number {
    return this.#stores.store.compactRevision;
  }

  /**
   * Stands for everything that a coordinator checks before a write: users, roles, whether they
   * apply, the alarms and the routing. Two states with the same number give the same verdicts.
   */
  get policy(): number {
    const { authStore, alarms } = this.#stores;
    const flags =
      (authStore.isEnabled ? 4 : 0) +
      (alarms.active(AlarmType.noSpace) ? 2 : 0) +
      (alarms.active(AlarmType.corrupt) ? 1 : 0);
    return 8 * (authStore.revision + this.ledger.routing.table.changes) + flags;
  }

  /** Returns the revocations that have taken effect, each with the revision after it. */
  applyRecord(
    { index, term }: Entry,
    decoded: pb.Record,
    leases: LeaseEntries,
  ): Map<pb.Revocation, number> {
    const { store, lessor, membership } = this.#stores;
    const revoked = new Map<pb.Revocation, number>();
    if (decoded.record?.case === "placement") {
      const members = membership.list().map(({ id }) => id);
      const change = decoded.record.value;
      // The commit of a split may have overtaken the removal of its new groups.
      const removals = change.removals.filter((group) => !this.ledger.routing.all.includes(group));
      for (const group of removals) this.ledger.remove(group);
      this.placement.apply({ ...change, removals }, members);
    }
    this.ledger.apply(decoded, {
      index,
      term,
      compactRevision: store.compactRevision,
      policy: this.policy,
      hasLease: (id) => lessor.has(id),
      hasGroup: (group) => this.placement.creationOf(group) !== undefined,
      revoke: (revocation) => {
        inOneGo(leases.revokeInSteps(revocation.lease));
        revoked.set(revocation, this.ledger.revision);
      },
    });
    store.advanceTo(this.ledger.revision);
    return revoked;
  }
}

/** The ledger of a running member: it also proposes records, and waits for them. */
export class Sequencer extends RecordApplier implements Control {
  readonly journal: Journal;
  readonly #options: SequencerOptions;
  readonly #waiting = new Set<() => void>();

  constructor(options: SequencerOptions) {
    super(options.host, options.backend, options.layout);
    this.journal = new Journal(options.backend);
    this.#options = options;
  }

  get leader(): bigint {
    return this.#options.host.group.leader;
  }

  get isDiskShort(): boolean {
    return this.#options.quota.disk.isShort;
  }

  apply(entry: Entry, { record }: ShardEntry, leases: LeaseEntries): void {
    const before = this.ledger.revision;
    const revoked = this.applyRecord(entry, pb.decodeRecord(record, 0, record.length), leases);
    const taken = this.ledger.revision - before;
    if (taken > 0 || revoked.size > 0) {
      const ended = Array.from(revoked, ([{ lease }, revision]) => ({ lease, revision }));
      this.journal.add({ index: entry.index, revision: before + taken, taken, ended });
    }
    for (const [revocation, revision] of revoked) this.#options.onRevoked(revocation, revision);
    for (const check of this.#waiting) check();
  }

  propose(record: pb.RecordRecord, done: () => void = () => {}): void {
    const entry = encodeShardEntryToBytes({ record: pb.encodeRecordToBytes({ record }) });
    const { proposer } = this.#options.host.service;
    if (proposer.proposeUrgent(RequestField.shardEntry, entry, done) !== null) done();
  }

  /** Proposes a record, and waits until it was applied here, refused or given up. */
  *record(record: pb.RecordRecord, untilMs: number): Flow<void> {
    yield* this.#options.flows.wait(untilMs, (done) => this.propose(record, () => done(null)));
  }

  checkQuota(): void {
    if (!this.#options.quota.hasCapacity(1)) this.#options.host.service.noSpace.raise();
  }

  /** Waits until the ledger has everything that was acknowledged or read before now. */
  *catchUp(untilMs: number): Flow<void> {
    const { host, flows } = this.#options;
    if (host.service.clusterConsensus.readNow()) return;
    const isCurrent = yield* flows.wait<true>(untilMs, (done) => {
      host.service.clusterReads.add(
        () => done(true),
        () => done(null),
      );
    });
    if (isCurrent === null) throw new Failure("timeout");
  }

  /** Waits until the local ledger satisfies `holds`. */
  *until(untilMs: number, holds: () => boolean): Flow<void> {
    if (holds()) return;
    let check = (): void => {};
    const isReached = yield* this.#options.flows.wait<true>(untilMs, (done) => {
      check = () => {
        if (holds()) done(true);
      };
      this.#waiting.add(check);
    });
    this.#waiting.delete(check);
    if (isReached === null) throw new Failure("timeout");
  }
}
