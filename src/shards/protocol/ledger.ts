// The control group's part of the protocol: it numbers the slots of all groups
// (docs/design/shards.md).

import { assert } from "../../base/assert.ts";
import { copyOfSpan, newSpan } from "../../base/span.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import { FIRST_REVISION } from "../../state/mvcc/types.ts";
import type { Backend } from "../../storage/backend/backend.ts";
import { isValidStep } from "./peer-checks.ts";
import { Routing } from "./routing.ts";
import { placementProblem } from "./placement.ts";

/** etcd reads this bucket by key only, and Raft snapshots and defragmentation copy it. */
const BUCKET = "cluster";
/** The first byte of a key. etcd's own keys in the bucket begin with a letter. */
const Kind = { count: 1, resolution: 2, lease: 3, routing: 4 } as const;
const KEY_BYTES = 13;

/** The rest of the control group's state, at the entry that is being applied. */
export interface ControlState {
  readonly index: number;
  readonly term: number;
  readonly compactRevision: number;
  /** See `Sequencer.policy`. */
  readonly policy: number;
  hasLease(id: bigint): boolean;
  /** True if the placement has the group. */
  hasGroup(group: number): boolean;
  /** Removes the lease itself. Its keys are deleted by the groups. */
  revoke(revocation: pb.Revocation): void;
}

/** The groups that may have keys of a lease, ascending, and its `LeaseShards.since`. */
export interface LeaseGroups {
  readonly since: number;
  readonly groups: readonly number[];
}

const NO_COUNT: Readonly<pb.GroupCount> = pb.createGroupCount();

/**
 * The revisions that the control group has given out, and to whom. Stored in its database.
 *
 * Invariant: every revision from 2 to `revision` belongs to one write slot, commit or revocation.
 * Invariant: a group's slots are resolved once each, in order, and with rising revisions.
 * Invariant: a write gets a revision only under the policy under which it was checked.
 * Invariant: a resolution is kept until the group's own log has it.
 * Invariant: every group that holds a key of a lease is registered for that lease.
 */
export class Ledger {
  /** The revision of the whole key space. */
  revision = FIRST_REVISION;
  /** Replaced when a rule changes, and when a group splits. */
  routing: Routing;
  readonly #backend: Backend;
  /** The groups that have shards, and those that have split and are not removed yet. */
  readonly #counts = new Map<number, pb.GroupCount>();
  /** For each of them, the resolutions above its `logged`, in order. */
  readonly #unlogged = new Map<number, pb.Resolution[]>();

