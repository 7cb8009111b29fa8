// A cluster in memory that runs transactions and checks roles, with a mirror that never lags.

import assert from "node:assert/strict";
import { latin1Text } from "../../../base/testing/bytes.ts";
import { stub } from "../../../base/testing/stub.ts";
import * as v3 from "../../../client/index.ts";
import { KeyValue } from "../../../client/key-value.ts";
import { HttpError } from "../../../edge/http/exchange.ts";
import type { KeyOp } from "../model/keys.ts";
import { ConsulWriter, type Planner } from "../model/writer.ts";
import { ConsulPermissions } from "../permissions.ts";
import type { StateChange } from "../store/follower.ts";
import { WritePlan } from "../store/plan.ts";
import { SortedMap } from "../store/sorted-map.ts";
import { ConsulState, decodeEntry } from "../store/state.ts";
import { AGENTS, HISTORY_MARK, relativeKey, type Table } from "../store/tables.ts";

export const PREFIXES = { own: "/c/", registry: "/r/" };
export const STATE_BYTES_MAX = 6_400_000;
export const DENIED = new v3.EtcdError(7, "etcdserver: permission denied");
export const NO_LEADER = new v3.EtcdError(14, "etcdserver: no leader");
const BAD_TOKEN = new v3.EtcdError(16, "etcdserver: invalid auth token");
const BAD_LOGIN = "etcdserver: authentication failed, invalid user ID or password";
/** The cluster's default `--max-txn-ops`. */
const TXN_OPS_MAX = 128;
/** More than any test needs. A retry loop that never ends then fails its test. */
const CALLS_MAX = 1000;

interface Keys {
  readonly key: Uint8Array;
  readonly rangeEnd?: Uint8Array;
}

function covers(outer: Keys, inner: Keys): boolean {
  const endOf = ({ key, rangeEnd }: Keys): string =>
    rangeEnd?.length ? latin1Text(rangeEnd).replace(/^\0$/, "\uffff") : `${latin1Text(key)}\0`;
  return Buffer.compare(outer.key, inner.key) <= 0 && endOf(inner) <= endOf(outer);
}

/** An operation on the key `k`, unless `fields` names another. */
export function keyOp(Verb: string, fields: Partial<KeyOp> = {}): KeyOp {
  return { Verb, Key: "k", Value: "v", Flags: "0", Index: 0, Session: "", ...fields };
}

