import assert from "node:assert/strict";
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { tmpdir } from "node:os";
import path from "node:path";
import { before, mock, test } from "node:test";
import { utf8 } from "../../base/testing/bytes.ts";
import { needs } from "../../base/testing/needs.ts";
import { DirectoryTarget } from "./directory-target.ts";
import { openRepository } from "./repository.ts";

const OPTIONS = needs("syncs of directories");
/** What a power loss would keep, by inode: the names in a directory, or the text of a file. */
const synced = new Map<bigint, string[] | string>();

// The hook gives this file a process of its own, so the change of `fs` reaches no other test.
before(() => {
  const { open } = fs.promises;
  mock.method(fs.promises, "open", async (file: string, flags: string, mode?: number) => {
    const handle = await open(file, flags, mode);
    handle.sync = async () => {
      const stat = await handle.stat({ bigint: true });
      synced.set(stat.ino, stat.isFile() ? fs.readFileSync(file, "utf8") : fs.readdirSync(file));
    };
    return handle;
  });
  syncBuiltinESMExports();
});

/** The text of the file `name` below `root` after a power loss. @throws if the file is lost. */
function afterPowerLoss(root: string, name: string): unknown {
  const kept = (file: string) => synced.get(fs.statSync(file, { bigint: true }).ino);
  let at = root;
  for (const part of name.split("/")) {
    assert.ok(kept(at)?.includes(part), `the name ${part} was not synced in ${at}`);
    at = path.join(at, part);
  }
  return kept(at);
}

for (const name of ["catalog", "folder/snapshot"]) {
  test(
    `${name} outlasts a power loss once it is put, also in new directories`,
    OPTIONS,
    async () => {
      using dir = fs.mkdtempDisposableSync(path.join(tmpdir(), "skein-target-"));
      synced.clear();
      const target = new DirectoryTarget(path.join(dir.path, "new/backups"));
      await target.prepare();
      await target.put(name, utf8("data"));
      assert.equal(afterPowerLoss(dir.path, `new/backups/${name}`), "data");
    },
  );
}

test("an empty file and a dangling link count as lost", OPTIONS, async () => {
  using dir = fs.mkdtempDisposableSync(path.join(tmpdir(), "skein-target-"));
  const target = new DirectoryTarget(dir.path);
  await target.put("folder/whole", utf8("data"));
  await target.put("folder/empty", utf8(""));
  fs.symlinkSync("nowhere", path.join(dir.path, "folder/link"));
  assert.deepEqual(await target.files("folder"), ["folder/whole"]);
});

test("a mistyped URL is not taken for a directory", async () => {
  const open = (location: string) => openRepository(location, () => "", { env: {} });
  for (const location of ["s3:/bucket/prod", "s3:bucket", "S3://bucket", "gs:/bucket"])
    await assert.rejects(open(location), /must be a directory or s3:/, location);
  for (const location of ["C:/backups", "s3/backups", "./s3:"]) await open(location);
});
