/** `npm run package`: writes the tarballs of the server, the client and the Raft library. */
import { cpSync, globSync, mkdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import path from "node:path";
import { buildConsole } from "../../console/build.ts";
import { PACKAGE_ROOT } from "../../src/platform/node/assets.ts";
import { writeBundle, writeLibraryBundle } from "./bundle.ts";
import { run } from "./executable.ts";
import { exportedSources, libraryManifests, type Manifest } from "./manifest.ts";
import { packedManifest, readManifest, writeManifest } from "./manifest.ts";
import { bundledComponents, type Component, LEGAL_FILES, noticesText } from "./notices.ts";
import { copyTypes, emitDeclarations } from "./types.ts";

/** Each process has its own folder, so that several can build at once. */
const STAGE = path.join(PACKAGE_ROOT, `.cache/packages-${process.pid}`);
const DECLARATIONS = path.join(STAGE, "declarations");

/** The files of the server's package, and the libraries that are bundled into it. */
export interface ServerPackage {
  readonly folder: string;
  readonly components: readonly Component[];
}

/** Builds the server's package in a folder of its own. */
export async function stageServer(): Promise<ServerPackage> {
  const manifest = readManifest();
  const folder = path.join(STAGE, "server");
  const dist = path.join(folder, "dist");
  const removeStage = (): void => rmSync(STAGE, { recursive: true, force: true });
  removeStage();
  process.once("exit", removeStage);
  mkdirSync(dist, { recursive: true });
  await buildConsole();
  const components = bundledComponents(await writeBundle(manifest, dist));
  writeFileSync(path.join(dist, "THIRD-PARTY-NOTICES.txt"), noticesText(components));
  emitDeclarations(exportedSources(manifest), DECLARATIONS);
  copyTypes(exportedSources(manifest), DECLARATIONS, dist);
  const deployPatterns = manifest.files.filter((name) => name.startsWith("deploy/"));
  const assets = ["console/dist", ...globSync(deployPatterns, { cwd: PACKAGE_ROOT })];
  for (const name of [...assets, ...LEGAL_FILES, "README.md", "README.zh-CN.md"]) {
    cpSync(path.join(PACKAGE_ROOT, name), path.join(folder, name), { recursive: true });
  }
  writeManifest(folder, packedManifest(manifest));
  return { folder, components };
}

/** Uses the declarations that the server's build has left. Returns the package's folder. */
async function stageLibrary(manifest: Manifest): Promise<string> {
  const folder = path.join(STAGE, manifest.name);
  await writeLibraryBundle(manifest, path.join(folder, "dist"));
  copyTypes(exportedSources(manifest), DECLARATIONS, path.join(folder, "dist"));
  for (const name of LEGAL_FILES) cpSync(path.join(PACKAGE_ROOT, name), path.join(folder, name));
  cpSync(path.join(import.meta.dirname, `${manifest.name}.md`), path.join(folder, "README.md"));
  writeManifest(folder, packedManifest(manifest));
  return folder;
}

/** Writes the three tarballs into `target`, and returns their names. */
export async function writeTarballs(server: ServerPackage, target: string): Promise<string[]> {
  const folders = [server.folder];
  for (const library of libraryManifests(readManifest())) folders.push(await stageLibrary(library));
  const pack = ["pack", "--loglevel=error", "--pack-destination", STAGE, ...folders];
  // On Windows `npm` is a batch file, which only a shell can run.
  if (process.platform === "win32")
    run(process.execPath, [process.env["npm_execpath"]!, ...pack], STAGE);
  else run("npm", pack, STAGE);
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
