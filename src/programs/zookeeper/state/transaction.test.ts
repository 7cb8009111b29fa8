import assert from "node:assert/strict";
import { test } from "node:test";
import { Code, CreateMode, Op, Perm } from "../protocol/codes.ts";
import { callerOf, MachineRig } from "../testing/machine-rig.ts";
import { create, type Field, jute, multi, OPEN } from "../testing/peer.ts";
import { EPHEMERALS_MAX } from "./transaction.ts";
import { CONTAINER, statOf } from "./tree.ts";

const ann = (perms: number) => [{ perms, scheme: "sasl", id: "ann" }];
const check = (path: string, version: number) => multi(Op.multi, [[Op.check, path, version]]);
const withTtl = (mode: number, ttlMs: bigint) => [Op.createTtl, "/n", "", OPEN, mode, ttlMs];

test("a refused write gets its code, changes nothing, and takes a zxid", () => {
  const rig = new MachineRig(create("/a"), create("/a/e", CreateMode.ephemeral));
  const cases: Partial<Record<keyof typeof Code, Field[][]>> = {
    badArguments: [
      ...["n", "/a/", "/x/\0", "/."].map((path) => create(path)),
      ...[-1, 5, 6, 7].map((mode) => create("/n", mode)),
      withTtl(5, 0n),
      withTtl(5, 2n ** 40n),
      withTtl(0, 0n),
      ...["a", "/", "/zookeeper/quota"].map((path) => [Op.delete, path, -1]),
      [Op.setData, "/a/", "", -1],
    ],
    invalidAcl: [create("/n", 0, "", []), [Op.setAcl, "/a", [], -1]],
    noNode: [
      create("/x/y"),
      [Op.delete, "/x", -1],
      [Op.delete, "/x/y", -1],
      [Op.setData, "/x", "", -1],
      [Op.setAcl, "/x", OPEN, -1],
      check("/x", -1),
    ],
    nodeExists: [create("/a"), create("/")],
    noChildrenForEphemerals: [create("/a/e/n")],
    notEmpty: [[Op.delete, "/a", 0]],
    badVersion: [
      [Op.delete, "/a/e", 1],
      [Op.setData, "/a", "", -2],
      [Op.setAcl, "/a", OPEN, 1],
      check("/a", 1),
    ],
  };
  const { digest } = rig.tree;
  for (const [name, requests] of Object.entries(cases)) {
    for (const request of requests) {
      assert.equal(rig.code(request), Code[name as keyof typeof Code], jute(...request).toString());
      assert.equal(rig.tree.digest, digest);
      assert.deepEqual(rig.changes, []);
      assert.equal(rig.machine.zxid, rig.zxid);
    }
  }
});

test("each write needs exactly its permission, on the node or on its parent", () => {
  const cases: [number, Field[]][] = [
    [Perm.create, create("/a/n")],
    [Perm.delete, [Op.delete, "/a/b", 0]],
    [Perm.write, [Op.setData, "/a", "", 0]],
    [Perm.admin, [Op.setAcl, "/a", OPEN, 1]],
    [Perm.read, check("/a", 0)],
  ];
  const rigWith = (perms: number) =>
    new MachineRig(create("/a"), create("/a/b"), [Op.setAcl, "/a", ann(perms), 0]);
  for (const [perm, request] of cases) {
    assert.equal(rigWith(perm).code(request, callerOf("sasl:ann")), Code.ok);
    assert.equal(rigWith(perm).code(request, callerOf("sasl:bob")), Code.noAuth);
    assert.equal(rigWith(Perm.all - perm).code(request, callerOf("sasl:ann")), Code.noAuth);
    assert.equal(rigWith(0).code(request, callerOf("super:")), Code.ok);
  }
});

test("each write changes its own fields of the Stat, and reports its changes", () => {
  const rig = new MachineRig();
  const stat = {
    czxid: 3,
    mzxid: 3,
    pzxid: 3,
    ctime: 30,
    mtime: 30,
    version: 0,
    cversion: 0,
    aversion: 0,
    ephemeralOwner: 0,
    dataLength: 0,
    numChildren: 0,
  };
  const steps: [Field[], object, Partial<typeof stat>, string[]][] = [
    [[Op.create2, "/a", -1, OPEN, 0], { path: "/a", stat }, {}, ["1 /a", "4 /"]],
    [
      [Op.setData, "/a", "xy", 0],
      { stat },
      { mzxid: 4, mtime: 40, version: 1, dataLength: 2 },
      ["3 /a"],
    ],
    [[Op.setAcl, "/a", OPEN, 0], { stat }, { aversion: 1 }, ["0 /a"]],
    [
      create("/a/b"),
      { path: "/a/b" },
      { pzxid: 6, cversion: 1, numChildren: 1 },
      ["1 /a/b", "4 /a"],
    ],
    [[Op.delete, "/a/b", -1], {}, { pzxid: 7, cversion: 2, numChildren: 0 }, ["2 /a/b", "4 /a"]],
  ];
  for (const [request, result, changed, changes] of steps) {
    Object.assign(stat, changed);
    assert.deepEqual(rig.write(request), { op: request[0], ...result });
    assert.deepEqual(statOf(rig.tree.get("/a")!), stat);
    assert.deepEqual(rig.changes, changes);
  }
});

