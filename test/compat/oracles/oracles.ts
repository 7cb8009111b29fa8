/**
 * The programs that tests compare Skein with ("oracles"), and where they are found. `npm run
 * oracles` builds them into a cache outside the clone. Each folder beside this file is a small Go
 * module that fixes the versions of one set of programs, because etcd's own modules cannot be
 * installed with a plain `go install`.
 */
import { createHash } from "node:crypto";
import { existsSync, globSync, readFileSync } from "node:fs";
import { homedir } from "node:os";
import path from "node:path";
import type { TestContext } from "node:test";

/** Name of an oracle. */
export type OracleName =
  | "etcd"
  | "etcdctl"
  | "etcdutl"
  | "e2e.test"
  | "common.test"
  | "robustness.test"
  | "antithesis-traffic"
  | "antithesis-finally"
  | "porcupine"
  | "kine"
  | "etcd3.test"
  | "cacher.test"
  | "meta.test"
  | keyof typeof CONTROL_PLANE
  | "bbolt"
  | "h2spec"
  | "readers"
  | "raft-golden"
  | "raft-bench";

/** A set of programs that is built from one of these Go modules. */
export interface OracleModule {
  /** Name of the folder beside this file. */
  readonly module: string;
  /** Name of the folder in the cache, with the exact version. */
  readonly cacheName: string;
  /** The series by which tests ask for it, such as `3.7`. */
  readonly version: string;
  /** For each program, the file name that the Go tool gives it. */
  readonly programs: Readonly<Partial<Record<OracleName, string>>>;
  /**
   * Set when the programs are compiled test packages of this Go module. Its fixtures are copied.
   */
  readonly testsOf?: string;
  /** The folder of those packages, if it is not the root of their module. */
  readonly testsIn?: string;
  /** Set when `npm run oracles` builds the programs only if it is given the name of the module. */
  readonly isOptional?: true;
  /** Set when the project, or a library of it, needs Go 1.27. See `AS_GO_1_26`. */
  readonly isOfGo127?: true;
  /** Go variables that the project's own build sets when it links, by their full names. */
  readonly variables?: Readonly<Record<string, string>>;
}

/**
 * The environment for `go build`. The releases of etcd are built with Go 1.26, whose JSON reader
 * words its errors differently, and etcd's gateway passes those errors on to its clients.
 */
export const AS_GO_1_26 = { GOEXPERIMENT: "nojsonv2" } as const;

/** Skein's own test programs around etcd's raft library. */
const RAFT_PROGRAMS = { "raft-golden": "raft-golden", "raft-bench": "raft-bench" } as const;
const ETCD_PROGRAMS = { etcd: "server", etcdctl: "etcdctl", etcdutl: "etcdutl" } as const;
const CONTROL_PLANE = {
  "kube-apiserver": "kube-apiserver",
  "kube-controller-manager": "kube-controller-manager",
  "kube-scheduler": "kube-scheduler",
  kubeadm: "kubeadm",
  kubectl: "kubectl",
} as const;

/** All modules, in the order in which they are built: what most tests need comes first. */
export const ORACLE_MODULES: readonly OracleModule[] = [
  { module: "etcd-3.7", cacheName: "etcd-3.7.5", version: "3.7", programs: ETCD_PROGRAMS },
  {
    module: "readers",
    cacheName: "readers-3.7.5",
    version: "3.7",
    programs: { readers: "readers" },
  },
  { module: "h2spec", cacheName: "h2spec-2.2.1", version: "2.2", programs: { h2spec: "h2spec" } },
  { module: "raft", cacheName: "raft-3.7.0", version: "3.7", programs: RAFT_PROGRAMS },
  { module: "bbolt", cacheName: "bbolt-1.5.0", version: "1.5", programs: { bbolt: "bbolt" } },
  { module: "etcd-3.6", cacheName: "etcd-3.6.16", version: "3.6", programs: ETCD_PROGRAMS },
  { module: "etcd-3.5", cacheName: "etcd-3.5.35", version: "3.5", programs: ETCD_PROGRAMS },
  {
    // Releases 3.5.1 to 3.5.19 never update a member in the database.
    module: "etcd-3.5-early",
    cacheName: "etcd-3.5.17",
    version: "3.5.17",
    programs: { etcd: "server" },
    isOptional: true,
  },
  {
    module: "etcd-tests",
    cacheName: "etcd-tests-3.7.5",
    version: "3.7",
    programs: { "e2e.test": "e2e.test", "common.test": "common.test" },
    testsOf: "go.etcd.io/etcd/tests/v3",
  },
  {
    module: "robustness",
    cacheName: "robustness-3.7.5",
    version: "3.7",
    programs: { "robustness.test": "robustness.test" },
    testsOf: "skein.test/oracles/robustness",
    isOptional: true,
  },
  {
    module: "antithesis",
    cacheName: "antithesis-3.7.5",
    version: "3.7",
    programs: { "antithesis-traffic": "traffic", "antithesis-finally": "finally" },
    isOptional: true,
  },
  {
    module: "porcupine",
    cacheName: "porcupine-1.1.0",
    version: "1.1",
    programs: { porcupine: "porcupine" },
    isOptional: true,
  },
  {
    module: "kine",
    cacheName: "kine-0.17.6",
    version: "0.17",
    isOfGo127: true,
    programs: { kine: "kine" },
    isOptional: true,
  },
  {
    module: "kubernetes",
    cacheName: "kubernetes-storage-0.37.2",
    version: "1.37",
    programs: { "etcd3.test": "etcd3.test", "cacher.test": "cacher.test" },
    testsOf: "k8s.io/apiserver",
    testsIn: "pkg/storage",
    isOptional: true,
  },
  {
    module: "kubernetes-1.38",
    cacheName: "kubernetes-storage-0.38.0",
    version: "1.38",
    isOfGo127: true,
    programs: { "etcd3.test": "etcd3.test", "cacher.test": "cacher.test" },
    testsOf: "k8s.io/apiserver",
    testsIn: "pkg/storage",
    isOptional: true,
  },
  {
    // conda-forge's newest Kubernetes predates RangeStream.
    module: "control-plane",
    cacheName: "control-plane-1.38.0",
    version: "1.38",
    isOfGo127: true,
    programs: CONTROL_PLANE,
    variables: {
      "k8s.io/component-base/version.gitVersion": "v1.38.0",
      "k8s.io/component-base/version.gitMajor": "1",
      "k8s.io/component-base/version.gitMinor": "38",
    },
    isOptional: true,
  },
  {
    module: "juicefs",
    cacheName: "juicefs-1.4.2",
    version: "1.4",
    isOfGo127: true,
    programs: { "meta.test": "meta.test" },
    testsOf: "github.com/juicedata/juicefs",
    testsIn: "pkg",
    isOptional: true,
  },
];

