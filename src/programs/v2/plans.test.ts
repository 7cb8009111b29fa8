import assert from "node:assert/strict";
import { test } from "node:test";
import { DEPTH_MAX, parentOf, ROOT } from "./layout.ts";
import { errorText, newTree, nodeText } from "./testing/tree.ts";

/** The name of the file begins with that of a directory, which must not delete it. */
const SETUP = ["PUT /df?value=1&ttl=9", "PUT /d/_x?value=2", "PUT /e?dir=true"];
const D = "/d/ /d/_x=2";
const F = "/df=1~9000";
const E = "/e/";

// The last column has the created index of the written node, and the event that watchers get.
for (const [request, tree, stored] of [
  ["PUT /df?value=3", [D, "/df=3", E], "5 set"],
  ["PUT /df?dir=true&value=3", [D, "/df/", E], "5 set"],
  ["PUT /e/a/b?value=3&ttl=2", [D, F, E, "/e/a/ /e/a/b=3~2000"], "5 set"],
  ["PUT /n?prevExist=false&ttl=0", [D, F, E, "/n=~0"], "5 create"],
  ["PUT /df?prevExist=true&value=3&dir=true", [D, "/df=3", E], "2 update"],
  ["PUT /e?prevExist=true&ttl=1", [D, F, "/e/~1000"], "4 update"],
  ["PUT /df?prevValue=1&value=3", [D, "/df=3", E], "2 compareAndSwap"],
  ["PUT /df?prevIndex=2&value=3", [D, "/df=3", E], "2 compareAndSwap"],
  ["PUT /df?refresh=true&ttl=1", [D, "/df=1~1000", E], "5 null"],
  ["PUT /df?refresh=true&ttl=1&dir=true", [D, "/df/~1000", E], "5 null"],
  ["PUT /df?refresh=true&ttl=1&prevValue=1", [D, "/df=1~1000", E], "2 null"],
  ["POST /e?value=3&ttl=1", [D, F, E, "/e/#5=3~1000"], "5 create"],
  ["POST /n?dir=true", [D, F, E, "/n/ /n/#5/"], "5 create"],
  ["POST /", ["/#5=", D, F, E], "5 create"],
  ["DELETE /df", [D, E], null],
  ["DELETE /df?dir=true", [D, E], null],
  ["DELETE /df?prevValue=1&prevIndex=2", [D, E], null],
  ["DELETE /e?dir=true", [D, F], null],
  ["DELETE /d?recursive=true", [F, E], null],
] as const) {
  test(`${request} leaves ${tree.join(" ")}`, async () => {
    const { write, nodes, dump } = await newTree(...SETUP);
    const before = nodes();
    const { index, path, node, previous } = await write(request);
    assert.equal(dump(), tree.join(" "));
    assert.equal(index, 5);
    assert.equal(node && `${node.createdIndex} ${node.action}`, stored);
    const found = [before, nodes()].map((all) => all.find((it) => it.path === path) ?? null);
    assert.deepEqual([previous, node], found);
  });
}

for (const [request, error] of Object.entries({
  "PUT /": "107 /",
  "DELETE /?recursive=true": "107 /",
  "DELETE /?prevIndex=1": "102 ",
  "PUT /e": "102 /e",
  "PUT /e?dir=true": "102 /e",
  "PUT /e?refresh=true&ttl=1": "102 /e",
  "PUT /e?prevExist=true&value=3": "102 /e",
  "PUT /e?prevIndex=4": "102 /e",
  "PUT /e?prevExist=false": "105 /e",
  "PUT /df?prevExist=false": "105 /df",
  "PUT /df/a/b": "104 /df",
  "POST /df": "104 /df",
  "PUT /e/a/b?prevExist=true": "100 /e/a",
  "PUT /n?refresh=true&ttl=1": "100 /n",
  "PUT /df?prevValue=2&prevIndex=2": "101 [2 != 1]",
  "PUT /df?prevValue=1&prevIndex=3": "101 [3 != 2]",
  "DELETE /df?prevValue=11&prevIndex=1": "101 [11 != 1] [1 != 2]",
  "DELETE /e": "102 /e",
  "DELETE /e?prevIndex=4&recursive=true": "102 /e",
  "DELETE /d?dir=true": "108 /d",
  "DELETE /df/a": "104 /df",
  "DELETE /n": "100 /n",
})) {
  test(`${request} fails with ${error}, and changes nothing`, async () => {
    const { cluster, write } = await newTree(...SETUP);
    const result = write(request);
    await assert.rejects(result, { index: 4 });
    assert.equal(await result.catch(errorText), error);
    assert.equal(cluster.revision, 4);
  });
}

test("prevIndex names the last change of a file, and not its creation", async () => {
  const { write } = await newTree("PUT /a", "PUT /a?prevIndex=2");
  assert.equal(await write("PUT /a?prevIndex=2").catch(errorText), "101 [2 != 3]");
});

test("a write near the depth limit is either refused or can be read", async () => {
  for (const [method, depthMax] of Object.entries({ PUT: DEPTH_MAX, POST: DEPTH_MAX - 1 })) {
    const { write, nodes } = await newTree();
    const { node } = await write(`${method} ${"/a".repeat(depthMax)}`);
    assert.deepEqual(nodes().at(-1), node);
    await assert.rejects(write(`${method} ${"/b".repeat(depthMax + 1)}`), { errorCode: 209 });
  }
});

test("in-order names rise in commit order, and a deleted name is not used again", async () => {
  const { cluster, write, dump } = await newTree("PUT /q?dir=true&ttl=1");
  cluster.beforeCalls.push(null, async () => write(`DELETE ${(await write("POST /q")).path}`));
  await write("POST /q");
  assert.equal(dump(), "/q/~1000 /q/#5=");
});

const RACING = [
  "PUT /d/a?value=2",
  "PUT /d/a?dir=true",
  "PUT /d/a/b",
  "PUT /d/a?prevExist=false",
  "PUT /d/a?prevValue=1&value=3",
  "PUT /d/a?refresh=true&ttl=1",
  "DELETE /d/a",
  "DELETE /d/a?prevValue=1",
  "DELETE /d?dir=true",
  "DELETE /d?recursive=true",
  "PUT /d",
];

/** Runs `rivals` before `request`, or else between its reads and its transaction. */
async function race(setup: string, request: string, rivals: readonly string[], reads: number) {
  const { cluster, write, nodes } = await newTree(setup);
  const runRivals = async (): Promise<void> => {
    for (const rival of rivals) await write(rival).catch(errorText);
  };
  cluster.beforeCalls.push(...Array<null>(reads).fill(null), runRivals);
  const result = await write(request).catch(errorText);
  const parents = [ROOT, ...nodes().flatMap((node) => (node.isDirectory ? node.path : []))];
  for (const node of nodes()) assert.ok(parents.includes(parentOf(node.path)), nodeText(node));
  return { outcome: [result, nodes()], reads: cluster.calls.indexOf("txn") };
}

test("a write that any other overtakes has the same effect as if it had begun later", async () => {
  const allRivals = [...RACING.map((rival) => [rival]), RACING.slice(-2)];
  for (const setup of ["PUT /other", "PUT /d?dir=true", "PUT /d/a?value=1"]) {
    for (const request of RACING) {
      const { reads } = await race(setup, request, [], 0);
      for (const rivals of reads > 0 ? allRivals : []) {
        const serial = await race(setup, request, rivals, 0);
        const overtaken = await race(setup, request, rivals, reads);
        assert.deepEqual(overtaken.outcome, serial.outcome, [setup, ...rivals, request].join(", "));
      }
    }
  }
});
