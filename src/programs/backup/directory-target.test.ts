import assert from "node:assert/strict";
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { tmpdir } from "node:os";
import path from "node:path";
import { before, mock, test } from "node:test";
import { utf8 } from "../../base/testing/bytes.ts";
import { needs } from "../../base/testing/needs.ts";
import { DirectoryTarget } from "./directory-target.ts";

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
