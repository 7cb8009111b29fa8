// Installs other versions of Node from the registry.

import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from "node:fs";
import path from "node:path";
import manifest from "../../package.json" with { type: "json" };
import type { LongSize } from "../../scripts/test/long.ts";
import { ROOT } from "../integration/program.ts";
import { output } from "../package/programs.ts";

/** A Node that many distributions ship, and that the programs must refuse in one line. */
export const REFUSED_NODE = "20.16.0";
/** The oldest Node that the packages accept. */
export const OLDEST_NODE = `${manifest.engines.node.slice(">=".length)}.0`;

const SYSTEM = `${process.platform}-${process.arch}`;
const PACKAGE = SYSTEM === "darwin-arm64" ? `node-bin-${SYSTEM}` : `node-${SYSTEM}`;
const CACHE = path.join(ROOT, "node_modules", ".cache", "nodes");

/** The oldest version that the server accepts, and at full size also the newest that exists. */
export async function serverVersions(size: LongSize): Promise<string[]> {
  if (size === "ci") return [OLDEST_NODE];
  // The tag "latest" can be on a new release of an older line.
  const listed = await output(ROOT, ["npm", "view", PACKAGE, "versions", "--json"]);
  const releases = (JSON.parse(listed) as string[]).filter((each) => !each.includes("-"));
  releases.sort((a, b) => b.localeCompare(a, "en", { numeric: true }));
  return [OLDEST_NODE, releases[0]!];
}

/** Returns the path of the executable. Several suites may call this at the same time. */
export async function installNode(version: string): Promise<string> {
  const node = path.join(CACHE, version, "node");
  if (existsSync(node)) return node;
  mkdirSync(path.dirname(node), { recursive: true });
  const dir = mkdtempSync(`${node}-`);
  const pack = ["npm", "pack", "--silent", "--prefer-offline", `--pack-destination=${dir}`];
  const tarball = await output(dir, [...pack, `${PACKAGE}@${version}`]);
  await output(dir, ["tar", "-xzf", tarball.trim(), "package/bin/node"]);
  // Another caller may have been faster, and a Node that is replaced cannot start itself again.
  if (!existsSync(node)) renameSync(path.join(dir, "package/bin/node"), node);
  rmSync(dir, { recursive: true });
  return node;
}
