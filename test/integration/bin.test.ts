import assert from "node:assert/strict";
import { accessSync, constants, readFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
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
