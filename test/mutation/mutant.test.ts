import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { globSync, mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { test } from "node:test";
import { MUTANTS } from "../compat/differential/mutation/mutants.ts";
import { applyMutant, CONTROL, readMutants, ROOT, sourceOf } from "./mutant.ts";

for (const [dir, least] of [
  ["raft/mutation/mutants", 15],
  ["sim/mutation/mutants", 12],
  ["sim/repair/mutants", 3],
  ["sim/federation/mutants", 5],
  ["sim/federation/events/mutants", 9],
  ["sim/multiraft/mutants", 6],
  ["sim/shards/mutants", 6],
  ["sim/shards/policy/mutants", 5],
  ["sim/zookeeper/mutants", 5],
  ["compat/recover/mutants", 17],
  ["compat/antithesis/mutants", 1],
  ["integration/large-values/mutants", 2],
] as const) {
  test(`every mutant of ${dir} quotes an existing file and text`, () => {
    const mutants = readMutants(path.join(import.meta.dirname, "..", dir));
    assert.ok(mutants.length >= least);
    for (const mutant of mutants) assert.ok(applyMutant(mutant, sourceOf).size > 0);
  });
}

test("the control and the differential tester's mutants quote an existing file and text", () => {
  for (const mutant of [CONTROL, ...MUTANTS]) assert.ok(applyMutant(mutant, sourceOf).size > 0);
});

// A member may catch a ReferenceError, and fail only one call. A suite would take that for a kill.
test("no mutant has a syntax error or an undefined name", () => {
  using dir = mkdtempDisposableSync(path.join(tmpdir(), "skein-mutants-"));
  const folders = globSync("test/**/mutants", { cwd: ROOT, exclude: ["**/node_modules/**"] });
  const mutants = [...folders.flatMap((each) => readMutants(path.join(ROOT, each))), ...MUTANTS];
  for (const [at, mutant] of mutants.entries()) {
    for (const [file, text] of applyMutant(mutant, sourceOf)) {
      const name = `${at} ${mutant.name} ${file}`.replaceAll("/", "-");
      writeFileSync(path.join(dir.path, name), text);
    }
  }
  const config = { env: { builtin: true, node: true }, rules: { "no-undef": "error" } };
  writeFileSync(path.join(dir.path, ".oxlintrc.json"), JSON.stringify(config));
  const args = [path.join(ROOT, "node_modules/.bin/oxlint"), "--quiet"];
  const { status, stdout } = spawnSync(process.execPath, args, { cwd: dir.path, encoding: "utf8" });
  assert.equal(status, 0, stdout);
});
