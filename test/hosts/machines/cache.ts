/** Files that the suites of test/hosts build once, and keep in the oracle cache. */
import { spawnSync, type SpawnSyncOptions } from "node:child_process";
import { createHash } from "node:crypto";
import { chmodSync, existsSync, mkdirSync, mkdtempSync, readFileSync } from "node:fs";
import { renameSync, rmSync } from "node:fs";
import path from "node:path";
import { oracleCacheDir } from "../../compat/oracles/oracles.ts";

/** This machine cannot run a suite. The message says what it lacks. */
export class UnsuitableMachineError extends Error {}

/**
 * Returns the path of a cached file, and builds the file first if it is missing.
 * @param inputs Everything that the content depends on, as JSON.
 * @param build Writes the file `target`. It may use the empty folder `scratch`.
 */
export async function cached(
  name: string,
  inputs: unknown,
  build: (target: string, scratch: string) => void | Promise<void>,
): Promise<string> {
  const hash = createHash("sha256").update(JSON.stringify(inputs)).digest("hex").slice(0, 16);
  const folder = path.join(oracleCacheDir(), "hosts");
  const file = path.join(folder, `${hash}-${name}`);
  if (existsSync(file)) return file;
  console.log(`building ${name}, once`);
  mkdirSync(folder, { recursive: true });
  const building = mkdtempSync(path.join(folder, "building-"));
  try {
    const target = path.join(building, name);
    const scratch = path.join(building, "scratch");
    mkdirSync(scratch);
    await build(target, scratch);
    // The root of a box is another user than ours.
    chmodSync(target, 0o755);
    renameSync(target, file);
  } finally {
    rmSync(building, { recursive: true, force: true });
  }
  return file;
}

/**
 * Runs a program outside the boxes, and returns its standard output.
 * @throws Error with the program's error output, if it fails.
 */
export function execute(command: readonly string[], options: SpawnSyncOptions = {}): string {
  const [program, ...args] = command;
  const result = spawnSync(program!, args, { maxBuffer: Infinity, ...options, encoding: "utf8" });
  if (result.status === 0) return result.stdout;
  throw new Error(`${command.join(" ")} failed: ${result.error?.message ?? result.stderr}`);
}

/**
 * Checks that files or programs exist. The keys are names on the PATH or absolute paths, and the
 * values are the Debian packages that contain them.
 * @throws UnsuitableMachineError with the command that installs what is missing.
 */
export function requirePackages(packageOf: Readonly<Record<string, string>>): void {
  const folders = (process.env["PATH"] ?? "").split(path.delimiter);
  const exists = (name: string) => folders.some((dir) => existsSync(path.resolve(dir, name)));
  const missing = Object.entries(packageOf).filter(([name]) => !exists(name));
  if (missing.length === 0) return;
  const packages = [...new Set(missing.map(([, debianPackage]) => debianPackage))];
  throw new UnsuitableMachineError(`run: apt-get install ${packages.join(" ")}`);
}

/** Debian 12's containerd and Docker are too old for our Kubernetes and Compose. */
export const DEBIAN_RELEASE = "trixie";
const MACHINE_PACKAGES = [
  "systemd systemd-sysv dbus kmod iproute2 iptables conntrack procps curl jq openssl libatomic1",
  "containerd runc containernetworking-plugins docker.io docker-cli docker-compose docker-buildx",
  "sudo git ca-certificates",
].flatMap((line) => line.split(" "));

/** The mirror that this machine's apt uses, if its sources are in Debian's usual file. */
export function debianMirrors(): string[] {
  const sources = "/etc/apt/sources.list.d/debian.sources";
  if (!existsSync(sources)) return [];
  const mirror = /^URIs: *(\S+)/m.exec(readFileSync(sources, "utf8"))?.[1];
  return mirror === undefined ? [] : [mirror];
}

function debianTree(name: string, packages: readonly string[]): Promise<string> {
  return cached(name, [DEBIAN_RELEASE, packages], (target) => {
    requirePackages({ mmdebstrap: "mmdebstrap" });
    const excluded = ["doc", "man", "locale", "info"].map(
      (folder) => `--dpkgopt=path-exclude=/usr/share/${folder}/*`,
    );
    // With a mount namespace of its own, an interrupted build leaves no mount behind.
    const bootstrap = ["unshare", "--mount", "mmdebstrap", "--mode=root", "--variant=minbase"];
    const options = [`--include=${packages.join(",")}`, "--dpkgopt=force-unsafe-io", ...excluded];
    execute([...bootstrap, ...options, DEBIAN_RELEASE, target, ...debianMirrors()]);
  });
}

/** A tar file of a minimal Debian, which is the lowest layer of every image. */
export function slimTree(): Promise<string> {
  return debianTree("slim.tar", ["libatomic1"]);
}

/** A tar file of the root file system of a box: Debian with systemd, containerd and Docker. */
export function machineTree(): Promise<string> {
  return debianTree("machine.tar", MACHINE_PACKAGES);
}