/** The programs of Debian's packages etcd-server and etcd-client. */
const DEBIAN_PROGRAMS = { etcd: "/usr/bin/etcd", etcdctl: "/usr/bin/etcdctl" } as const;

/** The series of Debian's etcd, for `oraclePath`. */
export const DEBIAN_VERSION = "3.4";

/** The cache directory: the environment's `SKEIN_ORACLES`, or else `~/.cache/skein-oracles`. */
export function oracleCacheDir(): string {
  return process.env["SKEIN_ORACLES"] || path.join(homedir(), ".cache", "skein-oracles");
}

/** The folder of a Go module. */
export function oracleModuleDir(oracle: OracleModule): string {
  return path.join(import.meta.dirname, oracle.module);
}

/** The variables with which the Go tool builds this set as its project does. */
export function goEnvironment({ isOfGo127 }: OracleModule): object {
  return isOfGo127 ? {} : AS_GO_1_26;
}

/**
 * A hash over the files of a module. When it differs from the one in the cache, the set is built
 * again.
 */
export function oracleFingerprint(oracle: OracleModule): string {
  const dir = oracleModuleDir(oracle);
  const hash = createHash("sha256").update(JSON.stringify(goEnvironment(oracle)));
  const ours = globSync("*/**/*.go", { cwd: dir }).sort();
  for (const name of ["go.mod", "go.sum", ...ours]) hash.update(readFileSync(path.join(dir, name)));
  return hash.digest("hex");
}

/** True when the cache contains this set, built from the current files. */
export function isBuilt(oracle: OracleModule): boolean {
  const marker = path.join(oracleCacheDir(), oracle.cacheName, "fingerprint");
  return existsSync(marker) && readFileSync(marker, "utf8") === oracleFingerprint(oracle);
}

function moduleOf(name: OracleName, version?: string): OracleModule | undefined {
  return ORACLE_MODULES.find(
    (each) => name in each.programs && (version === undefined || each.version === version),
  );
}

/** The message for a program that is not installed, with the command that builds it. */
export function missingOracle(name: OracleName, version?: string): string {
  const oracle = moduleOf(name, version);
  const command = `npm run oracles${oracle?.isOptional ? ` -- ${oracle.module}` : ""}`;
  return `${name}${version === undefined ? "" : ` ${version}`} is missing: ${command}`;
}

/**
 * The path of a program, or undefined when it is not installed. `version` is a series: for etcd's
 * programs `3.4` (Debian's), `3.5`, `3.6` or `3.7`. It may be left out for all others.
 */
export function oraclePath(name: OracleName, version?: string): string | undefined {
  if (version === DEBIAN_VERSION) {
    const debian = name === "etcd" || name === "etcdctl" ? DEBIAN_PROGRAMS[name] : undefined;
    return debian !== undefined && existsSync(debian) ? debian : undefined;
  }
  const oracle = moduleOf(name, version);
  if (oracle === undefined) return undefined;
  const file = path.join(oracleCacheDir(), oracle.cacheName, name);
  return existsSync(file) ? file : undefined;
}

/**
 * For tests that need an oracle: returns its path. When it is missing, skips the test and returns
 * undefined. @throws Error in CI (with `CI` in the environment), where a missing oracle is a
 * failure.
 */
export function needOracle(
  test: TestContext,
  name: OracleName,
  version?: string,
): string | undefined {
  const file = oraclePath(name, version);
  if (file !== undefined) return file;
  const what = missingOracle(name, version);
  if (process.env["CI"]) throw new Error(what);
  test.skip(what);
  return undefined;
}
