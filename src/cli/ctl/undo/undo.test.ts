import assert from "node:assert/strict";
import { appendFileSync } from "node:fs";
import { test, type TestContext } from "node:test";
import { FULL_TIER } from "../../../base/testing/tier.ts";
import { startMember } from "../../../embed/embedded-member.ts";
import { json, secret, TERMINATING } from "../../../kubernetes/testing/objects.ts";
import { ctl } from "../testing/ctl.ts";
import { snapshotFile } from "../testing/snapshot-file.ts";

async function cluster(t: TestContext, quotaBytes = 0) {
  const member = await startMember({
    inMemory: true,
    listenClientUrls: ["http://127.0.0.1:0"],
    flags: { "quota-backend-bytes": quotaBytes },
  });
  t.after(() => member.close());
  const { kv, maintenance } = member.client();
  const flags = [`--endpoints=${member.clientUrls[0]}`, "--command-timeout=60s", "--yes"];
  const undo = async (line: string, exitCode: number, expected: RegExp): Promise<string> => {
    const { code, out, err } = await ctl(["undo", ...flags, ...line.split(" ")]);
    assert.match(out + err, expected);
    assert.equal(code, exitCode, line);
    return out;
  };
  const save = async (): Promise<string> => {
    const path = `${snapshotFile(t)}.saved`;
    for await (const { blob } of maintenance.snapshot()) appendFileSync(path, blob);
    return path;
  };
  /** Runs the last command that an undo has printed. */
  const takeBack = (text: string, expected: RegExp): Promise<string> =>
    undo([...text.matchAll(/^ {2}skeinctl undo (.*)/gm)].at(-1)![1]!, 0, expected);
  return { kv, maintenance, undo, takeBack, save };
}

test("a file is a source at any of its revisions, and a foreign one needs consent", async (t) => {
  const { kv, undo, save } = await cluster(t);
  for (const key of ["a", "b", "c"]) await kv.put(key, "old");
  const file = await save();
  await kv.delete("a");
  for (const key of ["b", "d"]) await kv.put(key, "new");
  await kv.compact(7);
  await undo(`a z --from ${file} --only-create`, 0, /^Using revision 4 .*\n\+ a old\n1 key/);
  assert.deepEqual(await kv.getAllText(""), { a: "old", b: "new", c: "old", d: "new" });
  await undo(`a z --from ${file} --to-revision 3`, 0, /1 to update, 2 to delete/);
  await undo(`a --from ${file} --to-revision 5`, 1, /has the revisions 1 to 4, but not 5/);
  await undo(`a --from ${file} --to-time 1m`, 128, /need a backup/);
  await undo(`a --from ${file}x`, 1, /cannot find/);
  await undo("a z --from /", 128, /give either/);
  await undo(`a --from ${file} --yes true`, 128, /"true" would be one end of a range/);
  await undo(`a --from ${file} --yes z`, 128, /"z" would be one end of a range/);
  await undo(`--from ${file} --yes y z`, 128, /"y" would be one end of a range/);
  await (await cluster(t)).undo(`a --from ${file}`, 1, /of another history/);
  const foreign = `z --from ${snapshotFile(t, ["z", "1"])}`;
  await undo(foreign, 1, /of another cluster.* add --other-cluster/);
  await undo(`${foreign} --other-cluster`, 0, /Put back 1 key.*Warning/s);
});

test(
  "a namespace comes back from the history, and after a compaction from a file",
  FULL_TIER,
  async (t) => {
    const { kv, undo, save } = await cluster(t);
    const key = "/k/namespaces/shop";
    const shop = "--namespace shop --registry-prefix /k";
    const remove = async (): Promise<void> => {
      await kv.put(key, json("n", TERMINATING));
      await kv.delete("/k/secrets/", { prefix: true });
      await kv.delete("/k/events/", { prefix: true });
      await undo(shop, 6, /shop is left out: it is terminating.*Nothing can be written/s);
      await kv.delete(key);
    };
    await kv.put(key, json("n"));
    await kv.put("/k/events/shop/e", json("e"));
    await kv.put("/k/secrets/shop/old", json("o", TERMINATING).replace("Any", "Secret"));
    await kv.put("/k/secrets/shop/db", secret("hunter"));
    await undo(shop, 1, /shop exists, and .* shows no beginning of a deletion/);
    const before = await save();
    await undo(`${shop} --from ${before}`, 6, /old is left out: it is terminating/);
    await remove();
    await kv.compact(5);
    await undo("--namespace shop", 1, /Check the name and --registry-prefix/);
    await undo(`${shop} --to-revision 6`, 1, /already terminating/);
    await undo(`${shop} --dry-run --show-objects`, 6, /password: \(hidden\).*uid: o/s);
    await undo(
      shop,
      6,
      /revision 5\.\n\+.*\n\+.*\n!.*\nLeft .*: events \(1\).\n[^]*Put back 2 keys.\n1 object is/,
    );
    await undo(shop, 6, /Already there: namespaces \(1\), secrets \(1\).*Nothing can be/s);
    await remove();
    const after = await save();
    await kv.compact(11);
    await undo(shop, 1, /If the deletion is compacted/);
    await undo(`${shop} --from ${before} --dry-run`, 6, /2 to create.*ends while the namespace/s);
    await undo(`${shop} --from ${after}`, 0, /revision 10 of.*2 keys.\nWarning.*--to-revision 5/s);
    assert.deepEqual(await kv.keys("/"), [key, "/k/secrets/shop/db"]);
    await remove();
    await kv.put(key, json("new"));
    await undo(`${shop} --from ${await save()}`, 1, /another UID/);
    for (const line of [`${shop} a`, `${shop} --prefix`, "--namespace a/b"]) {
      await undo(line, 128, /--namespace/);
    }
  },
);

