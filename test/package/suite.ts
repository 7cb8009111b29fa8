/**
 * Builds a release from a copy of the clone, and uses its files as
 * docs/tutorial/install.md#choose-a-package describes. Then follows the first pages of the
 * documentation in that copy.
 */
import assert from "node:assert/strict";
import { cpSync, existsSync, mkdirSync, readFileSync } from "node:fs";
import { symlinkSync, writeFileSync } from "node:fs";
import path from "node:path";
import { build } from "rolldown";
import type { LongOptions, LongResult } from "../../scripts/test/long.ts";
import { readManifest } from "../../scripts/package/manifest.ts";
import { cleanEnv, withTempDir } from "../integration/program.ts";
import { installNode, OLDEST_NODE, REFUSED_NODE, serverVersions } from "../nodes/versions.ts";
import { DENO_PACKAGE, useTlsInDeno } from "./deno.ts";
import { lintTarballs } from "./lint.ts";
import { checkCompiledCode, checkProbeLoads } from "./loads.ts";
import { output, usePrograms } from "./programs.ts";
import { RUNNER_PACKAGES, useRunner } from "./runners.ts";
import { walkFirstPages } from "./walk.ts";

const ROOT = path.join(import.meta.dirname, "../..");
const { version, exports } = readManifest();
const MODULES = Object.keys(exports).filter((name) => name !== "./package.json");
export const NPM_INSTALL = ["npm", "install", "--prefer-offline", "--no-audit", "--no-fund"];
const LIBRARIES = ["skeindb-client", "skeindb-raft"];
const librariesIn = (release: string): string[] =>
  LIBRARIES.map((name) => path.join(release, `${name}-${version}.tgz`));

/** Where the release is, and the empty project that has installed its tarball. */
interface Setting {
  readonly clone: string;
  readonly release: string;
  readonly tarball: string;
  readonly project: string;
}

/** Copies the clone, so that a suite can build in it and change its files. */
export async function copyClone(clone: string): Promise<void> {
  const files = await output(ROOT, ["git", "ls-files", "-zco", "--exclude-standard"]);
  for (const file of files.split("\0").filter(Boolean)) {
    if (existsSync(path.join(ROOT, file))) cpSync(path.join(ROOT, file), path.join(clone, file));
  }
  symlinkSync(path.join(ROOT, "node_modules"), path.join(clone, "node_modules"));
}

async function releaseAndInstall(dir: string): Promise<Setting> {
  const clone = path.join(dir, "clone");
  const project = path.join(dir, "project");
  await copyClone(clone);
  writeFileSync(path.join(clone, "test/results.json"), '{ "runs": {} }');
  await assert.rejects(output(clone, ["npm", "run", "release"]), /soak has no result/);
  await output(clone, ["npm", "run", "release", "--", "--unqualified"]);
  const release = path.join(clone, "release");
  const tarball = path.join(release, `skeindb-${version}.tgz`);
  mkdirSync(project);
  writeFileSync(path.join(project, "package.json"), "{}");
  await output(project, [...NPM_INSTALL, tarball, ...librariesIn(release)]);
  return { clone, release, tarball, project };
}

/** A script that checks that `import` and `require` give the same objects for these exports. */
function loadExports(names: readonly string[]): string {
  return `(async () => {
    for (const name of ${JSON.stringify(names.map((name) => path.posix.join("skeindb", name)))}) {
      const [imported, required] = [await import(name), require(name)];
      assert.notEqual(Object.keys(required).length, 0, name);
      for (const key of Object.keys(required)) assert.equal(imported[key], required[key], key);
    }
  })()`;
}

/** Runs the installed programs and an embedded member on that version of Node. */
async function useOnNode(nodeVersion: string, { project }: Setting): Promise<void> {
  const node = await installNode(nodeVersion);
  const cwd = path.join(project, `run-${nodeVersion}`);
  await usePrograms(
    path.join(project, "node_modules/.bin"),
    cwd,
    cleanEnv({ PATH: `${path.dirname(node)}:${process.env["PATH"]}` }),
  );
  cpSync(path.join(import.meta.dirname, "consumer.ts"), path.join(cwd, "consumer.mts"));
  assert.equal(await output(cwd, [node, "consumer.mts", "embedded"]), "done\n");
}

