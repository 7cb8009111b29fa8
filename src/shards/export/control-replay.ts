// Brings a copy of a member's control database to the end of its log.

import type { Clock } from "../../platform/clock.ts";
import type { InternalRaftRequest } from "../../proto/gen/etcdserverpb.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import type { Entry } from "../../raft/types.ts";
import type { Applier } from "../../state/apply/applier.ts";
import type { LeaseEntries } from "../../state/apply/lease-entries.ts";
import { OfflineState } from "../../state/apply/offline-state.ts";
import { type ApplyHook, NO_HOOK } from "../../state/apply/results.ts";
import { readKnownChange } from "../../state/apply/settings-entries.ts";
import { checksumsPathOf } from "../../storage/member-dirs.ts";
import type { BlockingDisk } from "../../storage/restore/blocking-disk.ts";
import { RecordApplier } from "../api/sequencer.ts";
import { LEARNERS_MAX } from "../node/directory.ts";
import type { StoppedMember } from "./stopped-member.ts";

type Request = NonNullable<InternalRaftRequest["request"]>;

/** The requests that give rights, besides the end of a delete denial. */
const GRANTS: ReadonlySet<Request["case"]> = new Set([
  "authUserAdd",
  "authUserGrantRole",
  "authRoleGrantPermission",
  "authDisable",
]);

/** The other requests that change who may do what. */
const OTHER_AUTH_CHANGES: ReadonlySet<Request["case"]> = new Set([
  "authEnable",
  "authUserChangePassword",
  "authUserDelete",
  "authUserRevokeRole",
  "authRoleDelete",
  "authRoleRevokePermission",
]);

/** What replays need of their process. */
export interface Machine {
  readonly disk: BlockingDisk;
  readonly clock: Clock;
  readonly hashSeed: number;
}

/** A ledger at one moment. The records have the groups that then had shards. */
export interface LedgerView {
  readonly revision: number;
  readonly counts: Readonly<Record<number, Readonly<pb.GroupCount>>>;
  readonly resolutions: Readonly<Record<number, readonly pb.Resolution[]>>;
}

/**
 * The control group's state machine for an export. Unlike a member's, its ledger keeps the
 * resolutions that the groups have already applied.
 */
export class ControlReplay implements Disposable {
  readonly state: OfflineState;
  readonly records: RecordApplier;
  /** How many requests `applyTail` has left out. */
  skippedGrants = 0;
  /** How many other changes of users and roles it has applied. */
  uncommittedAuthChanges = 0;
  readonly #disk: BlockingDisk;
  readonly #applier: Applier;
  /** By group: what `GroupCount.logged` would be. */
  readonly #logged = new Map<number, number>();
  #isInTail = false;
  #hasLedgerEnded = false;

  constructor({ disk, clock, hashSeed }: Machine, member: StoppedMember) {
    const path = member.copyControl();
    const checksums = { path: checksumsPathOf(path), tuning: { partPages: Infinity } };
    const state = new OfflineState({ disk, path, checksums }, hashSeed);
    state.membership.restore(state.schema);
    this.state = state;
    this.records = new RecordApplier(state, state.backend, member.layout);
    this.#disk = disk;
    const hook: ApplyHook = { ...NO_HOOK, applyRequest: this.#applyRequest };
    this.#applier = state.newApplier(clock, hook, LEARNERS_MAX);
  }

  /** Applies committed entries, and returns the ledger after them. */
  apply(entries: readonly Entry[]): LedgerView {
    for (const entry of entries) {
      while (this.#applier.apply([entry], 0) === 0);
      this.#disk.settle();
    }
    // This writes the consistent index and its term, from which etcd tells the version.
    this.state.committer.commit();
    this.#disk.settle();
    const { ledger } = this.records;
    const byGroup = <T>(valueOf: (group: number) => T): Record<number, T> =>
      Object.fromEntries(ledger.routing.all.map((group) => [group, valueOf(group)]));
    return {
      revision: ledger.revision,
      counts: byGroup((group) => ({ ...ledger.count(group), logged: this.#loggedOf(group) })),
      resolutions: byGroup((group) => [...ledger.unlogged(group)]),
    };
  }

  /**
   * Applies entries that may not be committed. Rights are taken away, but none are given. The
   * ledger ends at the first grant or split, because later records were decided under another
   * policy.
   */
  applyTail(entries: readonly Entry[]): LedgerView {
    this.#isInTail = true;
    return this.apply(entries);
  }

  [Symbol.dispose](): void {
    if (this.state.backend.isIdle) this.state.backend.close();
  }

  #loggedOf(group: number): number {
    return this.#logged.get(group) ?? this.records.ledger.count(group).logged;
  }

  readonly #applyRequest = (entry: Entry, _id: number, request: Request, leases: LeaseEntries) => {
    // The groups' commit revokes a registered lease.
    if (request.case === "leaseRevoke") {
      return this.records.ledger.leaseGroups(request.value.id) !== null;
    }
    if (request.case !== "shardEntry") {
      if (!this.#isInTail) return false;
      if (OTHER_AUTH_CHANGES.has(request.case)) this.uncommittedAuthChanges += 1;
      if (!isGrant(request)) return false;
      this.skippedGrants += 1;
      return true;
    }
    const decoded = pb.decodeRecord(request.value.record, 0, request.value.record.length);
    const isSplit = decoded.record?.case === "commit" && decoded.record.value.successors.length > 0;
    this.#hasLedgerEnded ||= this.skippedGrants > 0 || (this.#isInTail && isSplit);
    if (this.#hasLedgerEnded) return true;
    for (const report of decoded.record?.case === "cut" ? decoded.record.value.reports : []) {
      this.#logged.set(report.group, Math.max(this.#loggedOf(report.group), report.logged));
      report.logged = 0;
    }
    this.records.applyRecord(entry, decoded, leases);
    return true;
  };
}

function isGrant(request: Request): boolean {
  if (request.case !== "settingsChange") return GRANTS.has(request.case);
  return readKnownChange(request.value)?.case === "allowDelete";
}