test(
  "objects deleted before their namespace, and a stale file, are pointed out",
  FULL_TIER,
  async (t) => {
    const { kv, undo, save } = await cluster(t);
    await kv.put("/registry/namespaces/a", json("n"));
    const stale = await save();
    for (const path of ["secrets/a/db", "secrets/b/db", "events/a/e", "roles/a/again"]) {
      await kv.put(`/registry/${path}`, json("o"));
      await kv.delete(`/registry/${path}`);
    }
    await kv.put("/registry/roles/a/again", json("o"));
    await kv.delete("/registry/", { prefix: true });
    await kv.compact(3);
    for (const from of ["", ` --from ${await save()}`]) {
      await undo(
        `--namespace a --dry-run${from}`,
        0,
        /changed.\nWarning: .*a\/db .*revision 3 .*\n$/,
      );
    }
    await undo(`--namespace a --from ${stale}`, 0, /later revision 11.*leave out --from/);
  },
);

test("in a full cluster, the remedy keeps the history before it frees space", async (t) => {
  const { kv, maintenance, undo, save } = await cluster(t, 500_000);
  await kv.put("/registry/namespaces/a", json("n"));
  await kv.delete("/registry/namespaces/a");
  await assert.rejects(kv.put("large", new Uint8Array(500_001)), { code: "NoSpace" });
  await undo("--namespace a", 1, /after 0 keys.*First .* snapshot save FILE.*doctor.*--from FILE/s);
  const file = await save();
  await kv.compact(3);
  await maintenance.alarmDisarm({ memberID: 0n, alarm: 0 });
  await undo(`--namespace a --from ${file}`, 0, /Put back 1 key/);
});

test(
  "without a revision, an object comes back from before its mark, in any source",
  FULL_TIER,
  async (t) => {
    const { kv, undo, takeBack, save } = await cluster(t);
    const folder = "/registry/persistentvolumeclaims/shop/";
    const key = `${folder}data`;
    await kv.put("/registry/namespaces/shop", json("n"));
    await kv.put(key, json("c"));
    await kv.put(key, json("c", { ...TERMINATING, finalizers: ["a", "b"] }));
    await kv.put(key, json("c", { ...TERMINATING, finalizers: ["b"] }));
    await undo(key, 6, /waits for the finalizers b. To cancel the deletion, add --force/);
    const held = await save();
    await kv.delete(key);
    const gone = await save();
    await undo(`${key} --to-revision 5`, 6, /already being deleted.*without a revision/);
    await undo(`--prefix ${folder} --from ${gone}`, 0, /deleted before the snapshot.*shop\/data/);
    for (const line of [
      `${key} --from ${gone}`,
      `--prefix ${folder} --from ${held}`,
      key,
      `--prefix ${folder}`,
    ]) {
      const text = await undo(line, 0, /Put back 1 key/);
      assert.deepEqual(await kv.getAllText(folder), { [key]: json("c") }, line);
      await takeBack(text, /1 to delete/);
      assert.deepEqual(await kv.keys(folder), [], line);
    }
    await undo("/registry/none", 1, /does not exist, and .* shows no beginning of a deletion/);
    await undo("--prefix plain", 128, /give either --to-revision/);
  },
);

test("the printed command takes a namespace back, also after a compaction", async (t) => {
  const { kv, undo, takeBack } = await cluster(t);
  const object = (name: string, namespace?: string) => json(name, { name, namespace });
  await kv.put("/kubernetes.io/namespaces/default", object("default"));
  await kv.put("/kubernetes.io/namespaces/shop", object("shop"));
  await kv.put("/openshift.io/routes/shop/web", object("web", "shop"));
  await kv.put("/kubernetes.io/namespaces/shop", json("shop", TERMINATING));
  await kv.delete("/openshift.io/routes/shop/web");
  await kv.delete("/kubernetes.io/namespaces/shop");
  const text = await undo("--namespace shop", 0, /prefix \/kubernetes.io\/.*routes.*Put back 2/s);
  await kv.compact((await kv.put("/openshift.io/routes/default/a", object("a"))).header.revision);
  await takeBack(text, /2 to delete/);
  assert.deepEqual(await kv.keys("/"), [
    "/kubernetes.io/namespaces/default",
    "/openshift.io/routes/default/a",
  ]);
});

test("the finalizers are named also when the mark is compacted", async (t) => {
  const { kv, undo } = await cluster(t);
  const key = "/registry/namespaces/shop";
  await kv.put(key, json("n", { ...TERMINATING, finalizers: ["a.io/keep"] }));
  await kv.compact((await kv.put("other", "")).header.revision);
  for (const line of [key, "--namespace shop"])
    await undo(line, 1, /waits for the finalizers a.io/);
});

test("a preview that is printed in several pieces lists each key once, in order", async (t) => {
  const { kv, undo } = await cluster(t);
  const keys = Array.from({ length: 40 }, (_, at) => `${"k".repeat(1000)}${100 + at}`);
  await Promise.all(keys.map((key) => kv.put(key, "old")));
  const { header } = await kv.delete("k", { prefix: true });
  const out = await undo(`k --prefix --to-revision ${header.revision - 1}`, 0, /Put back 40 keys/);
  assert.ok(out.startsWith(`${keys.map((key) => `+ ${key} old\n`).join("")}40 keys`));
});