  /** `first` is the routing with which the cluster was created. */
  constructor(backend: Backend, first: Routing) {
    this.#backend = backend;
    const stored = newSpan();
    const hasChanged = backend.get(BUCKET, keyOf(Kind.routing, 0, 0n), stored);
    const table = copyOfSpan(stored);
    this.routing = hasChanged ? new Routing(pb.decodeRoutingTable(table, 0, table.length)) : first;
    for (const group of this.routing.all) this.#add(group, pb.createGroupCount());
    const cursor = backend.cursor(BUCKET);
    while (cursor.next() && cursor.key.bytes[cursor.key.start]! <= Kind.resolution) {
      const key = new DataView(copyOfSpan(cursor.key).buffer);
      const value = copyOfSpan(cursor.value);
      const group = key.getUint32(1);
      if (key.getUint8(0) === Kind.resolution) {
        this.#unlogged.get(group)!.push(pb.decodeResolution(value, 0, value.length));
      } else this.#add(group, pb.decodeGroupCount(value, 0, value.length));
    }
    for (const { lastRevision } of this.#counts.values())
      this.revision = Math.max(this.revision, lastRevision);
  }

  /** False for a group that still imports, or was removed. Its count is then all zeros. */
  has(group: number): boolean {
    return this.#counts.has(group);
  }

  count(group: number): Readonly<pb.GroupCount> {
    return this.#counts.get(group) ?? NO_COUNT;
  }

  /** The resolutions that the group's log is not known to have, in order. */
  unlogged(group: number): readonly pb.Resolution[] {
    return this.#unlogged.get(group) ?? [];
  }

  /** True if a cut with this report would change the ledger. */
  isNews({ group, slots, logged, barrier, term }: pb.Report): boolean {
    const count = this.#counts.get(group);
    if (count === undefined) return false;
    const hasSlots = slots > count.resolved && barrier >= count.barrier;
    return hasSlots || logged > count.logged || term > count.term;
  }

  /** The groups that are registered for a lease; null if there are none. */
  leaseGroups(lease: bigint): LeaseGroups | null {
    const stored = this.#leaseShards(lease);
    return stored && { since: stored.since, groups: this.routing.successorsOf(stored.ranges) };
  }

  /** True if `group` may attach keys to `lease`. */
  isRegistered(lease: bigint, group: number): boolean {
    return this.leaseGroups(lease)?.groups.includes(group) === true;
  }

  /** Forgets a group that has no shards. */
  remove(group: number): void {
    assert(!this.routing.all.includes(group), "ledger: a group with shards is removed");
    this.#forget(group, Infinity);
    this.#backend.delete(BUCKET, keyOf(Kind.count, group, 0n));
    this.#counts.delete(group);
    this.#unlogged.delete(group);
  }

  /** For a restore: the key space begins at `revision`, and any group may have changes up to it. */
  beginAt(revision: number): void {
    this.revision = revision;
    for (const [group, count] of this.#counts.entries()) {
      count.lastRevision = revision;
      this.#storeCount(group);
    }
  }

  /** Stores the rules. Only a restore, before it places any key, may do that without a commit. */
  setRouting(routing: Routing): void {
    this.routing = routing;
    this.#backend.put(
      BUCKET,
      keyOf(Kind.routing, 0, 0n),
      pb.encodeRoutingTableToBytes(routing.table),
    );
  }

  /** For a restore: registers a group for a lease that exists. */
  restoreRegistration(lease: bigint, group: number): void {
    this.#register(lease, group, { index: 0, hasLease: () => true });
  }

  /** Applies a committed record. Repeated and late records are harmless. */
  apply({ record }: pb.Record, state: ControlState): void {
    if (record?.case === "cut") {
      for (const report of record.value.reports) this.#cut(report, state);
    } else if (record?.case === "registration") {
      const { group, leases } = record.value;
      for (const lease of leases) this.#register(lease, group, state);
    } else if (record?.case === "commit" && this.#isValid(record.value, state)) {
      this.#commit(record.value, state);
    } else if (record?.case === "commit" || record?.case === "abort") {
      this.#abort(record.value.parts);
    }
  }

