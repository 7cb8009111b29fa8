/**
 * The true state of a store at each log index. A small model of etcd computes it from the intact
 * log, without any code of `src/state`. The model knows only the requests that the workload and a
 * Kubernetes API server send. Each record checks the model against the server's own database.
 */
import assert from "node:assert/strict";
import { latin1Text } from "../../../src/base/testing/bytes.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import type { KeyValue } from "../../../src/proto/gen/mvccpb.ts";
import type { Entry } from "../../../src/proto/gen/raftpb.ts";
import type { LogRequest } from "../../../src/proto/log-request.ts";
import { NO_USERS, type Users, usersAfter } from "./users.ts";

/** One put or deletion of one key. */
export interface Change {
  readonly revision: number;
  readonly sub: number;
  readonly key: string;
  /** Null for a deletion. */
  readonly kv: KeyValue | null;
}

/** What a store has at one log index, besides its changes. */
export interface State {
  readonly revision: number;
  readonly compacted: number;
  /** The TTL of each lease, in seconds. */
  readonly leases: ReadonlyMap<bigint, number>;
  readonly users: Users;
}

/** Everything that has happened to a store. */
export interface History {
  /** In the order of their revisions. */
  readonly changes: readonly Change[];
  /** By log index, from 0. */
  readonly states: readonly State[];
}

/** What a store has before the first entry of its log. */
export interface Origin {
  readonly changes: readonly Change[];
  readonly state: State;
}

/** The first byte of a request of the v2 API, with which etcd 3.5 publishes a member. */
const V2_REQUEST_TAG = 0x08;

const EMPTY_STORE: Origin = {
  changes: [],
  state: { revision: 1, compacted: 0, leases: new Map(), users: NO_USERS },
};

/** The store that a restore makes of a snapshot from log index `index`. A `bump` of 0 is none. */
export function restoredFrom({ changes, states }: History, index: number, bump: number): Origin {
  const saved = states[index]!;
  const revision = saved.revision + bump;
  return {
    changes: changes.filter((change) => change.revision <= saved.revision),
    state: bump === 0 ? saved : { ...saved, revision, compacted: revision },
  };
}

/** Applies a whole log. */
export function historyOf(entries: readonly Entry[], origin = EMPTY_STORE): History {
  const model = new Model(origin);
  const states = [model.state];
  for (const { index, type, data } of entries) {
    assert.equal(index, states.length, "the log has every entry once");
    if (type === 0 && data[0] !== V2_REQUEST_TAG) {
      const { header, request } = pb.decodeInternalRaftRequest(data, 0, data.length);
      if (request !== undefined) model.apply(request, header?.username ?? "");
    }
    states.push(model.state);
  }
  return { changes: model.changes, states };
}

/** The last change of each key that exists at `revision`. */
export function liveAt(changes: readonly Change[], revision: number): Map<string, Change> {
  const live = new Map<string, Change>();
  for (const change of changes) {
    if (change.revision > revision) break;
    if (change.kv === null) live.delete(change.key);
    else live.set(change.key, change);
  }
  return live;
}

class Model {
  readonly changes: Change[];
  state: State;
  readonly #live = new Map<string, KeyValue>();
  /** The number of changes that the current request has made. */
  #sub = 0;

  constructor({ changes, state }: Origin) {
    this.changes = [...changes];
    this.state = state;
    for (const [key, { kv }] of liveAt(changes, state.revision)) this.#live.set(key, kv!);
  }

  apply(request: LogRequest, user: string): void {
    this.#sub = 0;
    const changed = this.#run(request, user);
    const revision = this.state.revision + Math.min(this.#sub, 1);
    this.state = { ...this.state, ...changed, revision };
  }

  #run(request: LogRequest, user: string): Partial<State> {
    const { leases, users } = this.state;
    if (request.case === "put") {
      if (this.#mayPut(user, request.value.lease)) this.#put(request.value);
    } else if (request.case === "deleteRange") this.#deleteRange(request.value);
    else if (request.case === "txn") this.#txn(request.value);
    else if (request.case === "compaction") return { compacted: request.value.revision };
    else if (request.case === "leaseGrant") {
      return { leases: new Map(leases).set(request.value.id, request.value.ttl) };
    } else if (request.case === "leaseRevoke") {
      const { id } = request.value;
      this.#deleteAll((key) => this.#live.get(key)!.lease === id);
      return { leases: new Map([...leases].filter(([each]) => each !== id)) };
    }
    return { users: usersAfter(users, request) };
  }

  /** The workload's user `app` has no role, or one for the keys below `/app/`. */
  #mayPut(user: string, lease: bigint): boolean {
    const { leases, users } = this.state;
    if (lease !== 0n && !leases.has(lease)) return false;
    if (!users.isEnabled || user === "root") return true;
    if (users.accounts.get(user)!.roles.length === 0) return false;
    // A put with a lease needs the permission for all keys of that lease.
    const leased = lease === 0n ? [] : [...this.#live].filter(([, kv]) => kv.lease === lease);
    return leased.every(([key]) => key.startsWith("/app/"));
  }

  #txn({ compare, success, failure }: pb.TxnRequest): void {
    for (const { request } of compare.every((each) => this.#holds(each)) ? success : failure) {
      if (request?.case === "requestPut") this.#put(request.value);
      else if (request?.case === "requestDeleteRange") this.#deleteRange(request.value);
      else assert.equal(request?.case, "requestRange");
    }
  }

  #holds({ key, result, targetUnion: target }: pb.Compare): boolean {
    assert.equal(result, pb.CompareCompareResult.EQUAL);
    assert.ok(target?.case === "modRevision" || target?.case === "version");
    return (this.#live.get(latin1Text(key))?.[target.case] ?? 0) === target.value;
  }

  #put({ key, value, lease }: pb.PutRequest): void {
    const before = this.#live.get(latin1Text(key));
    const modRevision = this.state.revision + 1;
    this.#change(latin1Text(key), {
      key: Buffer.from(key),
      value: Buffer.from(value),
      lease,
      modRevision,
      createRevision: before?.createRevision ?? modRevision,
      version: (before?.version ?? 0) + 1,
    });
  }

  #deleteRange(request: pb.DeleteRangeRequest): void {
    const from = latin1Text(request.key);
    const end = latin1Text(request.rangeEnd) || `${from}\0`;
    this.#deleteAll((key) => key >= from && key < end);
  }

  #deleteAll(isChosen: (key: string) => boolean): void {
    for (const key of [...this.#live.keys()].filter(isChosen).sort()) this.#change(key, null);
  }

  #change(key: string, kv: KeyValue | null): void {
    this.changes.push({ revision: this.state.revision + 1, sub: this.#sub++, key, kv });
    if (kv === null) this.#live.delete(key);
    else this.#live.set(key, kv);
  }
}
