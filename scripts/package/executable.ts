/**
 * Builds the single executables: the running Node, with the files of the package as its assets.
 *
 * The tools have a file of their own. The server must start itself again with `--node-options`, and
 * a Node that accepts this takes it from any argument, even from a value after `--`.
 */
import { execFileSync } from "node:child_process";
import { globSync, readFileSync, mkdtempDisposableSync, renameSync } from "node:fs";
import { symlinkSync, writeFileSync } from "node:fs";
import path from "node:path";

const EXECUTABLES = [
  { name: "skein", main: "executable-server.cjs", execArgvExtension: "cli" },
  { name: "skeinctl", main: "executable-tools.cjs", execArgvExtension: "none" },
] as const;

/** Runs a program, and shows only its standard error. Throws if it fails. */
export function run(command: string, args: readonly string[], cwd?: string): void {
  // npm would load code from a cache in /tmp, which another user can prepare.
  const env = { ...process.env, NODE_DISABLE_COMPILE_CACHE: "1" };
  execFileSync(command, args, { cwd, env, stdio: ["ignore", "pipe", 2] });
}

/** Writes the three programs into `target`, from the unpacked package in `folder`. */
export function writeExecutable(folder: string, target: string): void {
  if (process.platform === "win32") {
    throw new Error("there is no single executable for Windows; use `npm run package` instead");
  }
  run(process.execPath, [path.join(import.meta.dirname, "compile.cjs"), folder]);
  const files = globSync("**/*", { cwd: folder, withFileTypes: true })
    .filter((entry) => entry.isFile() && !/\.(mjs|d\.[cm]?ts)$/.test(entry.name))
    .map((entry) => path.join(entry.parentPath, entry.name));
  const loader = path.join(import.meta.dirname, "bin/loader.cjs");
  const assets = Object.fromEntries(files.map((file) => [path.relative(folder, file), file]));
  // A running program keeps its old file, because the new one replaces it by a rename.
  using scratch = mkdtempDisposableSync(path.join(target, ".skein-"));
  for (const { name, main, execArgvExtension } of EXECUTABLES) {
    const output = path.join(scratch.path, name);
    const config = {
      main: "main.cjs",
      output,
      disableExperimentalSEAWarning: true,
      // Covers the time before a program has installed its own SIGUSR1 listener.
      execArgv: ["--disable-sigusr1"],
      execArgvExtension,
      assets,
    };
    const parts = [loader, path.join(import.meta.dirname, main)].map((file) => readFileSync(file));
    writeFileSync(path.join(folder, "main.cjs"), Buffer.concat(parts));
    writeFileSync(path.join(folder, "sea.json"), JSON.stringify(config));
    run(process.execPath, ["--build-sea", "sea.json"], folder);
    // macOS refuses to run a changed binary that still has Node's signature.
    if (process.platform === "darwin") run("codesign", ["--force", "--sign", "-", output]);
  }
  symlinkSync("skeinctl", path.join(scratch.path, "skeinutl"));
  for (const name of ["skeinctl", "skeinutl", "skein"])
    renameSync(path.join(scratch.path, name), path.join(target, name));
}