test("the mode decides a node's name, owner and lifetime", () => {
  const cases: [Field[], string, number, number][] = [
    [create("/n", 0), "/n", 0, 0],
    [create("/n", 1), "/n", 1, 0],
    [create("/", 2), "/0000000000", 0, 0],
    [create("/n", 3), "/n0000000000", 1, 0],
    [[Op.createContainer, "/n", "", OPEN, 4], "/n", 0, CONTAINER],
    [[Op.createContainer, "/n", "", OPEN, 1], "/n", 0, CONTAINER],
    [withTtl(5, 1n), "/n", 0, 1],
    [withTtl(6, 2n ** 40n - 1n), "/n0000000000", 0, 2 ** 40 - 1],
  ];
  for (const [request, path, ...expected] of cases) {
    const { owner, ttlMs } = new MachineRig(request).tree.get(path)!.record;
    assert.deepEqual([owner, ttlMs], expected);
  }
});

test("the suffix counts only creations, in 32 bits", () => {
  const rig = new MachineRig(create("/a"), create("/b"), [Op.delete, "/a", 0]);
  const next = (path: string) => assert.deepEqual(rig.write(create("/", 2)), { op: 1, path });
  const root = rig.tree.get("/")!;
  next("/0000000002");
  rig.tree.replace(root, { ...root.record, creates: 2 ** 31 - 1 });
  next("/2147483647");
  next("/-2147483648");
  rig.tree.replace(root, { ...root.record, creates: -5 });
  next("/-000000005");
});

test("a multi sees its own changes, and takes effect as a whole or not at all", () => {
  const rig = new MachineRig(create("/a"), create("/a/e", 1));
  const parts = [
    [Op.setData, "/a", "x", 0],
    [Op.check, "/a", 1],
    [Op.delete, "/a/e", 0],
    [Op.delete, "/a", 1],
    create("/a"),
    create("/a/s", 3),
  ];
  const state = () => [rig.tree.digest, rig.tree.bytes, rig.tree.ownedBy(1), rig.tree.size];
  const before = state();
  const failed = rig.write(multi(Op.multi, [...parts, create("/a"), create("/b")]));
  assert.deepEqual(
    failed,
    [0, 0, 0, 0, 0, 0, -110, -2].map((code) => ({ op: -1, code })),
  );
  assert.deepEqual(state(), before);
  assert.deepEqual(rig.changes, []);
  const results = rig.write(multi(Op.multi, parts)) as { op: number }[];
  assert.deepEqual(
    results.map(({ op }) => op),
    parts.map(([op]) => op),
  );
  assert.equal(rig.tree.get("/a/s0000000000")!.record.czxid, rig.zxid);
});

test("the limit of the tree refuses growth, and nothing else", () => {
  const rig = new MachineRig(create("/a", 0, "x"));
  rig.apply({ type: "settings", treeBytesMax: rig.tree.bytes + 1 });
  const set = (data: string) => [Op.setData, "/a", data, -1];
  for (const request of [create("/b"), set("xyz"), [Op.setAcl, "/a", [...OPEN, ...ann(1)], -1]]) {
    assert.equal(rig.code(request), Code.quotaExceeded);
  }
  assert.equal(rig.code(set("xy")), Code.ok);
  rig.apply({ type: "settings", treeBytesMax: 1 });
  for (const request of [set("ab"), set(""), [Op.setAcl, "/a", OPEN, -1], [Op.delete, "/a", -1]]) {
    assert.equal(rig.code(request), Code.ok);
  }
});

test("the ephemeral nodes of a session, and the expanded ACLs of a multi, are limited", () => {
  const rig = new MachineRig();
  const count = rig.tree.countOwnedBy.bind(rig.tree);
  rig.tree.countOwnedBy = (session) => count(session) * (EPHEMERALS_MAX / 2);
  assert.equal(rig.code(create("/", 3)), 0);
  assert.equal(rig.code(create("/", 3)), 0);
  assert.equal(rig.code(create("/", 3)), -125);
  assert.equal(rig.code(create("/", 2)), 0);
  const caller = callerOf(`sasl:${"a".repeat(1024 - 15)}`);
  const part = create("/", 2, "", [{ perms: 1, scheme: "auth", id: "" }]);
  const codeOf = (parts: number) => rig.code(multi(Op.multi, Array(parts).fill(part)), caller);
  assert.equal(codeOf(4096), Code.ok);
  assert.equal(codeOf(4097), Code.quotaExceeded);
});

test("within a multi, the mode of a create decides the kind of its node", () => {
  const cases: [part: Field[], code: number, ttlMs?: number][] = [
    [create("/n", CreateMode.container), Code.ok, CONTAINER],
    [withTtl(CreateMode.container, 9n), Code.ok, CONTAINER],
    [withTtl(CreateMode.persistent, 9n), Code.ok, 0],
    [withTtl(CreateMode.ttl, 9n), Code.ok, 9],
    [withTtl(7, 9n), Code.badArguments],
    [create("/n", CreateMode.ttl), Code.marshallingError],
  ];
  for (const [part, code, ttlMs] of cases) {
    const rig = new MachineRig();
    assert.equal(rig.code(multi(Op.multi, [part])), code);
    assert.equal(rig.tree.get("/n")?.record.ttlMs, ttlMs);
  }
});
