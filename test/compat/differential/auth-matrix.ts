// Every RPC × every kind of caller, over gRPC and the gateway: Skein must respond as etcd does.
import assert from "node:assert/strict";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { type MethodPath, METHODS, type RpcMethod } from "../../../src/rpc/methods.ts";
import { variantsFor } from "../../sample.ts";
import { skeinProgram } from "../ctl/servers.ts";
import { fromJsonText, toJsonText } from "./gateway.ts";
import { startSides, TOKEN_KINDS } from "./members/start.ts";
import { FIXED_TOKENS, isAlive, type Side } from "./side.ts";

const span = (key: string, end = ""): object => ({ key: btoa(key), range_end: btoa(end) });
const ALL = span("\0", "\0");
const KEY = { key: btoa("p/k") };
/** Inside the permissions of both `prefix` and `range`, of one of them, and of neither. */
const SPANS = [KEY, span("p/", "p0"), span("p/k", "q"), span("q"), span("p/", "\0")];
/** Lease 1 has a key under the prefix, lease 2 the election's key, lease 3 a key outside it. */
const LEASED_KEYS = ["p/k", "p/e/2", "q"];
const LEASES = [{ ID: 1 }, { ID: 3 }, { ID: 99 }];
const ELECTION = { name: btoa("p/e") };
const LEADER = { leader: { ...ELECTION, key: btoa("p/e/2"), rev: "$REVISION", lease: 2 } };
const PUTS = [KEY, { ...KEY, prev_kv: true }, { ...KEY, lease: 3 }, { key: btoa("q") }, {}];

/** Each of these users has a role of the same name with this permission. */
const PERMISSIONS = {
  read: { permType: "READ", ...ALL },
  write: { permType: "WRITE", ...ALL },
  prefix: { permType: "READWRITE", ...span("p/", "p0") },
  range: { permType: "READWRITE", ...span("p/f", "q") },
  stale: { permType: "READWRITE", ...ALL },
};
/** These users log in once. Then their password changes, or they are deleted. */
const STALE_USERS = ["stale", "stale root", "deleted"];
const USERS = ["no role", "read", "write", "prefix", "range", "root"];
const CALLERS = [...FIXED_TOKENS.keys(), ...STALE_USERS, ...USERS];

/** The requests of each method, as JSON. A method without a row is a type error. */
const REQUESTS: Record<Exclude<MethodPath, `skeinpb.${string}`>, readonly object[]> = {
  "etcdserverpb.KV/Range": [...SPANS, { ...KEY, serializable: true }, {}],
  "etcdserverpb.KV/RangeStream": SPANS,
  "etcdserverpb.KV/Put": PUTS,
  "etcdserverpb.KV/DeleteRange": [...SPANS, { ...KEY, prev_kv: true }],
  "etcdserverpb.KV/Txn": [
    {},
    { compare: [span("p/", "p0")] },
    { success: [{ request_range: KEY }] },
    { success: [{ request_delete_range: { ...KEY, prev_kv: true } }] },
    ...PUTS.map((put) => ({ failure: [{ request_txn: { success: [{ request_put: put }] } }] })),
  ],
  "etcdserverpb.KV/Compact": [{ revision: "$REVISION", physical: true }],
  "etcdserverpb.Watch/Watch": SPANS.map((range) => ({ create_request: range })),
  "etcdserverpb.Lease/LeaseGrant": [{ ID: 4, TTL: 5000 }],
  "etcdserverpb.Lease/LeaseRevoke": [...LEASES, { ID: 4 }],
  "etcdserverpb.Lease/LeaseKeepAlive": LEASES,
  "etcdserverpb.Lease/LeaseTimeToLive": [{ ID: 3 }, ...LEASES.map((id) => ({ ...id, keys: true }))],
  "etcdserverpb.Lease/LeaseLeases": [{}],
  // Invalid URLs differ on purpose. Skein validates them after the caller, in both methods. etcd
  // validates them before the caller in MemberAdd, and never in MemberUpdate.
  "etcdserverpb.Cluster/MemberAdd": [{ peerURLs: ["http://127.0.0.1:2380"], isLearner: true }],
  "etcdserverpb.Cluster/MemberRemove": [{ ID: 1 }],
  "etcdserverpb.Cluster/MemberUpdate": [{ ID: 1, peerURLs: ["http://127.0.0.1:1"] }],
  "etcdserverpb.Cluster/MemberList": [{}, { linearizable: true }],
  "etcdserverpb.Cluster/MemberPromote": [{ ID: 1 }],
  "etcdserverpb.Maintenance/Alarm": [{}, { action: "ACTIVATE" }, { action: "DEACTIVATE" }],
  "etcdserverpb.Maintenance/Status": [{}],
  "etcdserverpb.Maintenance/Defragment": [{}],
  "etcdserverpb.Maintenance/Hash": [{}],
  "etcdserverpb.Maintenance/HashKV": [{}],
  "etcdserverpb.Maintenance/Snapshot": [{}],
  "etcdserverpb.Maintenance/MoveLeader": [{ targetID: 1 }],
  "etcdserverpb.Maintenance/Downgrade": [{ version: "3.1" }],
  "etcdserverpb.Auth/AuthEnable": [{}],
  "etcdserverpb.Auth/AuthDisable": [{}],
  "etcdserverpb.Auth/AuthStatus": [{}],
  "etcdserverpb.Auth/Authenticate": [{ name: "read", password: "pw" }, { name: "read" }],
  "etcdserverpb.Auth/UserAdd": [{ name: "new", password: "pw" }, {}],
  "etcdserverpb.Auth/UserGet": [{ name: "read" }, { name: "stale" }, { name: "deleted" }, {}],
  "etcdserverpb.Auth/UserList": [{}],
  "etcdserverpb.Auth/UserDelete": [{ name: "new" }, { name: "root" }],
  "etcdserverpb.Auth/UserChangePassword": [{ name: "read", password: "pw" }],
  "etcdserverpb.Auth/UserGrantRole": [{ user: "stale", role: "read" }],
  "etcdserverpb.Auth/UserRevokeRole": [{ name: "stale", role: "read" }],
  "etcdserverpb.Auth/RoleAdd": [{ name: "new" }, {}],
  "etcdserverpb.Auth/RoleGet": [{ role: "read" }, { role: "stale" }, { role: "root" }],
  "etcdserverpb.Auth/RoleList": [{}],
  "etcdserverpb.Auth/RoleDelete": [{ role: "new" }, { role: "root" }],
  "etcdserverpb.Auth/RoleGrantPermission": [{ name: "read", perm: KEY }, { name: "read" }],
  "etcdserverpb.Auth/RoleRevokePermission": [{ role: "read", ...KEY }],
  "grpc.health.v1.Health/Check": [{}],
  "grpc.health.v1.Health/List": [{}],
  "grpc.health.v1.Health/Watch": [{}],
  "v3electionpb.Election/Campaign": [{ ...ELECTION, lease: 2, value: btoa("v") }],
  "v3electionpb.Election/Proclaim": [LEADER, {}],
  "v3electionpb.Election/Leader": [ELECTION],
  "v3electionpb.Election/Observe": [ELECTION],
  "v3electionpb.Election/Resign": [LEADER],
  "v3lockpb.Lock/Lock": LEASES.map(({ ID }) => ({ name: btoa("p/l"), lease: ID })),
  "v3lockpb.Lock/Unlock": [{ key: LEADER.leader.key }],
};

