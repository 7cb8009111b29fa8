import assert from "node:assert/strict";
import { test } from "node:test";
import { newMachine } from "../testing/machine-rig.ts";
import { OPEN } from "../testing/peer.ts";
import { AclTable } from "./acl.ts";
import { isValidPath, PATH_CHARACTERS_MAX } from "./paths.ts";
import { bytesOf, type NodeRecord, nodeRecord, statOf } from "./tree.ts";

const acl = new AclTable().of(OPEN);
const RECORD = nodeRecord({ path: "/a", data: "", acl });

test("a path is absolute, and has no empty or relative name and no forbidden character", () => {
  const longest = "/".padEnd(PATH_CHARACTERS_MAX, "a");
  for (const path of ["/", "/a/.b/...", "/ ~\u00a0\ud7ff\uf900\uffef", longest]) {
    assert.ok(isValidPath(path), path);
  }
  const characters = "\0\x1f\x7f\x9f\ud800\uf8ff\ufff0".split("").map((each) => `/${each}`);
  for (const path of ["", "a", "/a/", "//a", "/.", "/../a", `${longest}a`, ...characters]) {
    assert.ok(!isValidPath(path), path);
  }
});

test("every field of a record changes the digest", () => {
  const numbers = Object.entries(RECORD).filter(([, value]) => value === 0);
  const variants: Partial<NodeRecord>[] = [
    {},
    { path: "/b" },
    { data: null },
    { data: "x" },
    { acl: new AclTable().of([]) },
    ...numbers.flatMap(([name]) => [{ [name]: 1 }, { [name]: 2 ** 40 }]),
  ];
  const digests = variants.map((variant) => {
    const { tree } = newMachine();
    tree.add(nodeRecord({ ...RECORD, ...variant }));
    return tree.digest;
  });
  assert.equal(new Set(digests).size, 25);
});

test("the counts and indexes follow additions, replacements and removals", () => {
  const { tree } = newMachine();
  const root = tree.get("/")!;
  const parent = tree.get("/zookeeper")!;
  const { bytes, digest } = tree;
  const counts = () => [
    [tree.size, tree.bytes - bytes, tree.ephemeralCount, tree.perishable.size],
    [tree.ownedBy(7).length, root.children!.descendants, parent.children!.nameCharacters],
  ];
  const first = tree.add({ ...RECORD, path: "/zookeeper/a", owner: 7 });
  const second = tree.add({ ...RECORD, path: "/zookeeper/b", owner: 7, ttlMs: 1 });
  tree.replace(first, { ...first.record, data: "xyz" });
  assert.deepEqual(counts(), [
    [6, 851, 2, 1],
    [2, 5, 17],
  ]);
  assert.deepEqual(tree.ownedBy(0), []);
  tree.remove(second);
  assert.deepEqual(counts(), [
    [5, bytesOf(first.record), 1, 0],
    [1, 4, 15],
  ]);
  const loaded = newMachine().tree;
  loaded.add(first.record);
  assert.equal(loaded.digest, tree.digest);
  tree.remove(first);
  assert.deepEqual([...counts(), tree.digest], [[4, 0, 0, 0], [0, 3, 13], digest]);
  assert.throws(() => tree.remove(parent), /leaf/);
  assert.throws(() => tree.add(parent.record), /one node/);
  assert.throws(() => tree.add({ ...RECORD, path: "/x/y" }), /needs its parent/);
});

test("a new tree has ZooKeeper's nodes, and the digest that version 1 of the rules stores", () => {
  const { tree, digest } = newMachine();
  assert.equal(statOf(tree.get("/")!).cversion, -1);
  assert.equal(tree.get("/zookeeper/config")!.record.acl.text, '[["world","anyone",1]]');
  assert.equal(digest, 1_737_777_630);
});
