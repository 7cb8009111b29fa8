import { ownManifest, PACKAGE_ROOT } from "../../platform/node/assets.ts";
import { programName } from "../../platform/node/host.ts";
import { EMULATED_VERSION } from "../../state/membership/emulated-version.ts";

/** Skein's own version, from package.json. */
export function ownVersion(): string {
  return ownManifest().version;
}

/** The commit of the clone that this runs from; `unknown` outside of a clone. */
function commit(): string {
  try {
    const { execFileSync } = process.getBuiltinModule("node:child_process");
    return execFileSync("git", ["-C", PACKAGE_ROOT, "rev-parse", "--short=12", "HEAD"], {
      encoding: "utf8",
      stdio: ["ignore", "pipe", "ignore"],
      // Text: the output was decoded as UTF-8.
    }).trim();
  } catch {
    return "unknown";
  }
}

/**
 * The text of `--version`. Under the name `etcd`, etcd's version is first, where scripts expect it.
 */
export function versionText(): string {
  const versions = [`Skein Version: ${ownVersion()}`, `etcd Version: ${EMULATED_VERSION}`];
  return [
    ...(programName("skein") === "etcd" ? versions.toReversed() : versions),
    `Git SHA: ${ownManifest().gitHead?.slice(0, 12) ?? commit()}`,
    `Node Version: ${process.version}`,
    `Node OS/Arch: ${process.platform}/${process.arch}`,
    "",
  ].join("\n");
}
