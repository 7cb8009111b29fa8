/** Skein's image, as a real `docker build` makes it from deploy/Containerfile in a box. */
import { createHash } from "node:crypto";
import { copyFileSync, cpSync, existsSync, mkdirSync, readFileSync } from "node:fs";
import { realpathSync, writeFileSync } from "node:fs";
import path from "node:path";
import { nativeLibraries, readManifest } from "../../../scripts/package/manifest.ts";
import { stageServer, writeTarballs } from "../../../scripts/package/packages.ts";
import { ROOT } from "../../integration/program.ts";
import type { Box } from "./box.ts";
import { cached, execute } from "./cache.ts";
import { imageFile } from "./images.ts";
import type { Lan } from "./lan.ts";
import { boxFiles, runOnLan, type Share } from "./run-on-lan.ts";

/** The name of the image in the boxes, which is also its name in the guides. */
export const SKEIN_IMAGE = "registry.example.com/skein:0.1.0";
/** The paths of the clone on which the content of the image depends. */
const IMAGE_SOURCES = [
  "src",
  "console",
  "scripts/package",
  "scripts/launch.cjs",
  "scripts/run.cjs",
  "scripts/setup.cjs",
  "bin",
  "package-lock.json",
  "NOTICE",
  "deploy",
  ":!*.test.ts",
  ":!*.md",
];

/** Like the official image's, this entry point hands to Node whatever is not a program. */
const NODE_ENTRY_POINT = `#!/bin/sh
if [ "\${1#-}" != "$1" ] || ! command -v "$1" > /dev/null; then set -- node "$@"; fi
exec "$@"
`;

function filesOfClone(pathspecs: readonly string[]): string[] {
  const command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", "--"];
  const names = execute([...command, ...pathspecs], { cwd: ROOT }).split("\0");
  const deleted = execute(["git", "ls-files", "-z", "--deleted"], { cwd: ROOT }).split("\0");
  return names.filter((name) => name !== "" && !deleted.includes(name));
}

function digestOf(names: readonly string[]): string {
  const hash = createHash("sha256");
  for (const name of names.filter((each) => existsSync(path.join(ROOT, each)))) {
    hash.update(name).update(readFileSync(path.join(ROOT, name)));
  }
  return hash.digest("hex");
}

/** A hash of the files from which the package and the image are built. */
export function sourcesDigest(): string {
  return digestOf(filesOfClone(IMAGE_SOURCES));
}

/** A folder with npm's cache of every package that the build installs, since a box is offline. */
function npmCache(): Promise<string> {
  return cached("npm-cache", digestOf(["package-lock.json"]), (target, scratch) => {
    const install = ["npm", "install", "--no-save", "--no-audit", "--no-fund", "--ignore-scripts"];
    const searchPath = [path.dirname(process.execPath), process.env["PATH"]].join(path.delimiter);
    const env = { ...process.env, PATH: searchPath, npm_config_cache: target };
    const clone = path.join(scratch, "clone");
    for (const name of ["package.json", "package-lock.json"]) {
      cpSync(path.join(ROOT, name), path.join(clone, name));
    }
    execute([...install, "--include=dev", "--include=optional"], { cwd: clone, env });
    // The tarball has no lock file, so npm asks the registry about its dependencies again.
    const user = path.join(scratch, "user");
    const optionalDependencies = nativeLibraries(readManifest());
    mkdirSync(user);
    writeFileSync(path.join(user, "package.json"), JSON.stringify({ optionalDependencies }));
    execute(install, { cwd: user, env });
  });
}

function npmFolder(): string {
  return path.join(execute(["npm", "root", "--global"]).trim(), "npm");
}

/** The part of the share with which a box installs the server's tarball, without a registry. */
export async function packageFiles(): Promise<Share> {
  const tarball = await cached("skeindb.tgz", sourcesDigest(), async (target, scratch) => {
    const [server] = await writeTarballs(await stageServer(), scratch);
    copyFileSync(path.join(scratch, server!), target);
  });
  const node = realpathSync(process.execPath);
  return { "skeindb.tgz": tarball, node, npm: npmFolder() };
}

/**
 * A stand-in for docker.io/library/node:26-slim, with its paths, user and entry point. Unlike the
 * real image, it has a filled cache, and its npm is offline.
 */
async function nodeImage(): Promise<string> {
  return imageFile("node", {
    tags: ["node:26-slim"],
    programs: [process.execPath],
    config: {
      Entrypoint: ["docker-entrypoint.sh"],
      Cmd: ["node"],
      Env: [`NODE_VERSION=${process.versions.node}`, "npm_config_offline=true"],
    },
    script: `
      mkdir -p usr/local/lib/node_modules usr/local/include/node home/node
      mkdir -m 700 root
      chown 1000:1000 home/node
      cp -r '${npmFolder()}' usr/local/lib/node_modules/
      ln -s ../lib/node_modules/npm/bin/npm-cli.js usr/local/bin/npm
      ln -s ../lib/node_modules/npm/bin/npx-cli.js usr/local/bin/npx
      cp -r '${await npmCache()}' root/.npm
      printf %s '${NODE_ENTRY_POINT}' > usr/local/bin/docker-entrypoint.sh
      chmod 755 usr/local/bin/docker-entrypoint.sh`,
  });
}

/** A tar file of the clone as it is now, without the files that git ignores. */
function cloneArchive(): Promise<string> {
  const names = filesOfClone(["."]);
  return cached("clone.tar", digestOf(names), (target) => {
    const tar = ["tar", "-C", ROOT, "--null", "--files-from=-", "-cf", target];
    execute(tar, { input: names.join("\0") });
  });
}

/** The part of the share that `startDocker` needs. */
export async function dockerFiles(): Promise<Share> {
  return {
    ...(await boxFiles()),
    "images/node.tar": await nodeImage(),
    "clone.tar": await cloneArchive(),
  };
}

/** Starts a box with a running dockerd, the base image, and a clone in /root/skein. */
export async function startDocker(lan: Lan, name: string): Promise<Box> {
  const box = await lan.box(name);
  await box.startDaemon("dockerd", "exec dockerd");
  await box.run("mkdir skein\ntar -C skein --no-same-owner -xf /share/clone.tar");
  await box.until("docker info");
  await box.run("docker load --quiet --input /share/images/node.tar");
  return box;
}

/**
 * Returns the file of the image `SKEIN_IMAGE`. A change of the sources builds it again, unless the
 * variable SKEIN_IMAGE_FILE names a file to use instead.
 */
export async function skeinImage(): Promise<string> {
  const given = process.env["SKEIN_IMAGE_FILE"];
  if (given) return given;
  return cached("skein.tar", sourcesDigest(), async (target) => {
    const share = await dockerFiles();
    const module = import.meta.filename;
    await runOnLan({ module, share, seed: 0, size: "full", only: "", holdMinutes: 0 }, (folder) => {
      const image = path.join(folder, "boxes", "build", "root", "image.tar");
      if (!existsSync(image)) throw new Error("the image could not be built");
      copyFileSync(image, target);
    });
  });
}

/** Builds the image, for `skeinImage`. */
export async function onLan(lan: Lan): Promise<void> {
  const box = await startDocker(lan, "build");
  await box.run(`
    docker build -f skein/deploy/Containerfile -t ${SKEIN_IMAGE} skein
    docker save --output image.tar ${SKEIN_IMAGE}`);
}
