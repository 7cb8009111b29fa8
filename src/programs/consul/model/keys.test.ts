import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../base/prng.ts";
import type { WritePlan } from "../store/plan.ts";
import type { SessionRecord } from "../store/records.ts";
import { KEY_METAS, sessionKey, SESSIONS } from "../store/tables.ts";
import { keyOp, TestCluster } from "../testing/cluster.ts";
import { applyKeyOp, type KeyOp, needOf, type Pair, refusalOf } from "./keys.ts";
import { cascade } from "./repair.ts";

const LOCK = keyOp("lock", { Session: "s" });
const RIVAL_LOCK = keyOp("lock", { Session: "t" });

/** Has the sessions `s` and `t`. The next revision is 4. */
function setUp(session: Partial<SessionRecord> = {}) {
  const cluster = new TestCluster();
  cluster.add(SESSIONS, { ID: "s", Owner: "ann", ...session });
  cluster.add(SESSIONS, { ID: "t" });
  const run = (...ops: KeyOp[]) =>
    cluster.change((plan) => ops.map((op) => refusalOf(plan, op) ?? applyKeyOp(plan, op))).at(-1);
  const get = (Key = "k") => (run(keyOp("get-or-empty", { Key })) as Pair[])[0];
  const end = (id: string) =>
    cluster.change((plan) => [plan.delete(sessionKey(id)), cascade(plan)]);
  return { cluster, run, get, end };
}

test("an operation whose condition does not hold says why, and changes nothing", () => {
  const notHeld = "lock isn't held, or is held by another session";
  const cases: [verb: string, fields: Partial<KeyOp>, failure: unknown][] = [
    ["cas", { Index: 0 }, 'failed to set key "k", index is stale'],
    ["cas", { Index: 3 }, 'failed to set key "k", index is stale'],
    ["cas", { Index: 5 }, 'failed to set key "k", index is stale'],
    ["cas", { Key: "x", Index: 4 }, 'failed to set key "x", index is stale'],
    ["delete-cas", { Index: 0 }, 'failed to delete key "k", index is stale'],
    ["delete-cas", { Index: 5 }, 'failed to delete key "k", index is stale'],
    ["get", { Key: "x" }, `key "x" doesn't exist`],
    ["check-not-exists", {}, 'key "k" exists'],
    ["check-index", { Key: "x" }, `failed to check index, key "x" doesn't exist`],
    ["check-index", { Index: 3 }, 'failed index check for key "k", current modify index 4 != 3'],
    ["check-index", { Index: 5 }, 'failed index check for key "k", current modify index 4 != 5'],
    ["check-session", { Key: "x" }, `failed to check session, key "x" doesn't exist`],
    ["check-session", {}, 'failed session check for key "k", current session "s" != ""'],
    ["lock", { Session: "t" }, 'failed to lock key "k", lock is already held'],
    ["lock", { Key: "x", Session: "u" }, { invalid: 'invalid session "u"' }],
    ["lock", {}, { invalid: "missing session" }],
    ["unlock", { Session: "t" }, `failed to unlock key "k", ${notHeld}`],
    ["unlock", { Key: "x", Session: "u" }, `failed to unlock key "x", ${notHeld}`],
    ["set", { Key: "" }, { invalid: "Must provide key" }],
    ["get-all", {}, { invalid: 'unknown KV verb "get-all"' }],
  ];
  const { cluster, run } = setUp();
  run(LOCK);
  for (const [verb, fields, failure] of cases) {
    assert.deepEqual(run(keyOp(verb, fields)), failure);
    assert.equal(cluster.state.revision, 4);
  }
});

test("a read, a check that holds and a write of the same state keep the index", () => {
  const { cluster, run, get } = setUp();
  run(LOCK);
  for (const verb of ["get", "get-tree", "check-index", "check-session", "lock"])
    assert.deepEqual(run(keyOp(verb, { Index: 4, Session: "s" })), [get()], verb);
  for (const verb of ["check-not-exists", "get-tree", "delete", "delete-cas", "delete-tree"])
    assert.deepEqual(run(keyOp(verb, { Key: "x", Index: 9 })), [], verb);
  assert.equal(cluster.state.revision, 4);
  assert.equal(get("x").Key, "x");
});

