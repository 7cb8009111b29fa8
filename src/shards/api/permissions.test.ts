import assert from "node:assert/strict";
import { test } from "node:test";
import { newSpan } from "../../base/span.ts";
import { utf8 } from "../../base/testing/bytes.ts";
import { stub } from "../../base/testing/stub.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import type { KeySpaceHost } from "../../replica/key-space/host.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { type AuthInfo, AuthStore } from "../../state/auth/auth-store.ts";
import { KeySet } from "../../state/auth/key-set.ts";
import { Authorizer } from "../../state/kv/authorizer.ts";
import { readSettings, writeSettings } from "../../storage/schema/settings.ts";
import { openMemoryBackend } from "../../storage/testing/memory/memory-backend.ts";
import type { CallMemories } from "./call-memory.ts";
import { Failure, Flows } from "./flows.ts";
import type { GroupClient } from "./group-client.ts";
import { type Demand, Permissions } from "./permissions.ts";
import type { Sequencer } from "./sequencer.ts";

const CALL = 7;
const DENIED = "permissionDenied";
const only = (key: string) => ({ key: utf8(key), rangeEnd: utf8("") });

/** Ann and Bob may read r, write w, and do both with b and d, but not n. Ann may not delete d. */
function users(): AuthStore {
  const backend = openMemoryBackend();
  const auth = new AuthStore(backend);
  for (const name of ["root", "ann", "bob"]) {
    auth.addUser(name, () => utf8("hash"));
    auth.addRole(name);
    auth.grantRole(name, name);
    for (const [key, permType] of Object.entries({ r: 0, w: 1, b: 2, d: 2 }))
      auth.grantPermission(name, { permType, ...only(key) });
  }
  const deleteDenials = [{ role: "ann", ...only("d") }];
  writeSettings(backend, { ...readSettings(backend), features: ["delete-denial"], deleteDenials });
  auth.denialsChanged();
  auth.enable();
  return auth;
}

/** `leases` has the keys of leases 1, 2, and so on, as one string of letters for each group. */
function rig(leases: string[][], username = "ann", authStore = users()) {
  const clock = new VirtualClock();
  const flows = new Flows(clock);
  const seen = { catchUps: 0, reads: 0, keys: 0, recorded: [] as unknown[], memories: 0 };
  const hooks = {
    identify: (): AuthInfo | "invalidAuthToken" => ({ username, authRevision: authStore.revision }),
    onCatchUp: (): unknown => null,
    onAnswer: (answer: pb.Answer): pb.Answer | null => answer,
  };
  const authorizer = new Authorizer(authStore, stub({}), stub({}));
  const record = <T>(id: number, verdict: T): T => {
    seen.recorded.push([id, verdict]);
    return verdict;
  };
  const access = { authenticator: { identify: () => hooks.identify() }, record };
  const host = stub<KeySpaceHost>({ authStore, authorizer, service: { access } });
  const leaseGroups = (id: bigint) => {
    const keys = leases[Number(id) - 1];
    return keys === undefined ? null : { since: 1, groups: [...keys.keys()] };
  };
  const sequencer = stub<Sequencer>({
    get policy() {
      return authStore.revision;
    },
    ledger: { routing: { all: [0, 1] }, leaseGroups },
    *catchUp() {
      yield* flows.sleep(1);
      seen.catchUps += 1;
      hooks.onCatchUp();
    },
  });
  const client = stub<GroupClient>({
    *read(group, { lease, allLeases, leaseKeysExcept, leaseKeysMax, revision }) {
      assert.equal(revision, Number.MAX_SAFE_INTEGER);
      yield* flows.sleep(1);
      const leaseKeys = leases
        .filter((_, at) => allLeases || BigInt(at + 1) === lease)
        .flatMap((keys) => Array.from(keys[group] ?? "", utf8))
        .filter((key) => !new KeySet(leaseKeysExcept).has(newSpan(key)))
        .slice(0, leaseKeysMax || Infinity);
      assert.ok(++seen.reads < 100, "the check does not end");
      seen.keys += leaseKeys.length;
      return hooks.onAnswer({ ...pb.createAnswer(), leaseKeys });
    },
  });
  const memories = stub<CallMemories>({
    forRequest() {
      seen.memories += 1;
      return stub({ [Symbol.dispose]: () => void (seen.memories -= 1) });
    },
  });
  const permissions = new Permissions({ host, flows, client, sequencer, memories });
  const check = (fields: Partial<Demand> = {}): string => {
    let verdict = "pending";
    const flow = permissions.check({ user: CALL, right: "write", leases: [1n], ...fields }, 100);
    flows.run(flow, (outcome) => (verdict = outcome instanceof Failure ? outcome.code : "allowed"));
    clock.runUntilIdle();
    const isRecorded = verdict === "allowed" && fields.user === undefined;
    assert.deepEqual(seen.recorded.splice(0), isRecorded ? [[CALL, null]] : []);
    assert.equal(seen.memories, 0);
    return verdict;
  };
  return { authStore, permissions, seen, hooks, check };
}

