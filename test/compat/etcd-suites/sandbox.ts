/** Runs single tests of etcd's compiled suites, each in its own Linux namespaces. */
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { type JobResult, runJob } from "../../../scripts/test/job.ts";
import { type OracleName, oraclePath } from "../oracles/oracles.ts";

const ROOT = path.join(import.meta.dirname, "../../..");
type TestPackage = "e2e" | "common" | "robustness";

/**
 * The tests use fixed ports, hence the network namespace. The PID namespace ends all servers of a
 * test together with it. Users other than root need a user namespace to create the other two.
 */
const UNSHARE_ARGS = [
  ...(process.getuid?.() === 0 ? [] : ["--map-root-user"]),
  "--net",
  "--pid",
  "--fork",
  "--kill-child",
  "--mount-proc",
  // The final `exit` keeps the shell alive as process 1, which collects orphans.
  "sh",
  "-c",
  'PATH="$PATH:/usr/sbin:/sbin" ip link set lo up && "$@"; exit $?',
  "sh",
];

function requireOracle(name: OracleName, version = "3.7"): string {
  const file = oraclePath(name, version);
  if (file === undefined) throw new Error(`${name} ${version} is missing: npm run oracles`);
  return file;
}

/** All top-level tests, named like `e2e/TestCtlV3Lock`. */
export function listTests(packages: readonly TestPackage[] = ["e2e", "common"]): string[] {
  return packages.flatMap((name) =>
    execFileSync(requireOracle(`${name}.test`), ["-test.list=^Test"], { encoding: "utf8" })
      .split("\n")
      .filter((line) => line.startsWith("Test"))
      .map((line) => `${name}/${line}`),
  );
}

/** A temporary directory with the programs and fixtures that etcd's tests expect. */
export class Sandbox {
  readonly #dir: string;
  readonly #bin: string;

  /** Only Skein gets `flag`. @throws Error without an oracle, or without namespaces. */
  constructor(server: "skein" | "etcd", flag = "--max-cluster-version=3.7") {
    try {
      execFileSync("unshare", [...UNSHARE_ARGS, "true"]);
    } catch (cause) {
      throw new Error("cannot create namespaces; install util-linux and iproute2, or run as root", {
        cause,
      });
    }
    // A short name: tests put Unix sockets below it, and their paths are limited to 107 bytes.
    this.#dir = mkdtempSync(path.join(tmpdir(), "e2e"));
    this.#bin = path.join(this.#dir, "bin");
    mkdirSync(this.#bin);
    const fixtures = path.join(path.dirname(requireOracle("e2e.test")), "fixtures");
    symlinkSync(fixtures, path.join(this.#dir, "fixtures"));
    symlinkSync(requireOracle("etcdctl"), path.join(this.#bin, "etcdctl"));
    symlinkSync(requireOracle("etcdutl"), path.join(this.#bin, "etcdutl"));
    symlinkSync(requireOracle("etcd", "3.6"), path.join(this.#bin, "etcd-last-release"));
    // start.cjs turns on Node's compile cache, which all servers of this checkout share.
    const skein = [process.execPath, path.join(ROOT, "scripts/start.cjs")];
    const words = server === "etcd" ? [requireOracle("etcd")] : skein;
    const command = words.map((word) => `'${word.replaceAll("'", "'\\''")}'`).join(" ");
    // The tests give their servers an environment of their own.
    const threads = `--io-threads=${process.env["ETCD_IO_THREADS"] ?? "0"}`;
    const script = [
      "#!/bin/sh",
      "unset ETCD_IO_THREADS",
      `case "$1" in gateway | grpc-proxy) exec ${command} "$@" ;; esac`,
      `exec ${command} ${server === "etcd" ? "" : `${flag} ${threads}`} "$@"`,
    ];
    writeFileSync(path.join(this.#bin, "etcd"), `${script.join("\n")}\n`, { mode: 0o755 });
  }

  /** Runs one test of `listTests`. The output includes that of its servers. */
  async run(test: string, timeoutMs: number): Promise<JobResult> {
    const [group, name] = test.split("/") as [TestPackage, string];
    const cwd = mkdtempSync(`${this.#dir}/`);
    const flags = ["-test.v", `-test.run=^${name}$`, `-bin-dir=${this.#bin}`];
    const command = ["unshare", ...UNSHARE_ARGS, requireOracle(`${group}.test`), ...flags];
    try {
      return await runJob({ command, cwd, env: { EXPECT_DEBUG: "1", TMPDIR: cwd }, timeoutMs });
    } finally {
      rmSync(cwd, { recursive: true, force: true, maxRetries: 10 });
    }
  }

  /** Removes the directory. */
  close(): void {
    rmSync(this.#dir, { recursive: true, force: true });
  }
}
