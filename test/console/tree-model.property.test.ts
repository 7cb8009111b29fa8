import assert from "node:assert/strict";
import { test } from "node:test";
import { KeyTree, type ReadKeys } from "../../console/src/keys/tree-model.ts";
import { type KeyRange, prefixRange } from "../../console/src/lib/bytes.ts";
import { Prng } from "../../src/base/prng.ts";

const SEED = Number(process.env["SEED"] ?? 43);
const EVERYTHING = [{ start: "", end: "" }];

function contains({ start, end }: KeyRange, key: string): boolean {
  return key >= start && (end === "" || key < end);
}

class Store {
  keys: string[] = [];
  revision = 1;
  fetched = 0;

  readonly read: ReadKeys = async (range, { limit }) => {
    const found = this.keys.filter((key) => contains(range, key));
    const kvs = found.slice(0, limit).map((key) => ({ key }));
    this.fetched += kvs.length;
    return { kvs, count: found.length, revision: this.revision };
  };

  set(keys: readonly string[]): void {
    this.keys = [...new Set(keys)].sort();
    this.revision += 1;
  }
}

/** Loads all that the tree needs, and returns its top level as `path count`. */
async function listed(tree: KeyTree, store: Store): Promise<string[]> {
  while (await tree.step(tree.rows(), store.revision));
  const top = tree.rows().filter(({ depth }) => depth === 0);
  return top.map(({ child }) => `${child!.path} ${child!.count}`);
}

function expected(keys: readonly string[]): string[] {
  const groups = Map.groupBy(keys, (key) => /^[^/]*\/?/.exec(key)![0]);
  return [...groups].map(([path, group]) => `${path} ${group.length}`);
}

test(`a level lists and counts the readable keys as they change (seed ${SEED})`, async () => {
  const prng = new Prng(SEED);
  const some = (): string[] =>
    Array.from({ length: 12 }, () => {
      const name = `${"abc\xff"[prng.below(4)]}${prng.below(30)}`;
      const stem = name + ["/", "/", "", "-"][prng.below(4)]!;
      return Array.from({ length: [1, 3, 25, 600][prng.below(4)]! }, (_, at) => stem + (at || ""));
    }).flat();
  for (let round = 0; round < 12; round++) {
    const limited = [prefixRange("a1"), { start: "a15/3", end: "b2/5" }, prefixRange("\xff")];
    const allowed = round % 2 === 0 ? EVERYTHING : limited;
    const store = new Store();
    const tree = new KeyTree("", allowed, store.read);
    for (let change = 0; change < 6; change++) {
      const gone = "abc\xff"[prng.below(4)]!;
      store.set([
        ...store.keys.filter((key) => !key.startsWith(gone)),
        ...(change % 2 ? [] : some()),
      ]);
      const readable = store.keys.filter((key) => allowed.some((range) => contains(range, key)));
      assert.deepEqual(await listed(tree, store), expected(readable));
    }
  }
});

test("the keys inside large folders are counted without being fetched", async () => {
  const store = new Store();
  store.set(Array.from({ length: 50_000 }, (_, at) => `${at % 5}/${at}`));
  assert.deepEqual(
    await listed(new KeyTree("", EVERYTHING, store.read), store),
    expected(store.keys),
  );
  assert.ok(store.fetched < 1000, `${store.fetched} keys fetched`);
});
