/**
 * The `prepack` step of `npm pack`. The clone's package.json names source files, and npm cannot
 * pack another one. So this builds `dist` and replaces package.json, and `postpack` puts it back.
 *
 * With `ignore-scripts`, npm would leave out this step and pack no library. The last of the `files`
 * in the clone's package.json prevents that: npm cannot read the `.npmignore` of that folder, which
 * is a dangling link, and its error shows the folder's name.
 */
import { copyFileSync, renameSync } from "node:fs";
import path from "node:path";
import { PACKAGE_ROOT } from "../../src/platform/node/assets.ts";
import { packedManifest, readManifest, writeManifest } from "./manifest.ts";
import { buildServer } from "./packages.ts";

const MANIFEST = path.join(PACKAGE_ROOT, "package.json");
const SCRATCH = path.join(PACKAGE_ROOT, ".cache");

// Other package managers may pack the package.json that they have read before this step.
if (!process.env["npm_execpath"]?.endsWith("npm-cli.js")) {
  console.error('skein: only npm can pack a clone. Run "npm run package".');
  process.exit(1);
}
const manifest = readManifest();
await buildServer(PACKAGE_ROOT);
// If npm is interrupted, the next of these scripts puts the clone's package.json back.
writeManifest(SCRATCH, { ...packedManifest(manifest), scripts: manifest.scripts });
copyFileSync(MANIFEST, path.join(PACKAGE_ROOT, "package.clone.json"));
renameSync(path.join(SCRATCH, "package.json"), MANIFEST);
