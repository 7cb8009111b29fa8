import assert from "node:assert/strict";
import { mkdtempDisposableSync, readdirSync, readFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { test, type TestContext } from "node:test";
import { startMember } from "../../../embed/embedded-member.ts";
import { ctl } from "../testing/ctl.ts";

async function cluster(t: TestContext, flags = {}) {
  const member = await startMember({
    inMemory: true,
    listenClientUrls: ["http://127.0.0.1:0"],
    flags: { "bcrypt-cost": 4, ...flags },
  });
  t.after(() => member.close());
  const connection = [`--endpoints=${member.clientUrls[0]}`, "--command-timeout=60s"];
  const run = async (line: string, exitCode: number, stdin = ""): Promise<string> => {
    const { code, out, err } = await ctl([...connection, ...line.split(" ")], stdin);
    assert.equal(code, exitCode, `${line}: ${out}${err}`);
    return out || err;
  };
  const { kv, lease } = member.client();
  return { kv, lease, run };
}

test("an import overwrites only when asked, and a dry run writes nothing", async (t) => {
  const { kv, run } = await cluster(t);
  await kv.put("a", "old");
  await kv.put("b", "same");
  const file = '{"a":"new","b":"same","c":"shop"}';
  const preview = await run("import - --dry-run --on-conflict=overwrite", 0, file);
  assert.match(preview, /^~ a new\n\+ c shop\nDry run: 1 created, 1 overwritten, 1 unchanged/);
  assert.match(await run("import - --on-conflict=fail", 1, file), /^! a exists/);
  await run("import - --on-conflict=replace", 128, file);
  assert.deepEqual(await kv.getAllText(""), { a: "old", b: "same" });
  assert.match(await run("import -", 6, file), /^! a exists.*\nImported: 1 created.* 1 left out/);
  assert.deepEqual(await kv.getAllText(""), { a: "old", b: "same", c: "shop" });
  await run("import - --on-conflict=overwrite", 0, file);
  assert.deepEqual(await kv.getAllText(""), { a: "new", b: "same", c: "shop" });
});

test("a leased key becomes permanent only when asked", async (t) => {
  const { kv, lease, run } = await cluster(t);
  await kv.put("a/lock", "me", { lease: (await lease.grant(3600)).id });
  for (const line of ["export a/", "get a/ --prefix -w json"]) {
    const file = await run(line, 0);
    const command = "import - --from-prefix=a/ --to-prefix=b/";
    assert.match(await run(command, 6, file), /^! b\/lock had a lease/);
    assert.deepEqual(await kv.getAllText("b/"), {});
    await run(`${command} --include-leased`, 0, file);
    assert.deepEqual(await kv.getAllText("b/"), { "b/lock": "me" });
    await kv.delete("b/lock");
  }
});

test("an import adapts to the server's limits, and a truncated file writes nothing", async (t) => {
  const { kv, run } = await cluster(t, { "max-txn-ops": 5, "max-request-bytes": 4000 });
  const pairs = Array.from({ length: 150 }, (_, at) => [`a/${at}`, "v".repeat(at * 10)]);
  const file = JSON.stringify(Object.fromEntries([...pairs, ["a/large", "v".repeat(5000)]]));
  assert.match(await run("import -", 6, file), /^! a\/large is above.*\nImported: 150 created/);
  const text = await run("export a/", 0);
  const cut = text.slice(0, text.lastIndexOf("{"));
  assert.match(await run("import - --to-prefix=b/", 3, cut), /truncated.*Nothing was changed/);
  assert.deepEqual(await kv.getAllText("b/"), {});
});

test("the largest value that a put can store is imported and undone, and no larger", async (t) => {
  const { kv, run } = await cluster(t, { "max-request-bytes": 20_000 });
  let value = "v".repeat(20_000);
  while (!(await kv.put("a", value).then(Boolean, () => false))) value = value.slice(1);
  await kv.delete("a");
  assert.match(await run("undo a --yes", 0), /Put back 1 key/);
  assert.equal((await kv.getAllText("a"))["a"], value);
  assert.match(await run("undo a --take-back=4 --yes", 0), /\nDeleted 1 key\.\n$/);
  const file = JSON.stringify({ a: value, b: `${value}v` });
  for (const line of ["import - --dry-run", "import -"])
    assert.match(await run(line, 6, file), /^! b is above.*\n.* 1 created.* 1 left out/m);
  assert.deepEqual(await kv.getAllText(""), { a: value });
});

test("an export is of one revision, and equal keys give equal files", async (t) => {
  const { kv, run } = await cluster(t);
  await kv.put("a", "1");
  const first = await run("export", 0);
  await kv.put("a", "2");
  assert.equal(await run("export --rev=2", 0), first);
  await kv.put("a", "1");
  assert.equal(await run("export", 0), first);
  await kv.compact(4);
  assert.match(await run("export --rev=2", 1), /compacted/);
});

test("an export of no keys replaces no file", async (t) => {
  const { kv, run } = await cluster(t);
  using dir = mkdtempDisposableSync(`${tmpdir()}/skein-export-`);
  const path = `${dir.path}/keys.jsonl`;
  await kv.put("a/name", "shop");
  await run(`export typo/ -o ${path}`, 0);
  await run(`export a/ -o ${path}`, 0);
  assert.match(await run(`export typo/ -o ${path}`, 1), /no keys.*Check the prefix/);
  assert.match(readFileSync(path, "utf8"), /shop/);
  assert.deepEqual(readdirSync(dir.path), ["keys.jsonl"]);
});

test("a user needs permission only for the keys that are exported or imported", async (t) => {
  const { run } = await cluster(t);
  for (const line of ["user add root:r", "user add u:secret", "role add r", "user grant-role u r"])
    await run(line, 0);
  for (const prefix of ["a/", "c/"])
    await run(`role grant-permission r readwrite ${prefix} --prefix`, 0);
  await run("auth enable", 0);
  await run("import - --user=u", 0, '{"a/1":"1","c/1":"1"}');
  assert.match(await run("export a/ --user=u", 0), /\n\{"key":"a\/1","value":"1"\}\n\{"end"/);
  assert.match(await run("export --user=u", 1), /permission denied/);
  assert.match(await run("import - --user=u", 1, '{"b/1":"1"}'), /permission denied. So far: 0/);
});
