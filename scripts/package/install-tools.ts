/** `npm run install-tools [-- FOLDER]`: builds the single executable, and puts it on the PATH. */
import { accessSync, constants, mkdirSync } from "node:fs";
import path from "node:path";
import { writeExecutable } from "./executable.ts";
import { stageServer } from "./packages.ts";

const { INIT_CWD = ".", PATH = "", npm_config_global_prefix: prefix = "/usr/local" } = process.env;
const target = path.resolve(INIT_CWD, process.argv[2] ?? path.join(prefix, "bin"));

if (process.argv[2] === "") {
  console.error("The name of the folder is empty. Name a folder, or leave the argument out.");
  process.exit(1);
}
try {
  mkdirSync(target, { recursive: true });
  accessSync(target, constants.W_OK);
} catch {
  console.error(`Cannot write to ${target}. Name a folder: npm run install-tools -- ~/.local/bin`);
  process.exit(1);
}
writeExecutable((await stageServer()).folder, target);
console.log(`Installed skein, skeinctl and skeinutl in ${target}.`);
if (!PATH.split(path.delimiter).includes(target)) {
  console.log(`That folder is not on your PATH. Add it: export PATH="${target}:$PATH"`);
}