/** Its only user is `ann`, with the password `pw`. The first write of a test has revision 2. */
export class TestCluster {
  readonly state = new ConsulState();
  nowMs = 0;
  /** Each is "sync", "write", or for a question about permissions "quorum" or "local". */
  readonly calls: string[] = [];
  lastOptions: v3.CallOptions | undefined;
  /** Runs before each of those calls. It may wait or throw. */
  onCall: (kind: string) => unknown = () => {};
  /** The revisions that a member lacks when it answers without a quorum. */
  localLag = 0;
  /** Whether the next question reaches a member that has lost its keys and its users. */
  isAtWipedMember: () => boolean = () => false;
  /** The user has one role for each. Null while authentication is disabled. */
  rights: v3.Permission[] | null = null;
  readonly mirror = {
    state: this.state,
    listeners: new Set<(change: StateChange) => void>(),
    problem: null as string | null,
    isLate: false,
    isSuperseded: false,
    isLoaded: true,
    ageMs: 0,
    reachableSinceMs: 0,
    sync: () => this.#begin("sync"),
    expect: async (_revision: number) => {},
    unavailable: () => new HttpError(500, "No cluster leader"),
  };
  readonly #client = stub<v3.Client>({
    platform: { monotonicMs: () => this.nowMs, defer: (work) => queueMicrotask(work) },
    kv: { runTxn: (parts, options) => this.#runTxn(parts, options) },
    auth: {
      authenticate: async (name, password) => {
        if (name !== "ann" || password !== "pw") throw new v3.EtcdError(3, BAD_LOGIN);
        return stub({ token: "valid" });
      },
      userGet: async (name, options) => {
        assert.equal(name, "ann");
        assert.equal(options?.token, "valid");
        const header = { revision: this.state.revision - this.localLag };
        return stub({ header, roles: Object.keys(this.rights!) });
      },
      roleGet: async (role) => stub({ permissions: [this.rights![Number(role)]] }),
    },
  });
  readonly permissions = new ConsulPermissions(this.#client, PREFIXES, stub(this.mirror));
  readonly writer = new ConsulWriter(
    {
      client: this.#client,
      prefixes: PREFIXES,
      node: "a",
      nowMs: () => this.nowMs,
      bytesMax: STATE_BYTES_MAX,
    },
    stub(this.mirror),
  );
  readonly #kvs = new Map<string, KeyValue>();

  constructor() {
    this.putText(HISTORY_MARK.dir, '"first"');
    this.state.floor = 1;
  }

  /** Enables authentication. Rights: `read KEY`, `write PREFIX*`, or the endless `read FROM+`. */
  allow(...rights: string[]): void {
    this.rights = rights.map((right) => {
      const [, type, name, suffix] = /^(\w+) (.*?)([*+]?)$/.exec(right)!;
      const key = Buffer.from(PREFIXES.own + name);
      const rangeEnd = suffix === "*" ? v3.prefixEnd(key) : Buffer.alloc(suffix.length);
      return { type: type as v3.Permission["type"], key, rangeEnd };
    });
  }

  /** The keys of the records below `prefix`, without it. */
  keys(prefix: string): string[] {
    return this.state.under(prefix).map(({ key }) => key.slice(prefix.length));
  }

  /** Writes a relative key, as any client of the cluster can. */
  putText(key: string, value: string): void {
    this.commit({ success: [v3.ops.put(PREFIXES.own + key, value)] });
  }

  add<T>(table: Table<T>, fields: NoInfer<Partial<T>>): void {
    const key = table.keyOf!(table.decode(fields, ""));
    this.change((plan) => plan.put<T>(key, fields, table.dir === AGENTS.dir ? 1n : 0n));
  }

  /** Commits a plan, without the repairs that the writer would add. */
  change<T>(planner: Planner<T>): T {
    const plan = this.writer.newPlan();
    const result = planner(plan);
    assert.ok(this.commit(plan.toTxn(PREFIXES) ?? {}));
    return result;
  }

  /** True if the plan succeeds although `rival` runs between its reads and its transaction. */
  race(planner: Planner<unknown>, rival: () => unknown): boolean {
    const plan = new WritePlan(this.state, this.nowMs, 0);
    planner(plan);
    const txn = plan.toTxn(PREFIXES)!;
    rival();
    return this.commit(txn);
  }

  commit({ compare = [], success = [] }: v3.TxnParts): boolean {
    assert.ok(Math.max(compare.length, success.length) <= TXN_OPS_MAX, "too many operations");
    if (!compare.every((condition) => this.#holds(condition))) return false;
    const modRevision = this.state.revision + 1;
    for (const { request } of success) {
      const found = this.#find(request!.value as Keys);
      assert.ok(
        found.every((kv) => kv.modRevision < modRevision),
        "a key is written twice",
      );
      if (request?.case === "requestPut") {
        const put = request.value;
        assert.ok(!put.ignoreValue || put.value.length === 0, "a value is provided");
        const value = put.ignoreValue ? found[0].value : put.value;
        const createRevision = found[0]?.createRevision ?? modRevision;
        this.#set(
          put.key,
          modRevision,
          new KeyValue({ ...put, value, createRevision, modRevision, version: 1 }),
        );
      } else for (const { key } of found) this.#set(key, modRevision);
    }
    return true;
  }

  #set(full: Uint8Array, revision: number, kv?: KeyValue): void {
    const { state } = this;
    const key = relativeKey(PREFIXES, full);
    const topics = new SortedMap<true>();
    if (kv) this.#kvs.set(latin1Text(full), kv);
    else this.#kvs.delete(latin1Text(full));
    state.revision = revision;
    if (key === null) return;
    const before = state.only(key);
    state.set(key, kv && decodeEntry(key, kv, this.nowMs));
    const entries = [...before, ...state.only(key)];
    for (const topic of entries.flatMap((each) => state.touch(each, revision)))
      topics.set(topic, true);
    for (const listener of this.mirror.listeners) listener({ entries, topics });
  }

  #find(keys: Keys): KeyValue[] {
    if (keys.rangeEnd?.length) return [...this.#kvs.values()].filter((kv) => covers(keys, kv));
    return [this.#kvs.get(latin1Text(keys.key)) ?? []].flat();
  }

  #holds(condition: v3.Condition): boolean {
    const target = condition.targetUnion!;
    const found = this.#find(condition);
    const accepts = (order: number) =>
      [order === 0, order > 0, order < 0, order !== 0][condition.result];
    if (target.case === "value")
      return found.some((kv) => accepts(Buffer.compare(kv.value, target.value)));
    const numbers = found.length > 0 ? found.map((kv) => Number(kv[target.case])) : [0];
    return numbers.every((each) => accepts(each - Number(target.value)));
  }

  async #begin(kind: string): Promise<void> {
    assert.ok(this.calls.push(kind) < CALLS_MAX, "too many calls");
    await this.onCall(kind);
  }

  /** A call without a token has the agent's own rights. */
  async #runTxn(parts: v3.TxnParts, options?: v3.CallOptions): Promise<v3.TxnResult> {
    const asked = (parts.failure ?? []).map(({ request }) => request!);
    const isLocal = asked.every((each) => each.case === "requestRange" && each.value.serializable);
    const kind = parts.success ? "write" : isLocal ? "local" : "quorum";
    this.lastOptions = options;
    await this.#begin(kind);
    if (this.isAtWipedMember()) return stub({ succeeded: true, header: { revision: 1 } });
    if (this.rights !== null && options?.token !== undefined) {
      if (options.token !== "valid") throw BAD_TOKEN;
      for (const each of asked) {
        const type = each.case === "requestRange" ? "read" : "write";
        if (
          !this.rights.some(
            (right) => right.type.includes(type) && covers(right, each.value as Keys),
          )
        )
          throw DENIED;
      }
    }
    const succeeded = this.commit(parts);
    const revision = this.state.revision - (kind === "local" ? this.localLag : 0);
    return stub({ succeeded, header: { revision } });
  }
}