/** Fields that depend on time, randomness, ordering or the layout of the database file. */
const VOLATILE = /^(raft|dbSize|token$|TTL$|hash$|blob$|remaining_bytes$|leases$)/;

/** The users, tokens and keys on one server. */
class Fixture {
  readonly #side: Side;
  readonly #tokens = new Map(FIXED_TOKENS);
  /** The create revision of all keys. */
  #revision = "";
  readonly #keepsStaleRoot: boolean;

  /** `keepsStaleRoot` is true for etcd with JWTs, whose root tokens survive a password change. */
  constructor(side: Side, keepsStaleRoot: boolean) {
    this.#side = side;
    this.#keepsStaleRoot = keepsStaleRoot;
  }

  async create(): Promise<void> {
    for (const name of [...USERS, ...STALE_USERS]) {
      await this.#asRoot("UserAdd", { name, password: "pw" });
      if (name.endsWith("root")) await this.#asRoot("UserGrantRole", { user: name, role: "root" });
    }
    for (const [name, perm] of Object.entries(PERMISSIONS)) {
      await this.#asRoot("RoleAdd", { name });
      await this.#asRoot("RoleGrantPermission", { name, perm });
      await this.#asRoot("UserGrantRole", { user: name, role: name });
    }
    await this.#logIn([...STALE_USERS, "root"]);
    for (const name of STALE_USERS)
      await this.#asRoot("UserChangePassword", { name, password: "x" });
    await this.#asRoot("UserDelete", { name: "deleted" });
    // Skein must answer that token as etcd answers an invalid one.
    if (this.#keepsStaleRoot) this.#tokens.set("stale root", FIXED_TOKENS.get("forged")!);
    await this.#logIn(USERS);
    await this.#restoreKeys();
  }

  /** Makes one call, restores what it may have changed, and describes its response. */
  async call(method: RpcMethod, request: object, caller: string, via: string): Promise<string> {
    const text = JSON.stringify(request).replace("$REVISION", this.#revision);
    const bytes = fromJsonText(method.request, text);
    const options = { token: this.#tokens.get(caller)!, firstOnly: method.kind !== "unary" };
    const answer = await (via === "gateway"
      ? this.#side.gatewayOf(0).call(`/${method.path}`, [bytes], options)
      : this.#side.wireOf(0).call(`/${method.path}`, bytes, options));
    const { code, message, messages, http = "" } = answer;
    assert.ok(isAlive(answer), `${method.path} as ${caller}: ${message}`);
    if (code === 0 && method.service.endsWith("Auth")) {
      if (method.access === "root") await this.#logIn(USERS);
    } else if (code === 0 && /Put|Delete|Revoke|Campaign|Resign|Lock/.test(method.path)) {
      await this.#restoreKeys();
    }
    const bodies = messages.map((each): unknown => JSON.parse(toJsonText(method.response, each)));
    const body = JSON.stringify(bodies, (name, value: unknown) =>
      VOLATILE.test(name) ? undefined : value,
    );
    return `${code} "${message}" ${http} ${body}`;
  }

  async #logIn(names: readonly string[]): Promise<void> {
    await this.#asRoot("AuthEnable", {});
    for (const name of names) {
      const { token } = await this.#asRoot("Authenticate", { name, password: "pw" });
      this.#tokens.set(name, token);
    }
  }

  async #restoreKeys(): Promise<void> {
    await this.#asRoot("DeleteRange", ALL);
    const puts = LEASED_KEYS.map((key, at) => ({ key: btoa(key), lease: at + 1 }));
    await Promise.all(
      puts.map(({ lease }) => this.#asRoot("LeaseGrant", { ID: lease, TTL: 5000 })),
    );
    const success = puts.map((put) => ({ request_put: put }));
    this.#revision = (await this.#asRoot("Txn", { success })).header.revision;
  }

  async #asRoot(name: string, request: object) {
    const method = METHODS.find((each) => each.name === name)!;
    const bytes = fromJsonText(method.request, JSON.stringify(request));
    const token = this.#tokens.get("root") ?? "";
    const answer = await this.#side.wireOf(0).call(`/${method.path}`, bytes, { token });
    assert.ok(
      answer.code === 0 || /lease already exists/.test(answer.message),
      `${name}: ${answer.message}`,
    );
    const text = toJsonText(method.response, answer.messages[0] ?? new Uint8Array(0));
    return JSON.parse(text) as { token: string; header: { revision: string } };
  }
}

/**
 * Runs the matrix over gRPC and the gateway. At CI size, each gets a different kind of token.
 * `--shards N` shards Skein's keys.
 */
export async function run({ seed, size, args }: LongOptions): Promise<LongResult> {
  const shards = args.includes("--shards") ? Number(args[args.indexOf("--shards") + 1]) : 0;
  const total = { passed: 0, failed: 0 };
  for (const [at, via] of ["gRPC", "gateway"].entries()) {
    for (const tokens of variantsFor(TOKEN_KINDS, { seed: seed + at, size })) {
      const sides = await startSides(skeinProgram(), 1, { tokens, shards });
      try {
        // The first side is etcd.
        const { passed, failed } = await compare(
          sides.map((side, index) => new Fixture(side, index === 0 && tokens === "jwt")),
          via,
          shards > 0,
        );
        console.log(
          `${via}, ${tokens} tokens: ${passed} requests agree for all ${CALLERS.length} callers`,
        );
        total.passed += passed;
        total.failed += failed;
      } finally {
        await Promise.all(sides.map((side) => side.stop()));
      }
    }
  }
  return total;
}

async function compare(
  fixtures: readonly Fixture[],
  via: string,
  isSharded: boolean,
): Promise<LongResult> {
  await Promise.all(fixtures.map((fixture) => fixture.create()));
  const result = { passed: 0, failed: 0 };
  const codes = new Set<number>();
  for (const method of METHODS) {
    if (method.path.startsWith("skeinpb.")) continue;
    if (via === "gateway" && method.paths.length === 0) continue;
    for (const request of REQUESTS[method.path as keyof typeof REQUESTS]) {
      const differences: string[] = [];
      for (const caller of CALLERS) {
        // No version of etcd can run a sharded cluster.
        if (isSharded && method.name === "Downgrade" && caller.endsWith("root")) continue;
        // Skein's Unlock checks that the key is that of a lock, which needs permission to read it.
        if (method.name === "Unlock" && caller === "write") continue;
        const calls = fixtures.map((fixture) => fixture.call(method, request, caller, via));
        const [etcd, skein] = await Promise.all(calls);
        codes.add(Number.parseInt(etcd!));
        if (etcd !== skein)
          differences.push(`  as ${caller}\n    etcd:  ${etcd}\n    skein: ${skein}`);
      }
      result[differences.length === 0 ? "passed" : "failed"] += 1;
      if (differences.length === 0) continue;
      console.log([`${method.path} ${JSON.stringify(request)}`, ...differences].join("\n"));
    }
  }
  // OK, PermissionDenied and Unauthenticated show that the fixture was in effect.
  for (const code of [0, 7, 16]) assert.ok(codes.has(code), `no response had code ${code}`);
  return result;
}
