import assert from "node:assert/strict";
import { execSync } from "node:child_process";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { needs } from "../../src/base/testing/needs.ts";
import { withTempDir } from "../../test/integration/program.ts";
import { type Run, RUNS } from "./long-runs.ts";
import { NO_RESULTS, withRun } from "./results.ts";
import { SUITES } from "./suites.ts";
import {
  assertUnchanged,
  atFullSize,
  cleanCommit,
  limitMinutesOf,
  runLanes,
  selectRuns,
  shippedChanges,
} from "./qualify.ts";

const namesOf = (runs: readonly Run[]): string[] => runs.map(({ name }) => name).sort();

test("each suite has one run, and each variant belongs to a suite", () => {
  const plain = RUNS.filter(({ name }) => !name.includes(" "));
  assert.deepEqual(namesOf(plain), Object.keys(SUITES).sort());
  for (const { name } of RUNS) assert.ok(name.split(" ")[0]! in SUITES, name);
});

test("a suite with a result runs again only if it is named", () => {
  const job = { output: "", exitCode: 1, wallSeconds: 1, cpuSeconds: 0 };
  const results = withRun(NO_RESULTS, selectRuns(["robustness"], NO_RESULTS)[0]!, "abc", job);
  const others = RUNS.filter(({ name }) => name !== "robustness");
  assert.deepEqual(selectRuns([], results), others);
  assert.deepEqual(namesOf(selectRuns(["robustness", "kill"], results)), ["kill", "robustness"]);
  assert.throws(
    () => selectRuns(["kill", "kil"], NO_RESULTS),
    /no suite kil;.*"robustness --shards 4"/,
  );
});

test("a run at full size has no smaller amount, and a simulation gets a longer time limit", () => {
  const full = (name: string): Run => atFullSize(selectRuns([name], NO_RESULTS)[0]!);
  assert.equal(full("crash").size, "full");
  assert.equal(full("cluster-sim").amount, "");
  assert.equal(full("cluster-sim").lane, "deterministic");
  assert.equal(full("abuse").lane, "alone");
});

test("no run has a time limit near its usual duration", () => {
  for (const run of RUNS) assert.ok(limitMinutesOf(run) > 1.5 * run.minutes, run.name);
});

test("a suite runs only beside those that its lane allows", async () => {
  const allowed = /^(\w+|(simulation|deterministic),soak|(deterministic|shared)(,shared){1,3})$/;
  for (const slow of ["soak", "simulation", "deterministic", "shared"]) {
    const running = new Set<Run>();
    const started: Run[] = [];
    await runLanes(RUNS, async (run) => {
      started.push(run);
      const lanes = Array.from(running.add(run), ({ lane }) => lane);
      assert.match(lanes.sort().join(), allowed);
      for (let turns = run.lane === slow ? 50 : 1; turns > 0; turns--) await setImmediate();
      running.delete(run);
    });
    assert.equal(started[0]!.name, "soak");
    assert.deepEqual(namesOf(started), namesOf(RUNS));
  }
});

test("only the results may differ from the commit that they name", needs("a POSIX shell"), () =>
  withTempDir(async (dir) => {
    const env = { PATH: process.env["PATH"], HOME: dir };
    const shell = (line: string): string => execSync(line, { cwd: dir, env, encoding: "utf8" });
    const COMMIT = "git add . && git -c user.name=a -c user.email=a@a.test commit -qm a";
    shell(
      `git init -qb main && echo 1 >code && ${COMMIT} && mkdir test && echo >test/results.json`,
    );
    const commit = cleanCommit(dir);
    assert.equal(commit, shell("git rev-parse HEAD").slice(0, 8));
    shell(`${COMMIT} && echo 1 >new`);
    assertUnchanged(dir, commit);
    assert.throws(() => cleanCommit(dir), /new$/);
    shell("mv new code && echo 2 >>code");
    assert.throws(() => cleanCommit(dir), /code$/);
    assert.throws(() => assertUnchanged(dir, commit), /code$/);
    shell(COMMIT);
    assert.throws(() => assertUnchanged(dir, commit), /code$/);
  }),
);

test("tests and documents are no changes of the shipped code", needs("a POSIX shell"), () =>
  withTempDir(async (dir) => {
    const env = { PATH: process.env["PATH"], HOME: dir };
    const shell = (line: string): string => execSync(line, { cwd: dir, env, encoding: "utf8" });
    const commitFile = (file: string): string => {
      shell(`echo >>${file} && git add .`);
      shell(`git -c user.name=a -c user.email=a@a.test commit -qm ${file}`);
      return `${cleanCommit(dir)}: ${file}`;
    };
    shell("git init -qb main && mkdir -p src/a/testing deploy scripts/test");
    commitFile("src/a/b.ts");
    const frozen = cleanCommit(dir);
    ["src/a/b.test.ts", "src/a/testing/b.ts", "src/a/README.md", "scripts/test/c.cjs"].forEach(
      commitFile,
    );
    assert.deepEqual(shippedChanges(dir, frozen), []);
    const changes = ["src/a/b.ts", "deploy/skein.service", "scripts/start.cjs"].map(commitFile);
    assert.deepEqual(shippedChanges(dir, frozen), changes);
  }),
);
