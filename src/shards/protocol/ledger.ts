// The control group's part of the protocol: it numbers the slots of all shards (ADR 0042).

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
const Kind = { count: 1, resolution: 2, lease: 3, rules: 4 } as const;
const KEY_BYTES = 13;

/** The rest of the control group's state, at the entry that is being applied. */
export interface ControlState {
  readonly index: number;
  readonly term: number;
  readonly compactRevision: number;
  /** See `Sequencer.policy`. */
  readonly policy: number;
  hasLease(id: bigint): boolean;
  /** Removes the lease itself. Its keys are deleted by the shards. */
  revoke(id: bigint): void;
}

/**
 * The revisions that the control group has given out, and to whom. Stored in its database.
 *
 * Invariant: every revision from 2 to `revision` belongs to one write slot or to one commit.
 * Invariant: a shard's slots are resolved once each, in order, and with rising revisions.
 * Invariant: a write gets a revision only under the policy under which it was checked.
 * Invariant: a resolution is kept until the shard's own log has it.
 * Invariant: every shard that holds a key of a lease is registered for that lease.
 */
export class Ledger {
  /** The revision of the whole key space. */
  revision = FIRST_REVISION;
  /** Replaced when a rule changes. */
  routing: Routing;
  readonly #backend: Backend;
  readonly #counts: pb.ShardCount[];
  /** For each shard, the resolutions above its `logged`, in order. */
  readonly #unlogged: pb.Resolution[][];

  constructor(backend: Backend, shards: number) {
    this.#backend = backend;
    const stored = newSpan();
    backend.get(BUCKET, keyOf(Kind.rules, 0, 0n), stored);
    const rules = copyOfSpan(stored);
    this.routing = new Routing(shards, pb.decodeRules(rules, 0, rules.length));
    this.#counts = Array.from({ length: shards }, pb.createShardCount);
    this.#unlogged = Array.from({ length: shards }, () => []);
    const cursor = backend.cursor(BUCKET);
    while (cursor.next() && cursor.key.bytes[cursor.key.start]! <= Kind.resolution) {
      const key = new DataView(copyOfSpan(cursor.key).buffer);
      const value = copyOfSpan(cursor.value);
      const shard = key.getUint32(1);
      if (key.getUint8(0) === Kind.resolution) {
        this.#unlogged[shard]!.push(pb.decodeResolution(value, 0, value.length));
      } else this.#counts[shard] = pb.decodeShardCount(value, 0, value.length);
    }
    for (const { lastRevision } of this.#counts)
      this.revision = Math.max(this.revision, lastRevision);
  }

  count(shard: number): Readonly<pb.ShardCount> {
    return this.#counts[shard]!;
  }

  /** The resolutions that the shard's log is not known to have, in order. */
  unlogged(shard: number): readonly pb.Resolution[] {
    return this.#unlogged[shard]!;
  }

  /** The shards that are registered for a lease, ascending; null if there are none. */
  leaseShards(lease: bigint): pb.LeaseShards | null {
    const found = newSpan();
    if (!this.#backend.get(BUCKET, keyOf(Kind.lease, 0, lease), found)) return null;
    return pb.decodeLeaseShards(found.bytes, found.start, found.end);
  }

  /** For a restore: the key space begins at `revision`, and any shard may have changes up to it. */
  beginAt(revision: number): void {
    this.revision = revision;
    for (const [shard, count] of this.#counts.entries()) {
      count.lastRevision = revision;
      this.#storeCount(shard);
    }
  }

  /** Stores the rules. Only a restore, before it places any key, may do that without a commit. */
  setRouting(routing: Routing): void {
    this.routing = routing;
    this.#backend.put(BUCKET, keyOf(Kind.rules, 0, 0n), pb.encodeRulesToBytes(routing.rules));
  }

  /** For a restore: registers a shard for a lease that exists. */
  restoreRegistration(lease: bigint, shard: number): void {
    this.#register(lease, shard, { index: 0, hasLease: () => true });
  }

  /** Applies a committed record. Repeated and late records are harmless. */
  apply({ record }: pb.Record, state: ControlState): void {
    if (record?.case === "cut") {
      for (const report of record.value.reports) this.#cut(report, state);
    } else if (record?.case === "registration") {
      const { shard, leases } = record.value;
      for (const lease of leases) this.#register(lease, shard, state);
    } else if (record?.case === "commit" && this.#isValid(record.value, state)) {
      this.#commit(record.value, state);
    } else if (record?.case === "commit" || record?.case === "abort") {
      this.#abort(record.value.parts);
    }
  }

  #cut({ shard, slots, logged, policy }: pb.Report, state: ControlState): void {
    const count = this.#counts[shard]!;
    const unlogged = this.#unlogged[shard]!;
    if (logged > count.logged) {
      count.logged = logged;
      const kept = unlogged.findIndex((each) => each.slot + each.slots - 1 > logged);
      for (const { slot } of unlogged.splice(0, kept < 0 ? unlogged.length : kept)) {
        this.#backend.delete(BUCKET, keyOf(Kind.resolution, shard, BigInt(slot)));
      }
      assert((unlogged[0]?.slot ?? count.resolved + 1) <= logged + 1, "ledger: lost a resolution");
      this.#storeCount(shard);
    }
    if (slots <= count.resolved) return;
    const added = slots - count.resolved;
    if (policy !== state.policy) return this.#resolve(shard, { slots: added });
    this.#resolve(shard, { slots: added, revision: this.revision + 1 });
    this.revision += added;
  }

  #register(lease: bigint, shard: number, state: Pick<ControlState, "index" | "hasLease">): void {
    if (!state.hasLease(lease)) return;
    const { since, shards } = this.leaseShards(lease) ?? { since: state.index, shards: [] };
    if (shards.includes(shard)) return;
    const value = { since, shards: [...shards, shard].sort((a, b) => a - b) };
    this.#backend.put(BUCKET, keyOf(Kind.lease, 0, lease), pb.encodeLeaseShardsToBytes(value));
  }

