import { cpSync, mkdirSync, rmSync } from "node:fs";
import path from "node:path";
import { writeBundle } from "../scripts/package/bundle.ts";
import { readManifest } from "../scripts/package/manifest.ts";

const ROOT = path.join(import.meta.dirname, "..");
/** Inside the clone, so that the bundle finds the optional libraries. */
const PACKAGE = path.join(ROOT, ".cache", "bench-package");

/** Bundles the server as the npm package has it, and returns the folder of that package. */
export async function buildPackage(): Promise<string> {
  const dist = path.join(PACKAGE, "dist");
  rmSync(dist, { recursive: true, force: true });
  mkdirSync(dist, { recursive: true });
  cpSync(path.join(ROOT, "package.json"), path.join(PACKAGE, "package.json"));
  await writeBundle(readManifest(), dist);
  return PACKAGE;
}
