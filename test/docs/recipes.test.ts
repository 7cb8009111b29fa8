/**
 * A recipe that replaces data takes the step that can fail first, and stops there
 * (docs/design/process.md#image-and-recipes).
 * Each recipe runs as if it were pasted into a terminal, once for every step that can fail.
 */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import {
  existsSync,
  globSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  statSync,
  writeFileSync,
} from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { anchorOf } from "../../scripts/check/tidy/markdown.ts";
import { ROOT, withTempDir } from "../integration/program.ts";
import { type Step, stepsOfSection } from "./page.ts";

const REPLACES_DATA =
  /(snapshot|backup|--rm) restore|restore (prepare|apply)|force-new-cluster|\bmv |\brm -r/;
const RUNBOOK = "docs/guides/runbook.md";
const BACKUP_GUIDE = "docs/guides/backup-restore.md";
const PROGRAMS = path.join(import.meta.dirname, "recipe-programs.sh");
const skip = process.platform !== "linux" && "needs Bash, flock and GNU mv";

interface Recipe {
  /** The data directories that exist before the recipe, unless the disks are lost. */
  readonly old: readonly string[];
  /** The data of each member that the recipe starts, if nothing fails. */
  readonly starts: readonly ("old" | "restored" | "joining")[];
  /** The recipe starts nothing if the disks are lost. */
  readonly needsOld?: true;
  /** The later blocks of the section replace nothing, and follow a check by the reader. */
  readonly isOneBlock?: true;
}

const MEMBERS = ["prod/a/data", "prod/b/data", "prod/c/data"];
const RECIPES: Readonly<Record<string, Recipe>> = {
  [`${BACKUP_GUIDE}#restore-to-a-point-in-time`]: { old: [], starts: ["restored"] },
  [`${BACKUP_GUIDE}#restore-a-cluster`]: { old: MEMBERS, starts: [] },
  "docs/guides/hosts.md#back-up-and-restore": { old: ["var/lib/skein"], starts: ["restored"] },
  "docs/guides/hosts.md#three-members-with-compose": { old: ["volume"], starts: ["restored"] },
  [`${RUNBOOK}#set-data-aside`]: { old: MEMBERS, starts: [] },
  [`${RUNBOOK}#the-corrupt-alarm-is-raised`]: { old: MEMBERS, starts: ["joining"], needsOld: true },
  [`${RUNBOOK}#the-quorum-is-lost`]: {
    old: MEMBERS,
    starts: ["old"],
    needsOld: true,
    isOneBlock: true,
  },
  "docs/guides/shards.md#into-shards": { old: [], starts: ["restored"] },
  "docs/guides/shards.md#out-of-shards": { old: [], starts: ["restored"] },
};

/** Pages and sections that look like recipes, with the reason why they do not run here. */
const OTHERS: Readonly<Record<string, string>> = {
  "docs/guides/etcd-does-not-start.md": "it moves only manifests; see test/hosts",
  "docs/guides/kubeadm.md": "its commands need a kubelet; see test/hosts",
  "docs/guides/kubernetes.md": "its commands need a kubelet; see test/hosts",
  [`${BACKUP_GUIDE}#from-a-snapshot-file`]: "it only prepares a file",
  "docs/guides/shards.md#after-losing-a-majority": "it moves nothing, and starts no member",
  "docs/guides/encryption.md#rotate-the-key": "the new file has all old keys",
  "docs/guides/corruption.md#try-it": "it damages an example on purpose",
  "docs/reference/skeinutl.md#skeinutl": "it lists unrelated commands",
};

/** The steps of a section, from the first that replaces data. */
function replacingSteps(section: string): Step[] {
  const steps = stepsOfSection(section);
  return steps.slice(steps.findIndex(({ text }) => REPLACES_DATA.test(text)));
}

/** The commands of a recipe, with relative paths in place of those of the host. */
function scriptOf(section: string, recipe: Recipe): string {
  const own = replacingSteps(section).slice(0, recipe.isOneBlock ? 1 : undefined);
  const commands = own.filter(({ kind }) => kind !== "output");
  const script = commands.map(({ text }) => text.replaceAll(" /var/", " var/")).join("\n");
  assert.doesNotMatch(script, /[\s=][/~]\w/, "the recipe would touch a file of this machine");
  return script;
}

interface Accident {
  /** The number of the step that fails, from 1. With 0, none fails. */
  readonly failAt: number;
  readonly failure: "error" | "killed";
  readonly disks: "intact" | "lost";
}

