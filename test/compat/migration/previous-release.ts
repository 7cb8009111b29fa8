import { execFileSync } from "node:child_process";
import { existsSync, globSync, mkdirSync, rmSync, writeFileSync } from "node:fs";
import path from "node:path";
import type { ServerProgram } from "../ctl/servers.ts";
import { oracleCacheDir } from "../oracles/oracles.ts";

const ROOT = path.join(import.meta.dirname, "../../..");
/** The commit or tag from which users upgrade. After each release, name its tag here. */
export const PREVIOUS_RELEASE = "cd8f4c25c";
/** The first release. The data that it has stored must still open. */
export const OLDEST_RELEASE = "442d3597b";

/** The makers of a `ProcessCluster` that run a release, and their commits. */
export const RELEASES = { "previous-skein": PREVIOUS_RELEASE, "oldest-skein": OLDEST_RELEASE };
export type Release = keyof typeof RELEASES;

function run(cwd: string, command: string, ...args: string[]): void {
  execFileSync(command, args, { cwd, stdio: ["ignore", "ignore", "inherit"] });
}

/** Builds the release's npm package with its own scripts, and installs it in `dir`. */
function install(dir: string, commit: string): void {
  const source = path.join(dir, "source");
  rmSync(dir, { recursive: true, force: true });
  mkdirSync(dir, { recursive: true });
  run(dir, "git", "clone", "--quiet", "--no-checkout", ROOT, source);
  run(source, "git", "checkout", "--quiet", "--detach", commit);
  run(source, "npm", "run", "--silent", "package");
  writeFileSync(path.join(dir, "package.json"), "{}");
  const tarballs = globSync(path.join(source, "skeindb-[0-9]*.tgz"));
  run(dir, "npm", "install", "--no-audit", "--no-fund", ...tarballs);
  rmSync(source, { recursive: true });
}

/**
 * A packaged program of a release. The first call builds it into the cache of the oracles.
 * @throws Error if the clone lacks that commit, as a shallow one does.
 */
export function releasedSkein(
  release: Release,
  name: "skein" | "skeinctl" | "skeinutl" = "skein",
): ServerProgram {
  const commit = RELEASES[release];
  const dir = path.join(oracleCacheDir(), `skein-${commit}`);
  const main = path.join(dir, "node_modules/.bin", name);
  if (!existsSync(main)) install(dir, commit);
  return { label: `${name} ${commit}`, command: process.execPath, prefix: [main] };
}
