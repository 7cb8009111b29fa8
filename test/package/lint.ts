import { mkdirSync } from "node:fs";
import path from "node:path";
import { output } from "./programs.ts";

const PUBLINT = path.join(import.meta.dirname, "../../node_modules", "publint", "src/cli.js");
/** This tool brings a second TypeScript, so only the suite installs it, and no clone does. */
const ATTW = "@arethetypeswrong/cli@0.18.6";

/** Rejects, with the tool's output, if publint or attw has any finding. Creates `dir`. */
export async function lintTarballs(tarballs: readonly string[], dir: string): Promise<void> {
  mkdirSync(dir);
  await output(dir, ["npm", "install", "--prefer-offline", "--ignore-scripts", "--prefix=.", ATTW]);
  for (const tarball of tarballs) {
    await output(dir, [process.execPath, PUBLINT, tarball, "--strict"]);
    await output(dir, [path.join(dir, "node_modules/.bin/attw"), tarball]);
  }
}