  #add(group: number, count: pb.GroupCount): void {
    this.#counts.set(group, count);
    this.#unlogged.set(group, []);
  }

  #cut(report: pb.Report, state: ControlState): void {
    if (!this.isNews(report)) return;
    const { group, slots, logged, policy, barrier } = report;
    const count = this.#counts.get(group)!;
    if (report.term > count.term) {
      count.leader = report.leader;
      count.term = report.term;
    }
    if (logged > count.logged) {
      count.logged = logged;
      this.#forget(group, logged);
      const oldest = this.unlogged(group)[0]?.slot ?? count.resolved + 1;
      assert(oldest <= logged + 1, "ledger: lost a resolution");
    }
    // A barrier has voided the slots that the group gave without knowing of it.
    if (slots <= count.resolved || barrier !== count.barrier) return this.#storeCount(group);
    const added = slots - count.resolved;
    if (policy !== state.policy) return this.#resolve(group, { slots: added });
    this.#resolve(group, { slots: added, revision: this.revision + 1 });
    this.revision += added;
  }

  /** Forgets the resolutions that end at or before slot `last`. */
  #forget(group: number, last: number): void {
    const unlogged = this.#unlogged.get(group) ?? [];
    const kept = unlogged.findIndex((each) => each.slot + each.slots - 1 > last);
    for (const { slot } of unlogged.splice(0, kept < 0 ? unlogged.length : kept)) {
      this.#backend.delete(BUCKET, keyOf(Kind.resolution, group, BigInt(slot)));
    }
  }

  #leaseShards(lease: bigint): pb.LeaseShards | null {
    const found = newSpan();
    if (!this.#backend.get(BUCKET, keyOf(Kind.lease, 0, lease), found)) return null;
    return pb.decodeLeaseShards(found.bytes, found.start, found.end);
  }

  #register(lease: bigint, group: number, state: Pick<ControlState, "index" | "hasLease">): void {
    const range = this.routing.rangeOf(group);
    if (range === undefined || !state.hasLease(lease) || this.isRegistered(lease, group)) return;
    const { since, ranges } = this.#leaseShards(lease) ?? { since: state.index, ranges: [] };
    const value = pb.encodeLeaseShardsToBytes({ since, ranges: [...ranges, range] });
    this.#backend.put(BUCKET, keyOf(Kind.lease, 0, lease), value);
  }

  /** A commit is valid if nothing that its evaluation has read can have changed since. */
  #isValid(commit: pb.Commit, state: ControlState): boolean {
    const { parts, compactRevision, revocations, policy, rule, successors } = commit;
    if (!parts.every((part) => this.#isFrozen(part))) return false;
    if (policy !== state.policy) return false;
    if (revocations.length > 0) return true;
    if (successors.length > 0) {
      const isNew = (group: number): boolean => state.hasGroup(group) && !this.has(group);
      return successors.every(({ shards }) => isNew(shards!.group)) && !!this.#afterSplit(commit);
    }
    if (rule !== undefined && this.routing.problemOf(rule) !== null) return false;
    const leases = parts.flatMap(leasesOf);
    return compactRevision === state.compactRevision && leases.every((id) => state.hasLease(id));
  }

  /** A freeze holds only once all earlier slots are resolved, so it is the next one or is over. */
  #isFrozen({ group, slot }: pb.Part): boolean {
    return this.#counts.get(group)?.resolved === slot - 1;
  }

  #commit(commit: pb.Commit, state: ControlState): void {
    const { parts, takesRevision, rule } = commit;
    assert(
      parts.every((part) => this.#isFrozen(part)),
      "ledger: a commit would miss one of its groups",
    );
    if (commit.revocations.length > 0) return this.#revoke(commit, state);
    if (commit.successors.length > 0) return this.#split(commit);
    if (rule !== undefined) this.setRouting(this.routing.with(rule, state.compactRevision));
    if (takesRevision) this.revision += 1;
    const revision = takesRevision ? this.revision : 0;
    for (const part of parts) {
      for (const lease of leasesOf(part)) this.#register(lease, part.group, state);
      this.#resolve(part.group, { revision, steps: part.steps });
    }
  }

  /** Each revocation stands or falls by itself. */
  #revoke({ parts, absent, revocations }: pb.Commit, state: ControlState): void {
    const covered = [...parts.map(({ group }) => group), ...absent];
    const endedIn = new Map(covered.map((group) => [group, [] as pb.EndedLease[]]));
    for (const revocation of revocations) {
      const { lease, since, term, hasKeys } = revocation;
      const registered = this.leaseGroups(lease);
      // A new leader restarts the lease's time, so an expiry of an earlier term is void.
      if (term !== state.term || registered?.since !== since) continue;
      if (!registered.groups.every((group) => endedIn.has(group))) continue;
      const unknown = registered.groups.find((group) => absent.includes(group));
      if (unknown !== undefined && !revocation.allowsAbsent) continue;
      const revision = hasKeys || unknown !== undefined ? ++this.revision : 0;
      for (const group of registered.groups) {
        endedIn.get(group)?.push({ lease, revision, mayBeEmpty: !hasKeys && group === unknown });
      }
      this.#backend.delete(BUCKET, keyOf(Kind.lease, 0, lease));
      state.revoke(revocation);
    }
    for (const [group, ended] of endedIn) {
      const isBarrier = absent.includes(group);
      const revision = ended.find((each) => each.revision > 0)?.revision ?? 0;
      if (!isBarrier || ended.length > 0) this.#resolve(group, { revision, ended, isBarrier });
    }
  }

  #afterSplit({ parts, successors }: pb.Commit): Routing | null {
    return this.routing.split(
      parts[0]!.group,
      successors.map(({ shards }) => shards!),
    );
  }

  /** The new routing is a new policy, so the old group declines all writes from now on. */
  #split(commit: pb.Commit): void {
    const { lastRevision } = this.count(commit.parts[0]!.group);
    this.setRouting(this.#afterSplit(commit)!);
    for (const { shards, slots } of commit.successors) {
      const count = { ...NO_COUNT, resolved: slots, logged: slots, imported: slots, lastRevision };
      this.#add(shards!.group, count);
      this.#storeCount(shards!.group);
    }
    this.#abort(commit.parts);
  }

  #abort(parts: readonly pb.Part[]): void {
    for (const part of parts) if (this.#isFrozen(part)) this.#resolve(part.group, {});
  }

  /** Resolves the group's next slot, or the next `fields.slots` of them. */
  #resolve(group: number, fields: Partial<pb.Resolution>): void {
    const count = this.#counts.get(group)!;
    const resolution = { ...pb.createResolution(), slots: 1, ...fields, slot: count.resolved + 1 };
    const { slot, slots, revision, ended, isBarrier } = resolution;
    assert(revision === 0 || revision > count.lastRevision, "ledger: a revision is given twice");
    count.resolved += slots;
    if (revision > 0) count.lastRevision = revision + slots - 1;
    for (const each of ended) count.lastRevision = Math.max(count.lastRevision, each.revision);
    if (ended.length > 0) count.fence = slot;
    if (isBarrier) count.barrier = slot;
    this.#unlogged.get(group)!.push(resolution);
    const key = keyOf(Kind.resolution, group, BigInt(slot));
    this.#backend.put(BUCKET, key, pb.encodeResolutionToBytes(resolution));
    this.#storeCount(group);
  }

  #storeCount(group: number): void {
    const value = pb.encodeGroupCountToBytes(this.count(group));
    this.#backend.put(BUCKET, keyOf(Kind.count, group, 0n), value);
  }
}