  /** A commit is valid if nothing that its evaluation has read can have changed since. */
  #isValid(
    { parts, compactRevision, revocation, policy, rule }: pb.Commit,
    state: ControlState,
  ): boolean {
    if (!parts.every((part) => this.#isFrozen(part))) return false;
    if (policy !== state.policy) return false;
    if (rule !== undefined && this.routing.problemOf(rule) !== null) return false;
    if (revocation === undefined) {
      const leases = parts.flatMap(leasesOf);
      return compactRevision === state.compactRevision && leases.every((id) => state.hasLease(id));
    }
    // A new leader restarts the lease's time, so an expiry of an earlier term is void.
    if (revocation.term !== state.term) return false;
    const registered = this.leaseShards(revocation.lease);
    if (registered?.since !== revocation.since) return false;
    return registered.shards.every((shard) => parts.some((part) => part.shard === shard));
  }

  /** A freeze holds only once all earlier slots are resolved, so it is the next one or is over. */
  #isFrozen({ shard, slot }: pb.Part): boolean {
    return this.#counts[shard]!.resolved === slot - 1;
  }

  #commit({ parts, takesRevision, revocation, rule }: pb.Commit, state: ControlState): void {
    if (rule !== undefined) this.setRouting(this.routing.with(rule, state.compactRevision));
    if (takesRevision) this.revision += 1;
    const revision = takesRevision ? this.revision : 0;
    const revokedLease = revocation?.lease ?? 0n;
    for (const part of parts) {
      assert(this.#isFrozen(part), "ledger: a commit would miss one of its shards");
      const { shard, steps } = part;
      for (const lease of leasesOf(part)) this.#register(lease, shard, state);
      this.#resolve(shard, { revision, steps, revokedLease });
    }
    if (revocation === undefined) return;
    this.#backend.delete(BUCKET, keyOf(Kind.lease, 0, revokedLease));
    state.revoke(revokedLease);
  }

  #abort(parts: readonly pb.Part[]): void {
    for (const part of parts) if (this.#isFrozen(part)) this.#resolve(part.shard, {});
  }

  /** Resolves the shard's next slot, or the next `fields.slots` of them. */
  #resolve(shard: number, fields: Partial<pb.Resolution>): void {
    const count = this.#counts[shard]!;
    const resolution = { ...pb.createResolution(), slots: 1, ...fields, slot: count.resolved + 1 };
    const { slot, slots, revision, revokedLease } = resolution;
    assert(revision === 0 || revision > count.lastRevision, "ledger: a revision is given twice");
    count.resolved += slots;
    if (revision > 0) count.lastRevision = revision + slots - 1;
    if (revokedLease !== 0n) count.fence = slot;
    this.#unlogged[shard]!.push(resolution);
    const key = keyOf(Kind.resolution, shard, BigInt(slot));
    this.#backend.put(BUCKET, key, pb.encodeResolutionToBytes(resolution));
    this.#storeCount(shard);
  }

  #storeCount(shard: number): void {
    const value = pb.encodeShardCountToBytes(this.#counts[shard]!);
    this.#backend.put(BUCKET, keyOf(Kind.count, shard, 0n), value);
  }
}

/** Why a record from another member must not enter the log, or null. */
export function recordProblem({ record }: pb.Record, shards: number): string | null {
  if (record === undefined) return "unknown shard record";
  if (record.case === "placement") return placementProblem(record.value, shards);
  const { case: kind, value } = record;
  if (kind === "commit" && !value.parts.every(({ steps }) => steps.every(isValidStep))) {
    return "invalid operation";
  }
  const named = kind === "cut" ? value.reports : kind === "registration" ? [value] : value.parts;
  const distinct = new Set(named.map(({ shard }) => shard));
  const isValid = distinct.size === named.length && named.every(({ shard }) => shard < shards);
  return isValid && named.length > 0 ? null : "invalid shards";
}

function leasesOf({ steps }: pb.Part): bigint[] {
  return steps.flatMap(({ op }) => {
    const request = op?.request;
    return request?.case === "requestPut" && request.value.lease !== 0n
      ? [request.value.lease]
      : [];
  });
}

function keyOf(kind: number, shard: number, id: bigint): Uint8Array {
  const key = new DataView(new ArrayBuffer(KEY_BYTES));
  key.setUint8(0, kind);
  key.setUint32(1, shard);
  key.setBigInt64(5, id);
  return new Uint8Array(key.buffer);
}