const CHECKS: Readonly<Record<string, (setting: Setting) => Promise<unknown>>> = {
  "the tarball has no source maps, tests, scripts or dependencies": async (setting) => {
    const names = await output(setting.project, ["tar", "-tzf", setting.tarball]);
    assert.doesNotMatch(names, /\.map$/m);
    assert.doesNotMatch(names, /\.test\.|^package\/(src|test|scripts)\//m);
    const installed = readManifest(path.join(setting.project, "node_modules/skeindb"));
    assert.ok(!("scripts" in installed) && !("dependencies" in installed));
    assert.ok(!("private" in installed), "npm would refuse to publish it");
    assert.match(names, /^package\/console\/dist\/index\.html\.gz$/m);
    assert.doesNotMatch(names, /^package\/console\/src\//m);
  },
  "every package and the archive have LICENSE and NOTICE": async ({ release, tarball }) => {
    const folder = `skein-${version}-${process.platform}-${process.arch}`;
    const folders = new Map([tarball, ...librariesIn(release)].map((each) => [each, "package"]));
    folders.set(`${folder}.tar.gz`, folder);
    for (const [archive, top] of folders) {
      for (const name of ["LICENSE", "NOTICE"]) {
        const shipped = await output(release, ["tar", "-xzOf", archive, `${top}/${name}`]);
        assert.equal(shipped, readFileSync(path.join(ROOT, name), "utf8"), `${name} in ${archive}`);
      }
    }
  },
  "publint and attw find nothing": ({ tarball, release, project }) =>
    lintTarballs([tarball, ...librariesIn(release)], `${project}-linters`),
  "each library works alone, on the Node that it declares": async ({ project, release }) => {
    for (const [at, tarball] of librariesIn(release).entries()) {
      const dir = path.join(project, "..", LIBRARIES[at]!);
      mkdirSync(dir);
      await output(dir, ["tar", "-xzf", tarball, "--strip-components=1"]);
      const script = `assert.equal(require("./package.json").engines.node, ">=26.10");
        import("${LIBRARIES[at]}").then((all) => assert.ok(all.Client ?? all.RawNode))`;
      await output(dir, [await installNode(OLDEST_NODE), "-e", script]);
    }
  },
  "the first pages work, and their package has the files of the release": async (setting) => {
    const { clone, tarball } = setting;
    const namesIn = (file: string) => output(clone, ["tar", "-tzf", file]);
    await walkFirstPages(clone, await installNode(OLDEST_NODE));
    assert.equal(await namesIn(path.basename(tarball)), await namesIn(tarball));
    assert.deepEqual(readManifest(clone), readManifest(ROOT), "package.json is unchanged");
  },
  "the installed programs work": ({ project }) =>
    usePrograms(path.join(project, "node_modules/.bin"), path.join(project, "run"), cleanEnv()),
  "a probe loads only what it needs": ({ project }) => checkProbeLoads(project),
  "import and require give the same objects": ({ project }) =>
    output(project, [process.execPath, "-e", loadExports(MODULES)]),
  "a program compiles under strict tsc, and embeds a member": async ({ project }) => {
    for (const file of ["esm.mts", "cjs.cts"]) {
      cpSync(path.join(import.meta.dirname, "consumer.ts"), path.join(project, file));
    }
    const tsc = [process.execPath, path.join(ROOT, "node_modules/typescript/bin/tsc"), "--strict"];
    const types = ["--types", "node", "--typeRoots", path.join(ROOT, "node_modules/@types")];
    const target = ["--module", "nodenext", "--target", "es2022"];
    await output(project, [...tsc, ...types, ...target, "esm.mts", "cjs.cts"]);
    for (const file of ["esm.mjs", "cjs.cjs"]) {
      assert.equal(await output(project, [process.execPath, file, `${file}.data`]), "done\n");
    }
  },
  "a program works as one ES module, away from the package": async ({ project }) => {
    const input = path.join(project, "input.mts");
    const file = path.join(project, "../app/app.mjs");
    cpSync(path.join(import.meta.dirname, "consumer.ts"), input);
    // Like esbuild, this leaves the module without `require`.
    const form = { file, format: "esm", polyfillRequire: false, codeSplitting: false } as const;
    await build({ input, platform: "node", output: form });
    assert.equal(await output(path.dirname(file), [process.execPath, file, "data"]), "done\n");
  },
  "on Node 20, the programs and a member ask for a newer one": async ({ project }) => {
    const node = await installNode(REFUSED_NODE);
    const uses = [
      ...["skein", "skeinctl", "skeinutl"].map((name) => [`node_modules/.bin/${name}`]),
      ["-e", 'require("skeindb").startMember({ dataDir: "old" })'],
      ["-e", 'require("skeindb/testing").testCluster()'],
    ];
    for (const args of uses) {
      await assert.rejects(output(project, [node, ...args]), /needs Node 26.10 or newer/);
    }
  },
  "the oldest Node runs node:test with members in memory": async ({ project }) =>
    useRunner("node:test", await installNode(OLDEST_NODE), project, "ci"),
  "the executable works without any other program": async ({ project, release }) => {
    const name = `skein-${version}-${process.platform}-${process.arch}`;
    await output(project, ["tar", "-xzf", path.join(release, `${name}.tar.gz`)]);
    const env = { PATH: "/nowhere", HOME: project };
    await usePrograms(path.join(project, name), path.join(project, "run-executable"), env);
    await checkCompiledCode(path.join(project, name));
  },
  "the checksums match, and SBOM and notices name what is bundled": async ({ release }) => {
    const verified = await output(release, ["sha256sum", "--check", "SHA256SUMS"]);
    assert.equal(verified.match(/: OK$/gm)?.length, 6);
    const read = (name: string): string => readFileSync(path.join(release, name), "utf8");
    const { components } = JSON.parse(read("sbom.cdx.json")) as { components: { name: string }[] };
    const server = ["node", "yaml", "ws", "jose", "bcryptjs", "@peculiar/x509", "asn1js"];
    for (const name of [...server, "preact", "@preact/signals-core", "uplot", "diff"]) {
      assert.ok(
        components.some((component) => component.name === name),
        name,
      );
      assert.match(read("THIRD-PARTY-NOTICES.txt"), new RegExp(`^${name} \\d.*\\n\\n[^=]`, "m"));
    }
  },
};

/** Installs the packages beside Vitest, Jest and Deno, and uses them with each. */
async function useOtherTools({ project: first, tarball, release }: Setting): Promise<void> {
  const project = `${first}-with-tools`;
  mkdirSync(project);
  writeFileSync(path.join(project, "package.json"), "{}");
  const packages = [tarball, ...librariesIn(release), ...RUNNER_PACKAGES, DENO_PACKAGE];
  await output(project, [...NPM_INSTALL, "--ignore-scripts", ...packages]);
  for (const node of [await installNode(OLDEST_NODE), process.execPath]) {
    await useRunner("node:test", node, project);
    await useRunner("Vitest", node, project);
    await useRunner("Jest", node, project);
  }
  await useTlsInDeno(project);
}

/** The suite has no randomness. Its full size adds the newest Node, Vitest, Jest and Deno. */
export function run({ size }: LongOptions): Promise<LongResult> {
  return withTempDir(async (dir) => {
    const setting = await releaseAndInstall(dir);
    const checks = Object.entries(CHECKS);
    for (const each of await serverVersions(size)) {
      checks.push([`the package works on Node ${each}`, () => useOnNode(each, setting)]);
    }
    const passes = ([name, check]: (typeof checks)[number]): Promise<boolean> =>
      check(setting).then(
        () => {
          console.log(`ok: ${name}`);
          return true;
        },
        (error: unknown) => {
          console.log(`FAILED: ${name}\n`, error);
          return false;
        },
      );
    const outcomes = await Promise.all(checks.map(passes));
    // This check runs alone, so that its clusters get enough CPU time.
    if (size === "full") outcomes.push(await passes(["Vitest, Jest and Deno work", useOtherTools]));
    const passed = outcomes.filter(Boolean).length;
    return { passed, failed: outcomes.length - passed };
  });
}
