/**
 * `npm run oracles [NAME…]`: builds what tests compare Skein with, once, into a cache outside the
 * clone (`SKEIN_ORACLES`, else `~/.cache/skein-oracles`). Up-to-date builds are kept.
 */
import { spawnSync } from "node:child_process";
import {
  chmodSync,
  cpSync,
  existsSync,
  mkdirSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import path from "node:path";
import type { OracleModule, OracleName } from "../../test/compat/oracles/oracles.ts";
import {
  DEBIAN_VERSION,
  goEnvironment,
  isBuilt,
  ORACLE_MODULES,
  oracleCacheDir,
  oracleFingerprint,
  oracleModuleDir,
  oraclePath,
} from "../../test/compat/oracles/oracles.ts";

/** No test uses debug information, which takes much of the linker's time. */
function flagsOf({ variables = {} }: OracleModule): string[] {
  const settings = Object.entries(variables).map(([name, value]) => ` -X ${name}=${value}`);
  return ["-trimpath", `-ldflags=-w${settings.join("")}`];
}

/** Runs the Go tool in the oracle's module and returns its standard output. */
function go(oracle: OracleModule, args: readonly string[]): string {
  const { error, status, stdout } = spawnSync("go", args, {
    cwd: oracleModuleDir(oracle),
    stdio: ["ignore", "pipe", "inherit"],
    encoding: "utf8",
    // With fewer garbage collections, the compiler and the linker need less CPU time.
    env: {
      GOGC: "400",
      ...process.env,
      ...goEnvironment(oracle),
      GOFLAGS: "-mod=readonly -buildvcs=false",
    },
  });
  if (error !== undefined)
    throw new Error(`cannot run go (${error.message}); install Go 1.27 or newer`);
  if (status !== 0) throw new Error(`go ${args[0]} failed in ${oracleModuleDir(oracle)}`);
  return stdout.trim();
}

/** Compiles test packages of the Go module `from` into `dir`, and copies their TLS fixtures. */
function buildTests(oracle: OracleModule, from: string, dir: string): void {
  const packages = Object.keys(oracle.programs).map((name) =>
    path.posix.join(from, oracle.testsIn ?? "", path.parse(name).name),
  );
  const flags = ["-c", ...flagsOf(oracle), "-vet=off", "-tags=e2e"];
  go(oracle, ["test", ...flags, "-o", `${dir}/`, ...packages]);
  const source = go(oracle, ["list", "-m", "-f", "{{.Dir}}", from]);
  if (!existsSync(path.join(source, "fixtures"))) return;
  // Created first, or the copy would be read-only like Go's module cache.
  mkdirSync(path.join(dir, "fixtures"));
  cpSync(path.join(source, "fixtures"), path.join(dir, "fixtures"), { recursive: true });
}

/** Builds in a temporary folder and renames it, so that tests never see a half-built set. */
function build(oracle: OracleModule): void {
  const target = path.join(oracleCacheDir(), oracle.cacheName);
  const partial = `${target}.partial-${process.pid}`;
  rmSync(partial, { recursive: true, force: true });
  mkdirSync(partial, { recursive: true });
  if (oracle.testsOf !== undefined) buildTests(oracle, oracle.testsOf, partial);
  else go(oracle, ["build", ...flagsOf(oracle), "-o", `${partial}/`, "tool"]);
  for (const [name, built] of Object.entries(oracle.programs)) {
    if (name !== built) renameSync(path.join(partial, built), path.join(partial, name));
    chmodSync(path.join(partial, name), 0o755);
  }
  writeFileSync(path.join(partial, "fingerprint"), oracleFingerprint(oracle));
  rmSync(target, { recursive: true, force: true });
  renameSync(partial, target);
}

/** Debian's etcd is installed by hand or by CI; here it is only reported. */
function reportDebian(): boolean {
  const names: readonly OracleName[] = ["etcd", "etcdctl"];
  const missing = names.filter((name) => oraclePath(name, DEBIAN_VERSION) === undefined);
  if (missing.length === 0) {
    console.log(`debian      there    /usr/bin/etcd, /usr/bin/etcdctl`);
    return true;
  }
  console.log("debian      missing  apt-get install etcd-server etcd-client");
  return false;
}

function main(wanted: readonly string[]): number {
  const chosen = ORACLE_MODULES.filter((each) =>
    wanted.length === 0 ? !each.isOptional : wanted.includes(each.module),
  );
  if (chosen.length === 0) {
    const names = ORACLE_MODULES.map((each) => each.module).join(", ");
    console.error(`no such oracle; there are: ${names}`);
    return 2;
  }
  let failed = 0;
  for (const oracle of chosen) {
    const dir = path.join(oracleCacheDir(), oracle.cacheName);
    const label = oracle.module.padEnd(11);
    if (
      isBuilt(oracle) &&
      Object.keys(oracle.programs).every((name) => existsSync(`${dir}/${name}`))
    ) {
      console.log(`${label} there    ${dir}`);
      continue;
    }
    const startMs = performance.now();
    try {
      build(oracle);
      const seconds = ((performance.now() - startMs) / 1000).toFixed(0);
      console.log(`${label} built    ${dir} (${seconds} s)`);
    } catch (error) {
      failed += 1;
      console.error(`${label} FAILED   ${error instanceof Error ? error.message : String(error)}`);
    }
  }
  const debian = wanted.length > 0 || reportDebian();
  return failed > 0 || (!debian && process.env["CI"]) ? 1 : 0;
}

process.exitCode = main(process.argv.slice(2));
