import { execFile } from "node:child_process";
import path from "node:path";
import { promisify } from "node:util";

const MODULES = path.join(import.meta.dirname, "../../node_modules");

/** Rejects, with the tool's output, if publint or attw has any finding in the tarball. */
export async function lintTarball(tarball: string): Promise<void> {
  const run = (folder: string, file: string, ...args: string[]) =>
    promisify(execFile)(process.execPath, [path.join(MODULES, folder, file), tarball, ...args]);
  await Promise.all([
    run("publint", "src/cli.js", "--strict"),
    run("@arethetypeswrong/cli", "dist/index.js"),
  ]);
}