test("each write gives the value, flags, holder, lock index and indexes that Consul gives", () => {
  const steps: [ops: KeyOp[], shown: string][] = [
    [[keyOp("cas")], "v 0 - 0 4 4"],
    [[keyOp("set", { Flags: "7" })], "v 7 - 0 4 5"],
    [[keyOp("cas", { Index: 5, Value: "w" })], "w 0 - 0 4 6"],
    [[LOCK], "v 0 s 1 4 7"],
    [[keyOp("lock", { Session: "S", Value: "w" })], "w 0 s 1 4 8"],
    [[keyOp("unlock", { Session: "s" })], "v 0 - 1 4 9"],
    [[RIVAL_LOCK], "v 0 t 2 4 10"],
    [[keyOp("set")], "v 0 t 0 4 11"],
    [[keyOp("delete"), keyOp("set")], "v 0 - 0 12 12"],
    [[LOCK], "v 0 s 1 12 13"],
    [[keyOp("delete-cas", { Index: 13 })], " 0 - 0 0 0"],
    [[keyOp("set")], "v 0 - 0 15 15"],
  ];
  const { cluster, run, get } = setUp();
  for (const [ops, shown] of steps) {
    run(...ops);
    const { Value, Flags, Holder, LockIndex, CreateIndex, ModifyIndex } = get();
    assert.equal(
      [Value, Flags, Holder?.ID ?? "-", LockIndex, CreateIndex, ModifyIndex].join(" "),
      shown,
    );
  }
  assert.deepEqual(cluster.keys(KEY_METAS.dir), []);
});

test("a tree is read in order, with the earlier operations of its transaction", () => {
  const { run } = setUp();
  const on = (verb: string, ...keys: string[]) => keys.map((Key) => keyOp(verb, { Key }));
  run(...on("set", "k2", "k3", "k4", "k45", "l"));
  const changes = [...on("set", "k1", "j"), ...on("delete", "k3"), ...on("delete-tree", "k4")];
  const pairs = run(
    ...changes,
    keyOp("lock", { Key: "k2", Session: "s" }),
    keyOp("get-tree"),
  ) as Pair[];
  assert.deepEqual(
    pairs.map(({ Key, LockIndex }) => `${Key} ${LockIndex}`),
    ["k1 0", "k2 1"],
  );
  assert.deepEqual(run(...on("delete-tree", ""), ...on("get-tree", "")), []);
});

test("each verb needs the permission for what it does, on its key or its whole tree", () => {
  const verbs = {
    get: ["get", "get-or-empty", "get-tree", "check-index", "check-session", "check-not-exists"],
    put: ["set", "cas", "lock", "unlock", "forget"],
    delete: ["delete", "delete-cas", "delete-tree"],
  };
  for (const [action, list] of Object.entries(verbs)) {
    for (const verb of list)
      assert.deepEqual(needOf(keyOp(verb)), {
        action,
        key: "kv/k",
        prefix: verb === `${action}-tree`,
      });
  }
});

test("a lock needs its session's permission, and that to delete if the session deletes", () => {
  for (const Behavior of ["release", "delete"]) {
    const plan = setUp({ Behavior }).cluster.writer.newPlan();
    applyKeyOp(plan, LOCK);
    const more = Behavior === "delete" ? [{ action: "delete", key: "kv/k" }] : [];
    assert.deepEqual(plan.needs, [{ action: "put", key: "sessions/ann/" }, ...more]);
  }
});

