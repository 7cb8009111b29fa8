/** Builds the single executable: the running Node, with the files of the package as its assets. */
import { execFileSync } from "node:child_process";
import { globSync, readFileSync, mkdtempDisposableSync, renameSync } from "node:fs";
import { symlinkSync, writeFileSync } from "node:fs";
import path from "node:path";

/** The links to `skein`, which runs the program whose name it was started by. */
const TOOLS = ["skeinctl", "skeinutl"];

/** Runs a program, and shows only its standard error. Throws if it fails. */
export function run(command: string, args: readonly string[], cwd?: string): void {
  // npm would load code from a cache in /tmp, which another user can prepare.
  const env = { ...process.env, NODE_DISABLE_COMPILE_CACHE: "1" };
  execFileSync(command, args, { cwd, env, stdio: ["ignore", "pipe", 2] });
}

/** Writes `skein` and the links to it into `target`, from the unpacked package in `folder`. */
export function writeExecutable(folder: string, target: string): void {
  if (process.platform === "win32") {
    throw new Error("there is no single executable for Windows; use `npm run package` instead");
  }
  if (parseInt(process.versions.node, 10) < 26) {
    throw new Error(`building the executable needs Node 26, and this is ${process.versions.node}`);
  }
  run(process.execPath, [path.join(import.meta.dirname, "compile.cjs"), folder]);
  const files = globSync("**/*", { cwd: folder, withFileTypes: true })
    .filter((entry) => entry.isFile() && !/\.(mjs|d\.[cm]?ts)$/.test(entry.name))
    .map((entry) => path.join(entry.parentPath, entry.name));
  const loader = path.join(import.meta.dirname, "bin/loader.cjs");
  const main = [loader, path.join(import.meta.dirname, "executable-main.cjs")];
  // A running server keeps its old file, because the new one replaces it by a rename.
  using scratch = mkdtempDisposableSync(path.join(target, ".skein-"));
  const output = path.join(scratch.path, "skein");
  const config = {
    main: "main.cjs",
    output,
    disableExperimentalSEAWarning: true,
    // Covers the time before a program has installed its own SIGUSR1 listener.
    execArgv: ["--disable-sigusr1"],
    // The server starts itself again with `--node-options`.
    execArgvExtension: "cli",
    assets: Object.fromEntries(files.map((file) => [path.relative(folder, file), file])),
  };
  writeFileSync(path.join(folder, "main.cjs"), Buffer.concat(main.map((f) => readFileSync(f))));
  writeFileSync(path.join(folder, "sea.json"), JSON.stringify(config));
  run(process.execPath, ["--build-sea", "sea.json"], folder);
  // macOS refuses to run a changed binary that still has Node's signature.
  if (process.platform === "darwin") run("codesign", ["--force", "--sign", "-", output]);
  renameSync(output, path.join(target, "skein"));
  for (const tool of TOOLS) {
    symlinkSync("skein", path.join(scratch.path, tool));
    renameSync(path.join(scratch.path, tool), path.join(target, tool));
  }
}