/** Runs a recipe, asserts what must hold after any accident, and returns what happened. */
function paste(script: string, recipe: Recipe, accident: Accident) {
  return withTempDir(async (cwd) => {
    const linesOf = (file: string) =>
      readFileSync(path.join(cwd, file), "utf8").split("\n").filter(Boolean);
    const old = accident.disks === "intact" ? recipe.old : [];
    // A lost disk leaves its empty mount point.
    for (const dir of recipe.old) mkdirSync(path.join(cwd, dir), { recursive: true });
    for (const dir of old) {
      mkdirSync(path.join(cwd, dir, "member/snap"), { recursive: true });
      writeFileSync(path.join(cwd, dir, "member/data"), `old ${dir}\n`);
    }
    for (const file of ["steps", "started"]) writeFileSync(path.join(cwd, file), "");
    const env = { ...process.env, FAIL_AT: String(accident.failAt), FAILURE: accident.failure };
    spawnSync("bash", ["-c", `source '${PROGRAMS}'\n${script}\nwait`], { cwd, env });

    const steps = linesOf("steps");
    const started = linesOf("started");
    const failed = steps[accident.failAt - 1];
    const when = `${JSON.stringify(accident)}, after the steps ${steps.join(", ")}`;
    assert.ok(!started.includes("empty"), `an empty member has started: ${when}`);
    if (failed !== undefined) {
      const others = started.filter((data) => data !== "restored");
      assert.deepEqual(others, [], `the recipe went on: ${when}`);
    }
    const isFile = (file: string): boolean => statSync(path.join(cwd, file)).isFile();
    const kept = globSync("**/data", { cwd }).filter(isFile).flatMap(linesOf);
    for (const dir of old) {
      assert.ok(kept.includes(`old ${dir}`), `the data of ${dir} is gone: ${when}`);
      if (failed !== "restore") continue;
      const file = `${dir}/member/data`;
      assert.ok(existsSync(path.join(cwd, file)), `${dir} was moved before the restore: ${when}`);
      assert.deepEqual(linesOf(file), [`old ${dir}`], `${dir} was replaced: ${when}`);
    }
    return { steps, started };
  });
}

for (const [section, recipe] of Object.entries(RECIPES)) {
  test(`${section} stops at a step that fails`, { skip }, async () => {
    const script = scriptOf(section, recipe);
    for (const disks of ["intact", "lost"] as const) {
      const { steps, started } = await paste(script, recipe, {
        failAt: 0,
        failure: "error",
        disks,
      });
      if (disks === "intact") assert.notDeepEqual(steps, [], "the recipe has done nothing");
      const canSucceed = disks === "intact" || !recipe.needsOld;
      assert.deepEqual(started, canSucceed ? recipe.starts : [], `with ${disks} disks`);
      for (const [at, step] of steps.entries()) {
        const failAt = at + 1;
        await paste(script, recipe, { failAt, failure: "error", disks });
        if (step === "restore") await paste(script, recipe, { failAt, failure: "killed", disks });
      }
    }
  });
}

test("no recipe for a cluster folder touches the data of a running member", { skip }, async () => {
  for (const [section, recipe] of Object.entries(RECIPES)) {
    if (recipe.old !== MEMBERS) continue;
    const script = scriptOf(section, recipe);
    await withTempDir(async (cwd) => {
      // A member that was not stopped still holds the lock on its database.
      const locks = MEMBERS.map((dir, at) => {
        mkdirSync(path.join(cwd, dir, "member/snap"), { recursive: true });
        return `exec ${7 + at}> ${dir}/member/snap/db; command flock ${7 + at}`;
      });
      const commands = [`source '${PROGRAMS}'`, ...locks, script, "wait"].join("\n");
      spawnSync("bash", ["-c", commands], { cwd, env: { ...process.env, FAIL_AT: "0" } });
      for (const dir of MEMBERS) {
        assert.ok(existsSync(path.join(cwd, dir, "member/snap/db")), `${section} has moved ${dir}`);
        assert.deepEqual(readdirSync(path.join(cwd, dir)), ["member"], section);
      }
      assert.ok(!existsSync(path.join(cwd, "started")), `${section} has started a member`);
    });
  }
});

test("every section whose commands replace data is listed", () => {
  const pages = globSync(["README.md", "docs/{guides,reference,tutorial}/*.md"], { cwd: ROOT });
  const found = pages.flatMap((page) => {
    const visible = readFileSync(path.join(ROOT, page), "utf8").replaceAll(/<!--[^]*?-->/g, "");
    let anchor = "";
    const sections: string[] = [];
    for (const [, heading, block] of visible.matchAll(/^#+ (.*)$|```.*\n([^]*?)```/gm)) {
      if (heading !== undefined) anchor = anchorOf(heading);
      else if (REPLACES_DATA.test(block!)) sections.push(`${page.replaceAll("\\", "/")}#${anchor}`);
    }
    return sections;
  });
  const isListed = (section: string) =>
    section in RECIPES || section in OTHERS || section.split("#")[0]! in OTHERS;
  assert.deepEqual(
    found.filter((section) => !isListed(section)),
    [],
  );
  assert.deepEqual(
    Object.keys(RECIPES).filter((section) => !found.includes(section)),
    [],
  );
});