for (const [user, right, permitted] of [
  ["ann", "read", "rbd"],
  ["ann", "write", "wbd"],
  ["ann", "delete", "wb"],
  ["bob", "delete", "wbd"],
  ["root", "delete", "rwbdn"],
] as const) {
  test(`${user} needs the right to ${right} each key, in each group of each lease`, () => {
    const auth = users();
    for (const key of "rwbdn") {
      const expected = permitted.includes(key) ? "allowed" : DENIED;
      for (const leases of [[[key]], [[`b${key}b`]], [["b", key]], [["b"], ["", key]]]) {
        const { check } = rig(leases, user, auth);
        const verdicts = [check({ right, leases: [1n, 2n] }), check({ right, leases: "all" })];
        assert.deepEqual(verdicts, [expected, expected], JSON.stringify(leases));
      }
    }
  });
}

test("the keys of other leases do not matter", () => {
  assert.equal(rig([["w"], ["n"]]).check({ leases: [1n, 3n] }), "allowed");
});

test("a group sends only one forbidden key, unless a delete denial applies", () => {
  for (const [user, right, keys] of [
    ["ann", "write", 1],
    ["bob", "delete", 1],
    ["ann", "delete", 4],
  ] as const) {
    const { seen, check } = rig([["bwnr"]], user);
    assert.equal(check({ right }), DENIED);
    assert.equal(seen.keys, keys);
  }
});

test("nothing is asked for root, without a lease, or while authentication is disabled", () => {
  const root = rig([["n"]], "root");
  const plain = rig([["n"]]);
  const open = rig([["n"]]);
  open.authStore.disable();
  const verdicts = [root.check(), plain.check({ leases: [] }), open.check()];
  assert.deepEqual(verdicts, Array(3).fill("allowed"));
  for (const { seen } of [root, plain, open]) assert.equal(seen.catchUps + seen.reads, 0);
});

test("a refusal by the local state counts only after the member has caught up", () => {
  for (const [user, leases] of [
    ["ann", []],
    ["root", [1n]],
  ] as const) {
    const { seen, check } = rig([["n"]], user);
    assert.equal(check({ leases, refusal: () => (seen.catchUps > 0 ? null : DENIED) }), "allowed");
    assert.equal(check({ leases, refusal: () => "noSpace" }), "noSpace");
    assert.equal(seen.reads, 0);
  }
});

test("the groups of a lease are looked up after the member has caught up", () => {
  const lease = ["w"];
  const { hooks, check } = rig([lease]);
  hooks.onCatchUp = () => lease.push("n");
  assert.equal(check(), DENIED);
});

test("a change of the policy while the keys are read repeats the whole check", () => {
  for (const [revoked, verdict] of Object.entries({ w: DENIED, b: "noSpace", r: "allowed" })) {
    const { authStore, seen, hooks, check } = rig([["w"]]);
    hooks.onAnswer = (answer) => {
      authStore.revokePermission("ann", only(revoked));
      return answer;
    };
    const refusal = () => (revoked === "b" && seen.reads > 0 ? "noSpace" : null);
    assert.equal(check({ refusal }), verdict);
  }
});

test("a user that is given in place of a call must be current and must exist", () => {
  const { authStore, check } = rig([["b"]], "root");
  for (const [username, age, verdict] of [
    ["ann", 0, "allowed"],
    ["ann", 1, "authOldRevision"],
    ["eve", 0, DENIED],
    ["root", 1, "allowed"],
  ] as const) {
    const user = { username, authRevision: authStore.revision - age };
    for (const right of ["read", "delete"] as const) assert.equal(check({ user, right }), verdict);
  }
});

test("a bad token is not exempt, and is refused also if it goes bad during the check", () => {
  const { permissions, hooks, check } = rig([["w"]]);
  hooks.onCatchUp = () => (hooks.identify = () => "invalidAuthToken");
  assert.equal(check(), "invalidAuthToken");
  assert.equal(check({ leases: [] }), "invalidAuthToken");
  assert.equal(permissions.isExempt(CALL), false);
  assert.throws(() => permissions.checkKeys(CALL, "read", [utf8("r")]), /invalidAuthToken/);
});

test("a group that does not tell its keys permits nothing", () => {
  const { hooks, check } = rig([["w"]]);
  hooks.onAnswer = () => null;
  assert.equal(check(), "timeout");
  hooks.onAnswer = (answer) => ({ ...answer, status: pb.AnswerStatus.TOO_LARGE });
  assert.equal(check(), "shardReadTooLarge");
});
