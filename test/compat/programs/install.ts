/** Installs third-party programs into the oracle cache. Nothing is registered as a service. */
import { spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, rmSync, writeFileSync } from "node:fs";
import path from "node:path";
import { oracleCacheDir } from "../oracles/oracles.ts";

/** Pinned packages from conda-forge and PyPI that share one environment. */
export interface Packages {
  readonly conda: readonly string[];
  readonly pip?: readonly string[];
}

/**
 * The packages of each scenario. docs/design/testing.md#third-party-programs lists the same
 * versions.
 */
export const PACKAGES = {
  kubernetes: { conda: ["kubernetes-server=1.34.3", "kubernetes-client=1.34.3"] },
  vault: { conda: ["vault=2.0.1"] },
  coredns: { conda: ["coredns=1.8.4"] },
  prometheus: { conda: ["prometheus=2.34.0"] },
  consul: { conda: ["consul=1.7.3"] },
  traefik: { conda: ["traefik=3.7.1"] },
  python: {
    conda: ["python=3.15", "pip", "postgresql=18.6"],
    pip: [
      "patroni[etcd3,consul]==5.0.0",
      "behave==1.3.3",
      "coverage==7.19.0",
      "psycopg2-binary==2.9.13",
      "tooz==9.2.0",
      "etcd3gw==2.8.0",
    ],
  },
} as const satisfies Record<string, Packages>;

/**
 * Installs the packages unless they are cached, and returns their `bin` directory.
 * @throws Error when micromamba is missing or the installation fails.
 */
export function install(packages: Packages): string {
  const hash = createHash("sha256").update(JSON.stringify(packages)).digest("hex").slice(0, 16);
  const prefix = path.join(oracleCacheDir(), `programs-${hash}`);
  const bin = path.join(prefix, "bin");
  // A conda environment cannot be renamed into place, so a marker shows that it is complete.
  const marker = path.join(prefix, "installed");
  if (existsSync(marker)) return bin;
  const { conda, pip = [] } = packages;
  console.log(`installing ${[...conda, ...pip].join(", ")}`);
  rmSync(prefix, { recursive: true, force: true });
  const channel = ["--override-channels", "--channel=conda-forge"];
  execute("micromamba", ["create", "--yes", "--quiet", "--prefix", prefix, ...channel, ...conda]);
  if (pip.length > 0) execute(path.join(bin, "python"), ["-m", "pip", "install", "-qq", ...pip]);
  writeFileSync(marker, "");
  return bin;
}

function execute(command: string, args: readonly string[]): void {
  const { error, status } = spawnSync(command, args, { stdio: ["ignore", "ignore", "inherit"] });
  if (error !== undefined) throw new Error(`cannot run ${command}: install it and add it to PATH`);
  if (status !== 0) throw new Error(`${command} ${args.join(" ")} failed`);
}