test("the end of a session releases or deletes its keys, and delays locks for at most 60 s", () => {
  for (const [Behavior, LockDelay, delayMs] of [
    ["release", 15e9, 15_000],
    ["delete", 61e9, 60_000],
    ["release", 1, 1],
  ] as const) {
    const { cluster, run, get, end } = setUp({ Behavior, LockDelay });
    run({ ...LOCK, Flags: "7" });
    cluster.nowMs = 500;
    end("s");
    const left =
      Behavior === "delete"
        ? { ModifyIndex: 0 }
        : { Value: "v", Flags: "7", LockIndex: 1, ModifyIndex: 5 };
    assert.partialDeepStrictEqual(get(), { ...left, Holder: null });
    cluster.nowMs += delayMs - 1;
    assert.equal(run(RIVAL_LOCK), 'failed to lock key "k" due to lock delay');
    assert.ok(Array.isArray(run(keyOp("set"))));
    cluster.nowMs += 1;
    run(RIVAL_LOCK);
    assert.equal(get().Holder?.ID, "t");
  }
});

test("a session that has ended holds no lock, even before the lock is released", () => {
  const { cluster, run, get } = setUp();
  run(LOCK);
  cluster.change((plan) => plan.delete(sessionKey("s")));
  for (const Verb of ["check-session", "unlock"])
    assert.equal(typeof run({ ...LOCK, Verb }), "string");
  assert.deepEqual(run(keyOp("check-session")), [get()]);
});

test("a key that another program has created again does not inherit the old lock", () => {
  const { cluster, run, get, end } = setUp({ Behavior: "delete" });
  run(LOCK);
  run(keyOp("delete"));
  cluster.putText("kv/k", "new");
  assert.equal(get().Holder, null);
  end("s");
  assert.equal(get().Value, "new");
  assert.deepEqual(cluster.keys(KEY_METAS.dir), []);
});

test("a transaction fails if a concurrent write has made one of its conditions false", () => {
  type Rig = ReturnType<typeof setUp>;
  const cases: [op: KeyOp, rival: (rig: Rig) => unknown, succeeds: boolean][] = [
    [RIVAL_LOCK, ({ run }) => run(LOCK), false],
    [RIVAL_LOCK, ({ end }) => end("t"), false],
    [RIVAL_LOCK, ({ run, end }) => [run(LOCK), end("s")], false],
    [{ ...RIVAL_LOCK, Key: "held" }, ({ run, end }) => [run(LOCK), end("s")], true],
    [keyOp("get-tree"), ({ run }) => run(keyOp("set", { Key: "k2" })), false],
    [keyOp("get-tree", { Key: "h" }), ({ run }) => run(keyOp("delete", { Key: "held" })), false],
    [
      keyOp("check-session", { Key: "held", Session: "t" }),
      ({ cluster }) => cluster.change((plan) => plan.delete(sessionKey("t"))),
      false,
    ],
  ];
  for (const [op, rival, succeeds] of cases) {
    const rig = setUp({ Behavior: "delete", LockDelay: 1e9 });
    rig.run({ ...RIVAL_LOCK, Key: "held" });
    const planner = (plan: WritePlan) => [applyKeyOp(plan, op), plan.write("kv/out", "")];
    assert.equal(
      rig.cluster.race(planner, () => rival(rig)),
      succeeds,
      String(rival),
    );
  }
});

test("in any order of operations, a lock is granted exactly if no other session holds it", () => {
  const random = new Prng(1);
  const { cluster, run, get, end } = setUp();
  let holder: string | undefined;
  for (let step = 0; step < 300; step++) {
    const Session = random.pick(["s", "t"]);
    const verb = random.pick(["lock", "lock", "unlock", "set", "delete", "delete-tree", "end"]);
    if (verb === "end") {
      end(Session);
      cluster.add(SESSIONS, { ID: Session, Behavior: random.pick(["release", "delete"]) });
    } else {
      const hasSucceeded = Array.isArray(run(keyOp(verb, { Session })));
      if (verb === "lock") holder ??= Session;
      assert.equal(hasSucceeded, !verb.endsWith("lock") || holder === Session);
    }
    if (verb.startsWith("delete") || (holder === Session && ["unlock", "end"].includes(verb)))
      holder = undefined;
    assert.equal(get().Holder?.ID, holder);
  }
});