/** Why a record from another member must not enter the log, or null. */
export function recordProblem({ record }: pb.Record): string | null {
  if (record === undefined) return "unknown shard record";
  if (record.case === "placement") return placementProblem(record.value);
  const { case: kind, value } = record;
  if (kind === "commit" && !isWellFormed(value)) return "invalid operation";
  const named = kind === "cut" ? value.reports : kind === "registration" ? [value] : value.parts;
  const groups = named.map(({ group }) => group).concat(kind === "commit" ? value.absent : []);
  return groups.length > 0 && new Set(groups).size === groups.length ? null : "invalid groups";
}

function isWellFormed({ parts, absent, revocations, successors }: pb.Commit): boolean {
  if (absent.length > 0 && revocations.length === 0) return false;
  if (!successors.every(({ shards }) => shards !== undefined && parts.length === 1)) return false;
  return parts.every(({ steps }) => steps.every(isValidStep));
}

function leasesOf({ steps }: pb.Part): bigint[] {
  return steps.flatMap(({ op }) => {
    const request = op?.request;
    return request?.case === "requestPut" && request.value.lease !== 0n
      ? [request.value.lease]
      : [];
  });
}

function keyOf(kind: number, group: number, id: bigint): Uint8Array {
  // A DataView would need an ArrayBuffer, which costs more than all the rest of a cut.
  const key = new Uint8Array(KEY_BYTES);
  const words = [group, Number(BigInt.asUintN(32, id >> 32n)), Number(BigInt.asUintN(32, id))];
  key[0] = kind;
  for (let at = 0; at < KEY_BYTES - 1; at += 1)
    key[1 + at] = words[at >> 2]! >>> (24 - 8 * (at & 3));
  return key;
}
