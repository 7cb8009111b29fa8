/** `npm run package`: writes the tarballs of the server, the client and the Raft library. */
import { cpSync, mkdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import path from "node:path";
import { buildConsole } from "../../console/build.ts";
import { PACKAGE_ROOT } from "../../src/platform/node/assets.ts";
import { writeBundle, writeLibraryBundle } from "./bundle.ts";
import { run } from "./executable.ts";
import { exportedSources, libraryManifests, type Manifest } from "./manifest.ts";
import { packedManifest, readManifest, writeManifest } from "./manifest.ts";
import { bundledComponents, type Component, noticesText } from "./notices.ts";
import { copyTypes, emitDeclarations } from "./types.ts";

/** Only the command that has the clone's lock uses this folder; see scripts/setup.cjs. */
const STAGE = path.join(PACKAGE_ROOT, ".cache/packages");
const DECLARATIONS = path.join(STAGE, "declarations");

/** The files of the server's package, and the libraries that are bundled into it. */
export interface ServerPackage {
  readonly folder: string;
  readonly components: readonly Component[];
}

/** Builds the console, and writes the server's `dist` into `folder`. */
export async function buildServer(folder: string): Promise<ServerPackage> {
  const manifest = readManifest();
  const dist = path.join(folder, "dist");
  for (const each of [STAGE, dist]) {
    rmSync(each, { recursive: true, force: true });
    mkdirSync(each, { recursive: true });
  }
  await buildConsole();
  const components = bundledComponents(await writeBundle(manifest, dist));
  writeFileSync(path.join(dist, "THIRD-PARTY-NOTICES.txt"), noticesText(components));
  emitDeclarations(exportedSources(manifest), DECLARATIONS);
  copyTypes(exportedSources(manifest), DECLARATIONS, dist);
  return { folder, components };
}

/** Builds the server's package in a folder of its own. */
export async function stageServer(): Promise<ServerPackage> {
  const server = await buildServer(path.join(STAGE, "server"));
  for (const name of ["console/dist", "LICENSE", "README.md", "README.zh-CN.md"]) {
    cpSync(path.join(PACKAGE_ROOT, name), path.join(server.folder, name), { recursive: true });
  }
  writeManifest(server.folder, packedManifest(readManifest()));
  return server;
}

/** Uses the declarations that the server's build has left. Returns the package's folder. */
async function stageLibrary(manifest: Manifest): Promise<string> {
  const folder = path.join(STAGE, manifest.name);
  await writeLibraryBundle(manifest, path.join(folder, "dist"));
  copyTypes(exportedSources(manifest), DECLARATIONS, path.join(folder, "dist"));
  cpSync(path.join(PACKAGE_ROOT, "LICENSE"), path.join(folder, "LICENSE"));
  cpSync(path.join(import.meta.dirname, `${manifest.name}.md`), path.join(folder, "README.md"));
  writeManifest(folder, packedManifest(manifest));
  return folder;
}

/** Writes the three tarballs into `target`, and returns their names. */
export async function writeTarballs(server: ServerPackage, target: string): Promise<string[]> {
  const folders = [server.folder];
  for (const library of libraryManifests(readManifest())) folders.push(await stageLibrary(library));
  run("npm", ["pack", "--loglevel=error", "--pack-destination", STAGE, ...folders], STAGE);
  return folders.map((folder) => {
    const { name, version } = readManifest(folder);
    const file = `${name}-${version}.tgz`;
    renameSync(path.join(STAGE, file), path.join(target, file));
    return file;
  });
}

if (import.meta.main) {
  console.log((await writeTarballs(await stageServer(), PACKAGE_ROOT)).join("\n"));
}
