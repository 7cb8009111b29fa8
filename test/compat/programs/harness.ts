/** What every scenario needs: a directory, a cluster and supervised processes. */
import assert from "node:assert/strict";
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { Client } from "../../../src/client/index.ts";
import { assertShape, type ClusterShape } from "../cluster/cluster-shape.ts";
import { type Maker, ProcessCluster, type StartOptions } from "../cluster/processes.ts";
import { agree, ask, leaderOf } from "../cluster/raft-snapshots.ts";
import { skeinutl } from "../utl/tools.ts";

/** Limit for one command or wait. A control plane can take minutes to start on a busy machine. */
const TIMEOUT_MS = 300_000;
const POLL_MS = 1000;
/** The long election timeout prevents elections that the scenario did not cause. */
const FLAGS = ["--election-timeout=5000", "--heartbeat-interval=250", "--bcrypt-cost=4"];
const ROOT = { username: "root", password: "root-password" };
/** The user that `startClusterWithAuth` creates for the program. */
export const APP_USER = { username: "app", password: "app-password" } as const;

/** The environment of one scenario. */
export class Harness {
  /** The working directory of all programs. It also holds their logs. */
  readonly dir = mkdtempSync(path.join(tmpdir(), "skein-programs-"));
  readonly shape: ClusterShape;
  readonly maker: Maker;
  readonly #env: NodeJS.ProcessEnv;
  readonly #daemons = new Map<string, ChildProcess>();
  #cluster: ProcessCluster | undefined;
  #client: Client | undefined;

  /** `bin` is searched first for commands. */
  constructor(maker: Maker, bin: string, shape: ClusterShape = { members: 3, shards: 0 }) {
    this.shape = shape;
    this.maker = maker;
    // Variables such as KUBECONFIG, PGHOST and HTTP_PROXY must not redirect the programs.
    this.#env = { PATH: `${bin}:${process.env["PATH"]}`, HOME: this.dir };
  }

  /** A client of the cluster with full access. */
  get client(): Client {
    return this.#client!;
  }

  /** Starts the cluster. Returns the members' client addresses as `host:port`, the leader first. */
  async startCluster(options: StartOptions = {}): Promise<string[]> {
    const makers = Array.from({ length: this.shape.members }, () => this.maker);
    const flags = [...FLAGS, ...(options.flags ?? [])];
    if (this.shape.shards > 0) flags.push(`--shards=${this.shape.shards}`);
    this.#cluster = await ProcessCluster.start(makers, { ...options, flags });
    const { members } = this.#cluster;
    const leader = await this.until("a leader", () => leaderOf(members));
    for (const member of members) await ask(member, TIMEOUT_MS, ({ kv }) => kv.get("ready"));
    const endpoints = [...new Set([leader, ...members])].map(({ endpoint }) => endpoint);
    this.#client = new Client({ endpoints, timeoutMs: TIMEOUT_MS, ...options.credentials });
    await assertShape(this.client, this.shape);
    return endpoints;
  }

  /** As `startCluster`, with authentication. `APP_USER` may read and write only under `prefix`. */
  async startClusterWithAuth(prefix: string): Promise<string[]> {
    const endpoints = await this.startCluster({ credentials: { auth: ROOT } });
    const { auth } = this.client;
    for (const { username, password } of [ROOT, APP_USER]) {
      await auth.userAdd(username, password);
      await auth.roleAdd(username);
      await auth.userGrantRole(username, username);
    }
    await auth.roleGrantPermission(APP_USER.username, {
      type: "readwrite",
      key: prefix,
      prefix: true,
    });
    await auth.enable();
    return endpoints;
  }

  /** Kills the leader with SIGKILL and waits for the next. It stays down until `verifyCluster`. */
  async killLeader(): Promise<void> {
    const cluster = this.#cluster!;
    await cluster.end(await this.until("a leader", () => leaderOf(cluster.members)), "SIGKILL");
    await this.until("a new leader", () => leaderOf(cluster.members));
  }

