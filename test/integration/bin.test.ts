import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { accessSync, constants, readFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { readManifest } from "../../scripts/package/manifest.ts";
import { ROOT } from "./program.ts";

test("npm start and the installed program are the same", () => {
  const { scripts, bin } = JSON.parse(readFileSync(path.join(ROOT, "package.json"), "utf8")) as {
    readonly scripts: { readonly start: string };
    readonly bin: { readonly skein: string };
  };
  assert.equal(`exec sh scripts/run.sh --console ${path.normalize(bin.skein)}`, scripts.start);
});

test("the programs can be run as they are, so that npm changes no file when it links them", () => {
  const { bin } = JSON.parse(readFileSync(path.join(ROOT, "package.json"), "utf8")) as {
    readonly bin: Readonly<Record<string, string>>;
  };
  for (const file of Object.values(bin)) accessSync(path.join(ROOT, file), constants.X_OK);
});

for (const [subpath, { types: source }] of Object.entries(readManifest().exports)) {
  const name = path.posix.join("skeindb", subpath);

  test(`the file for ${name} in scripts/exports lists all exports of its source`, async () => {
    assert.deepEqual({ ...(await import(name)) }, { ...(await import(path.join(ROOT, source))) });
  });

  test(`${name} tells the user of an old Node what to run`, () => {
    const script = `Object.defineProperty(process.versions, "node", { value: "20.20.2" });
      import("${name}");`;
    const args = ["--no-strip-types", "-e", script, "app.mjs"];
    const { status, stderr } = spawnSync(process.execPath, args, { cwd: ROOT, encoding: "utf8" });
    assert.match(stderr, /this is 20.20.2.\n.*: node_modules\/.bin\/node app.mjs\n$/);
    assert.equal(status, 1);
  });
}
