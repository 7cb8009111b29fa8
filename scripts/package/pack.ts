/**
 * The `prepack` step of `npm pack`. The clone's package.json names source files, and npm cannot
 * pack another one. So this builds `dist` and replaces package.json, and `postpack` puts it back.
 */
import { mkdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import path from "node:path";
import { buildConsole } from "../../console/build.ts";
import { PACKAGE_ROOT } from "../../src/platform/node/assets.ts";
import { writeBundle } from "./bundle.ts";
import { exportedSources, packedManifest, readManifest } from "./manifest.ts";
import { bundledComponents, noticesText } from "./notices.ts";
import { writeTypes } from "./types.ts";

const DIST = path.join(PACKAGE_ROOT, "dist");
const MANIFEST = path.join(PACKAGE_ROOT, "package.json");
const SAVED_MANIFEST = path.join(PACKAGE_ROOT, "package.clone.json");

const manifest = readManifest();
rmSync(DIST, { recursive: true, force: true });
mkdirSync(DIST);
await buildConsole();
const components = bundledComponents(await writeBundle(manifest, DIST));
writeFileSync(path.join(DIST, "THIRD-PARTY-NOTICES.txt"), noticesText(components));
// For release.ts.
writeFileSync(path.join(DIST, ".components.json"), JSON.stringify(components));
writeTypes(exportedSources(manifest), DIST);
const packed = `${JSON.stringify(packedManifest(manifest), null, 2)}\n`;
renameSync(MANIFEST, SAVED_MANIFEST);
writeFileSync(MANIFEST, packed);
