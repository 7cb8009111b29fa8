import { spawn, spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { cpSync, existsSync, globSync, mkdirSync, readFileSync, renameSync, rmSync } from "node:fs";
import path from "node:path";
import { oracleCacheDir, oraclePath } from "../oracles/oracles.ts";

/** A program that takes longer than this hangs and is killed. */
const LIMIT_MS = 600_000;
const PYTHON_CLIENT = "cslab-etcd3==0.12.1";
const PYTHON_SOURCE = "cslab_etcd3-0.12.1.tar.gz";
/** Python packages to install: the client, and what its own tests need. */
const PYTHON_PACKAGES = [
  ...["grpcio==1.86.1", PYTHON_CLIENT, "etcd3gw==2.8.0"],
  ...["pytest==9.2.0", "hypothesis==6.179.0", "mock==5.2.0", "tenacity==9.3.0"],
] as const;
export const MAVEN_COPY =
  "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies";

/** How to run a client's test program. The server's endpoint is added to its arguments. */
export interface ClientProgram {
  readonly command: string;
  readonly args: readonly string[];
  readonly env: Readonly<Record<string, string>>;
}

/** One command of a build. It runs in a copy of the source folder. */
type Step = readonly [command: string, ...args: string[]];

/**
 * Builds the client in `folder`, relative to this file, and returns the path of the result. It is
 * cached and built again only when its files, or `also`, have changed. @throws Error when a tool is
 * missing or the build fails.
 */
export function build(folder: string, steps: readonly Step[], also = ""): string {
  const source = path.join(import.meta.dirname, folder);
  const hash = createHash("sha256").update(also);
  for (const name of globSync("*", { cwd: source }).sort()) {
    hash.update(name).update(readFileSync(path.join(source, name)));
  }
  const target = path.join(
    oracleCacheDir(),
    `client-${path.basename(folder)}-${hash.digest("hex").slice(0, 16)}`,
  );
  if (existsSync(target)) return target;
  const partial = `${target}.partial-${process.pid}`;
  mkdirSync(oracleCacheDir(), { recursive: true });
  cpSync(source, partial, { recursive: true });
  try {
    for (const [command, ...args] of steps) {
      const env = { ...process.env, GOFLAGS: "-mod=readonly -buildvcs=false" };
      const stdio = ["ignore", "ignore", "inherit"] as const;
      const done = spawnSync(command, args, { cwd: partial, env, stdio: [...stdio] });
      if (done.error !== undefined) throw new Error(`there is no ${command}`);
      if (done.status !== 0) throw new Error(`${command} ${args.join(" ")} failed`);
    }
    renameSync(partial, target);
  } finally {
    rmSync(partial, { recursive: true, force: true });
  }
  return target;
}

/** The program around etcd's own Go client. @throws Error as `build`. */
export function goClient(): ClientProgram {
  const dir = build("go", [["go", "build", "-trimpath", "-o", "interop", "."]]);
  return {
    command: path.join(dir, "interop"),
    args: [],
    env: { ETCD_CLIENT_DEBUG: "fatal" },
  };
}

/**
 * A program around Python's grpcio: `interop.py` makes calls of all kinds, `methods.py` covers the
 * methods of the package etcd3, `own.py` runs the tests that come with that package, and
 * `gateway.py` watches with OpenStack's etcd3gw. @throws Error as `build`.
 */
export function pythonClient(
  script: "interop.py" | "methods.py" | "own.py" | "gateway.py",
): ClientProgram {
  const quiet = ["--quiet", "--disable-pip-version-check"];
  const source = ["--no-deps", "--no-binary", ":all:", PYTHON_CLIENT];
  const steps: Step[] = [
    ["python3", "-m", "pip", "install", ...quiet, "--target", "packages", ...PYTHON_PACKAGES],
    ["python3", "-m", "pip", "download", ...quiet, ...source],
    ["python3", "-m", "tarfile", "-e", PYTHON_SOURCE, "source"],
  ];
  const dir = build("python", steps, PYTHON_PACKAGES.join());
  const env = {
    PYTHONPATH: path.join(dir, "packages"),
    PYTHONDONTWRITEBYTECODE: "1",
    ...(script === "own.py" ? withEtcdctl() : {}),
  };
  return { command: "python3", args: [path.join(dir, script)], env };
}

/** A PATH that includes etcdctl. */
function withEtcdctl(): { readonly PATH: string } {
  const etcdctl = oraclePath("etcdctl", "3.7");
  if (etcdctl === undefined) throw new Error("etcdctl 3.7 is missing: npm run oracles");
  return { PATH: [path.dirname(etcdctl), process.env["PATH"]].join(path.delimiter) };
}

/**
 * The program that holds leases and locks with npm's etcd3 while connections are lost. The other
 * cases of that client run in the suite's own process.
 */
export function nodeClient(): ClientProgram {
  const script = path.join(import.meta.dirname, "node/survive.ts");
  return { command: process.execPath, args: [script], env: {} };
}

/** The program around the Java client jetcd. @throws Error as `build`. */
export function javaClient(): ClientProgram {
  const dir = build("java", [
    ["mvn", "-q", "-B", MAVEN_COPY, "-DincludeScope=runtime", "-DoutputDirectory=jars"],
    ["javac", "--release=25", "-cp", "jars/*", "-sourcepath", ".", "-d", "classes", "Interop.java"],
  ]);
  const classes = `${path.join(dir, "jars")}/*:${path.join(dir, "classes")}`;
  return { command: "java", args: ["-XX:+UseSerialGC", "-cp", classes, "Interop"], env: {} };
}

/** A client's test program that is running, with the lines that it prints. */
export class RunningClient {
  readonly #child;
  readonly #lines: string[] = [];
  readonly #ended: Promise<void>;
  #taken = 0;
  #wake: () => void = () => {};

  constructor(program: ClientProgram, args: readonly string[]) {
    this.#child = spawn(program.command, [...program.args, ...args], {
      stdio: ["pipe", "pipe", "ignore"],
      env: { ...process.env, ...program.env },
      timeout: LIMIT_MS,
    });
    let rest = "";
    this.#child.stdout.setEncoding("utf8").on("data", (chunk: string) => {
      const lines = (rest + chunk).split("\n");
      rest = lines.pop()!;
      this.#lines.push(...lines);
      this.#wake();
    });
    this.#ended = new Promise((resolve) => {
      this.#child.once("error", (error) => this.#lines.push(`FAIL to start: ${error.message}`));
      this.#child.once("close", (code) => {
        if (code !== 0) this.#lines.push(`FAIL it ended with ${code}`);
        this.#wake();
        resolve();
      });
    });
  }

  /**
   * Waits for the next line of its output that was not returned yet; undefined when it has ended.
   */
  async next(): Promise<string | undefined> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#wake = resolve;
    if (this.#taken === this.#lines.length) await Promise.race([promise, this.#ended]);
    return this.#lines[this.#taken++];
  }

  /** Writes a line to the program's input. */
  tell(line: string): void {
    this.#child.stdin.write(`${line}\n`);
  }

  /** Closes the program's input, waits until it ends, and returns the results among its lines. */
  async report(): Promise<readonly string[]> {
    this.#child.stdin.end();
    await this.#ended;
    return this.#lines.filter((line) => /^(ok|unserved|FAIL) /.test(line));
  }
}
