/** Does the work of Kubernetes for the chart: each pod is a directory, a process and an address. */
import assert from "node:assert/strict";
import { execFile, execFileSync, spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync } from "node:fs";
import { symlinkSync, writeFileSync } from "node:fs";
import path from "node:path";
import { promisify } from "node:util";
import { until } from "../until.ts";

/** The domain of a release named `skein` in the namespace `default`. */
export const DOMAIN = "skein-peers.default.svc.cluster.local";
/** The numbers by which the tests name the pods of the first three read replicas. */
export const READ_REPLICAS = [10, 11, 12] as const;
/** The pods that have an address. */
const PODS = [0, 1, 2, 3, ...READ_REPLICAS];
const POLL_MS = 200;
/** Ends a wait that hangs. */
const WAIT_MS = 180_000;

/** A container, as in a pod template. */
export interface Container {
  readonly command: readonly string[];
  readonly env: Readonly<Record<string, string>>;
  /** The mounted files, by their path from the working directory. */
  readonly files: Readonly<Record<string, string>>;
}

/** What the chart renders for one set of values. */
export interface Release {
  readonly member: Container;
  /** Default: the same as `member`. */
  readonly readReplica?: Container | undefined;
  readonly hook: Container;
  readonly authHook?: Container | undefined;
  readonly consul?: Container | undefined;
  readonly zookeeper?: Container | undefined;
  readonly backup?: Container | undefined;
}

/** The pods of one release. Use it only inside namespaces: it replaces /etc/hosts. */
export class Pods {
  #release: Release;
  #configDir: string | undefined;
  readonly #running = new Map<number, ChildProcess>();
  readonly #logs = new Map<number, string>();

  constructor(release: Release) {
    this.#release = release;
    const lines = PODS.map((at) => `${addressOf(at)} ${hostOf(at)}\n`);
    writeFileSync("hosts", `127.0.0.1 localhost\n${lines.join("")}`);
    execFileSync("mount", ["--bind", "hosts", "/etc/hosts"]);
    // Secrets keep their first content, as with Helm's `lookup`.
    this.#write("tls/", "tls");
    this.#write("keys/", "keys");
    this.apply(release);
  }