  /** Replaces the data of all members with a default restore of `snapshot`. The programs run on. */
  async restoreCluster(snapshot: string): Promise<void> {
    const cluster = this.#cluster!;
    for (const member of cluster.members) await cluster.end(member, "SIGKILL");
    for (const { id, dataDir, peerUrl, initialCluster } of cluster.members) {
      rmSync(dataDir, { recursive: true });
      const { error } = await skeinutl()([
        ...["snapshot", "restore", snapshot, `--data-dir=${dataDir}`, `--name=${id}`],
        ...[`--initial-cluster=${initialCluster}`, `--initial-advertise-peer-urls=${peerUrl}`],
      ]);
      assert.equal(error, "");
    }
    for (const member of cluster.members) cluster.launch(member);
  }

  /** Stops the programs, restarts the killed member, and checks that all hashes are equal. */
  async verifyCluster(): Promise<void> {
    this.#assertRunning();
    await this.#killDaemons();
    const cluster = this.#cluster!;
    for (const member of cluster.members) if (member.child === null) cluster.launch(member);
    await agree(cluster.members, (await this.client.kv.put("done", "")).header.revision);
    await assertShape(this.client, this.shape);
  }

  /** Writes a file in `dir`. Objects are written as JSON, which is also valid YAML. */
  write(name: string, content: string | object): void {
    const text = typeof content === "string" ? content : JSON.stringify(content);
    writeFileSync(path.join(this.dir, name), text);
  }

  /** Reads a file in `dir`. */
  read(name: string): string {
    return readFileSync(path.join(this.dir, name), "utf8");
  }

  /** Runs a command and returns its trimmed output. @throws Error when the command fails. */
  async run(command: string, ...args: string[]): Promise<string> {
    const options = { cwd: this.dir, env: this.#env, timeout: TIMEOUT_MS };
    return (await promisify(execFile)(command, args, options)).stdout.trim();
  }

  /** Starts a program that must run until `kill`. Its output goes to `NAME.log`. */
  start(name: string, command: readonly string[]): void {
    const log = openSync(path.join(this.dir, `${name}.log`), "a");
    // The program ends with the suite, even if the suite is killed.
    const args = ["--pdeathsig=KILL", ...command];
    this.#daemons.set(
      name,
      spawn("setpriv", args, { cwd: this.dir, env: this.#env, stdio: ["ignore", log, log] }),
    );
    closeSync(log);
  }

  /** Kills a program with SIGKILL and waits until it has exited. */
  async kill(name: string): Promise<void> {
    const child = this.#daemons.get(name)!;
    this.#daemons.delete(name);
    if (child.kill("SIGKILL")) await once(child, "exit");
  }

  /**
   * Polls until `probe` neither throws nor returns null or false, and returns its result.
   * @throws Error at the time limit, or when a program or a member has exited.
   */
  async until<T>(
    what: string,
    probe: () => Promise<T | null | false> | T | null | false,
  ): Promise<T> {
    let cause: unknown;
    for (const endMs = performance.now() + TIMEOUT_MS; performance.now() < endMs;) {
      this.#assertRunning();
      try {
        const result = await probe();
        if (result !== null && result !== false) return result;
      } catch (error) {
        cause = error;
      }
      await sleep(POLL_MS);
    }
    throw new Error(`timed out waiting for ${what}`, { cause });
  }

  /** Ends all processes, and saves the members' logs in `dir`. */
  async stop(): Promise<void> {
    await this.#killDaemons();
    this.#client?.close();
    for (const { id, log } of this.#cluster?.members ?? []) this.write(`${id}.log`, log);
    await this.#cluster?.stop();
  }

  async #killDaemons(): Promise<void> {
    await Promise.all([...this.#daemons.keys()].map((name) => this.kill(name)));
  }

  #assertRunning(): void {
    const members = (this.#cluster?.members ?? []).map(({ id, child }) => [id, child] as const);
    for (const [name, child] of [...this.#daemons, ...members]) {
      const status = child?.exitCode ?? child?.signalCode ?? null;
      assert.ok(status === null, `${name} exited with ${status}`);
    }
  }
}
