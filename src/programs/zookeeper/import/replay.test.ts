import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../base/prng.ts";
import { Op } from "../protocol/codes.ts";
import { JuteReader } from "../protocol/jute.ts";
import { CONTAINER } from "../state/tree.ts";
import { type Field, jute, recordedFiles, snapshotOf, storedNode } from "../testing/data-files.ts";
import { openSnapshot, transactionsOf } from "./files.ts";
import { decodeTxnHeader, FuzzyTree } from "./replay.ts";

/** A session of the server with the id 255. */
const ANN = 0xff0001dd_ce460000n;
/** The next session of that server. As doubles, the two ids would be equal. */
const BOB = 0xff0001dd_ce460001n;
const ACL = [1, 31, "world", "anyone"];

function treeOf(...nodes: Field[][]) {
  const tree = new FuzzyTree(openSnapshot("", snapshotOf([storedNode(""), ...nodes].flat())));
  let zxid = 0;
  const apply = (session: bigint, type: number, ...body: Field[]): string => {
    tree.apply({ session, type, zxid: ++zxid, timeMs: 0 }, new JuteReader(jute(...body)));
    return [...tree.nodes.keys()].join(" ");
  };
  return { nodes: tree.nodes, apply };
}

test("the result does not depend on the moment at which a snapshot has seen each node", () => {
  const files = recordedFiles();
  const txns = Object.keys(files)
    .filter((name) => name.startsWith("log."))
    .flatMap((name) => [...transactionsOf(files[name], assert.fail)])
    .sort(
      (a, b) => decodeTxnHeader(new JuteReader(a)).zxid - decodeTxnHeader(new JuteReader(b)).zxid,
    );
  const empty = () => new FuzzyTree(openSnapshot("", files["snapshot.0"]));
  const apply = (tree: FuzzyTree, txn: Buffer) => {
    const input = new JuteReader(txn);
    tree.apply(decodeTxnHeader(input), input);
    return [...tree.nodes];
  };
  const exact = empty();
  const states = txns.map((txn) => new Map(apply(exact, txn).map(([path, n]) => [path, { ...n }])));
  const paths = new Set(states.flatMap((state) => [...state.keys()]));
  for (let seed = 0; seed < 20; seed++) {
    const random = new Prng(seed);
    const fuzzy = empty();
    const start = random.below(txns.length);
    for (const path of paths) {
      const node = random.pick(states.slice(start)).get(path);
      if (node !== undefined) fuzzy.nodes.set(path, { ...node });
    }
    for (const txn of txns.slice(start + 1)) apply(fuzzy, txn);
    assert.deepEqual(fuzzy.nodes, exact.nodes, `seed ${seed}`);
  }
});

test("snapshots and logs tell containers, TTL nodes and ephemeral nodes apart", () => {
  const owners = [1n << 63n, 0xff0000ff_ffffffffn, ANN];
  const { nodes, apply } = treeOf(...owners.map((owner) => storedNode(`/${owner}`, { owner })));
  apply(ANN, Op.createContainer, "/c", "", ...ACL, 1);
  apply(ANN, Op.createTtl, "/t", "", ...ACL, 2, 2n ** 40n - 1n);
  apply(ANN, Op.create2, "/e", "", ...ACL, true, 3);
  const kinds = [
    [0n, CONTAINER],
    [0n, 2 ** 40 - 1],
    [ANN, 0],
  ];
  assert.deepEqual(
    [...nodes.values()].map((n) => [n.session, n.ttlMs]),
    [[0n, 0], ...kinds, ...kinds],
  );
});

test("the end of a session deletes only its own nodes, with or without a list of them", () => {
  for (const body of [[], [2, 0n], [2, 77n], [2, "/a", "/c"]]) {
    const { apply } = treeOf(...["/a", "/b"].map((path) => storedNode(path, { owner: ANN })));
    apply(ANN, Op.create, "/c", "", ...ACL, true, 3);
    apply(ANN, Op.delete, "/b");
    apply(BOB, Op.create, "/b", "", ...ACL, true, 4);
    assert.equal(apply(ANN, Op.closeSession, ...body), "/ /b");
  }
});

test("the removal of a container is replayed, and never lowers the parent's pzxid", () => {
  const { nodes, apply } = treeOf(storedNode("/a", { pzxid: 9n }), storedNode("/a/c"));
  assert.equal(apply(0n, 20, "/a/c"), "/ /a");
  assert.equal(nodes.get("/a")!.pzxid, 9);
});

test("a new ACL replaces the old one", () => {
  const { nodes, apply } = treeOf();
  apply(ANN, Op.setAcl, "/", 1, 3, "sasl", "ann", 7);
  assert.partialDeepStrictEqual(nodes.get("/"), {
    aversion: 7,
    acl: { text: '[["sasl","ann",3]]' },
  });
});

test("a failed multi and a reconfig change nothing, and an unknown transaction is refused", () => {
  const { apply } = treeOf(storedNode("/a"));
  assert.equal(apply(ANN, Op.multi, 2, Op.delete, jute("/a"), Op.error, jute(-101)), "/ /a");
  assert.equal(apply(ANN, Op.reconfig), "/ /a");
  assert.equal(apply(ANN, Op.multi, 2, Op.check, jute("/a", 1), Op.delete, jute("/a")), "/");
  assert.throws(() => apply(ANN, 99), /type 99 is unknown/);
});