  /** Updates the ConfigMap as the kubelet does: it writes a new directory, and moves a symlink. */
  apply(release: Release): void {
    this.#release = release;
    const previous = this.#configDir;
    this.#configDir = mkdtempSync("config-");
    this.#write("config/", this.#configDir);
    symlinkSync(this.#configDir, "next");
    renameSync("next", "config");
    if (previous !== undefined) rmSync(previous, { recursive: true });
  }

  #write(mount: string, dir: string): void {
    for (const [file, text] of Object.entries(this.#release.member.files)) {
      if (!file.startsWith(mount)) continue;
      const target = path.join(dir, file.slice(mount.length));
      mkdirSync(path.dirname(target), { recursive: true });
      writeFileSync(target, text);
    }
  }

  /** Creates pod `at` with a new emptyDir. Its container restarts whenever it exits. */
  create(at: number): void {
    rmSync(`pod-${at}/tmp`, { recursive: true, force: true });
    mkdirSync(`pod-${at}/tmp`, { recursive: true });
    mkdirSync(`pod-${at}/data`, { recursive: true });
    for (const mount of ["config", "tls", "keys", "api"]) {
      rmSync(`pod-${at}/${mount}`, { force: true });
      symlinkSync(`../${mount}`, `pod-${at}/${mount}`);
    }
    this.#logs.set(at, "");
    this.#startContainer(at);
  }

  #startContainer(at: number): void {
    // As in a container, the entry script is process 1, and its children end with it.
    const args = ["--pid", "--kill-child", ...this.#containerOf(at).command];
    const child = spawn("unshare", args, this.#options(at));
    this.#running.set(at, child);
    child.stderr.setEncoding("utf8").on("data", (text: string) => {
      this.#logs.set(at, this.log(at) + text);
    });
    child.once("close", () => {
      if (this.#running.get(at) === child) this.#startContainer(at);
    });
  }

  #containerOf(at: number): Container {
    const { member, readReplica = member } = this.#release;
    return isReadReplica(at) ? readReplica : member;
  }

  #options(at: number): { cwd: string; env: NodeJS.ProcessEnv } {
    const own = { POD_NAME: nameOf(at), LISTEN_HOST: addressOf(at) };
    const env = { ...process.env, ...this.#containerOf(at).env, ...own };
    const endpoint = this.#release.member.env["ETCDCTL_ENDPOINTS"]!;
    const ETCDCTL_ENDPOINTS = endpoint.replace("127.0.0.1", hostOf(at));
    return { cwd: `pod-${at}`, env: { ...env, ETCDCTL_ENDPOINTS } };
  }

  /** Kills the pods with SIGKILL. */
  async delete(...ordinals: number[]): Promise<void> {
    for (const at of ordinals) {
      const child = this.#running.get(at)!;
      this.#running.delete(at);
      child.kill("SIGKILL");
      await once(child, "close");
    }
  }

  /** Kills the pods, and deletes their volumes. */
  async destroy(...ordinals: number[]): Promise<void> {
    await this.delete(...ordinals);
    for (const at of ordinals) rmSync(`pod-${at}`, { recursive: true });
  }

  /** As `kubectl exec`. Returns the trimmed output. @throws Error when the command fails. */
  async exec(at: number, line: string, env: NodeJS.ProcessEnv = {}): Promise<string> {
    const namespace = `--pid=/proc/${this.#running.get(at)!.pid}/ns/pid_for_children`;
    const options = this.#options(at);
    Object.assign(options.env, env);
    await this.until(`pod ${at} to have a process`, () => this.#hasProcess(at));
    const args = [namespace, ...line.split(" ")];
    return (await promisify(execFile)("nsenter", args, options)).stdout.trim();
  }

  #hasProcess(at: number): boolean {
    const { pid } = this.#running.get(at)!;
    return readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8") !== "";
  }

  /** Starts the Helm hook of `release`. */
  hook({ hook }: Release): { readonly log: () => string; readonly done: Promise<void> } {
    const { child, log } = this.run(hook);
    return { log, done: once(child, "close").then(([code]) => assert.equal(code, 0, log())) };
  }

  /** Starts a container that is not a member. It sees only its own mounts. */
  run({ command: [program, ...args], env, files }: Container): {
    readonly child: ChildProcess;
    readonly log: () => string;
  } {
    const cwd = mkdtempSync("pod-");
    for (const mount of new Set(Object.keys(files).map((file) => path.dirname(file)))) {
      mkdirSync(path.dirname(path.join(cwd, mount)), { recursive: true });
      symlinkSync(path.resolve(mount), path.join(cwd, mount));
    }
    const child = spawn(program!, args, { cwd, env: { ...process.env, ...env } });
    let log = "";
    child.stderr.setEncoding("utf8").on("data", (text: string) => (log += text));
    return { child, log: () => log };
  }

  /** The process ids in pod `at`: process 1 and its children, including zombies. */
  processes(at: number): number[] {
    const childrenOf = (pid: number): number[] =>
      execFileSync("ps", ["-o", "pid=", `--ppid=${pid}`], { encoding: "utf8" })
        .trim()
        .split("\n")
        .map(Number);
    const [first] = childrenOf(this.#running.get(at)!.pid!);
    return [first!, ...childrenOf(first!)];
  }

  /** What pod `at` has logged since it was created. */
  log(at: number): string {
    return this.#logs.get(at) ?? "";
  }

  async logged(at: number, pattern: RegExp): Promise<void> {
    await this.until(`pod ${at} to log ${pattern}`, () => pattern.test(this.log(at)));
  }

  /** Waits until the readiness probes of these pods pass. */
  async ready(...ordinals: number[]): Promise<void> {
    for (const at of ordinals) {
      const route = isReadReplica(at) ? "/readyz?exclude=non_learner" : "/readyz";
      await this.until(`pod ${at} to be ready`, () => this.probe(at, route));
    }
  }

  async probe(at: number, route: string): Promise<boolean> {
    return (await fetch(`http://${addressOf(at)}:2381${route}`).catch(() => null))?.ok === true;
  }

  /** Polls `condition`. @throws Error with the pods' logs when it never holds. */
  async until(what: string, condition: () => boolean | Promise<boolean>): Promise<void> {
    try {
      await until(condition, { what, timeoutMs: WAIT_MS, intervalMs: POLL_MS });
    } catch (cause) {
      const tails = [...this.#logs].map(([at, log]) => `--- pod ${at}\n${log.slice(-3000)}`);
      throw new Error(`${String(cause)}\n${tails.join("\n")}`, { cause });
    }
  }
}

function addressOf(at: number): string {
  return `127.0.1.${at + 1}`;
}

function isReadReplica(at: number): boolean {
  return at >= READ_REPLICAS[0];
}

function nameOf(at: number): string {
  return isReadReplica(at) ? `skein-read-${at - READ_REPLICAS[0]}` : `skein-${at}`;
}

/** The DNS name of pod `at`. */
export function hostOf(at: number): string {
  const domain = isReadReplica(at) ? "skein-read-peers.default.svc.cluster.local" : DOMAIN;
  return `${nameOf(at)}.${domain}`;
}

/** The peer URL of pod `at` in a release without TLS. */
export function peerUrlOf(at: number): string {
  return `http://${hostOf(at)}:2380`;
}
