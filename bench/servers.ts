/** Starts and stops the servers under comparison, each on a fresh data directory. */
import { spawn, spawnSync } from "node:child_process";
import type { ChildProcess } from "node:child_process";
import {
  closeSync,
  cpSync,
  existsSync,
  mkdtempSync,
  openSync,
  readFileSync,
  rmSync,
} from "node:fs";
import net from "node:net";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { ClientOptions } from "../src/client/index.ts";
import { TestAuthority } from "../src/platform/node/testing/authority.ts";
import { load, type LoadFlags } from "./loader.ts";
import { DEBIAN_VERSION, oraclePath } from "../test/compat/oracles/oracles.ts";
import { freePorts } from "../test/integration/server-process.ts";

const ROOT = path.join(import.meta.dirname, "..");
/** The script that `npm start` runs. */
const START = path.join("scripts", "start.cjs");
const ETCD_NEW = "3.7";

/** A server that does not answer within this time has failed to start. */
const START_MS = 30_000;
/** A server that has not ended this long after SIGTERM is killed. */
export const STOP_MS = 20_000;
const POLL_MS = 25;
/** Name of the file with the server's output, next to its data directory. */
const LOG_FILE = "log";

/** The names that `--servers` accepts. */
export const SERVER_NAMES = ["skein", "etcd-3.7", "etcd-3.4"] as const;
/** Name of an earlier commit of Skein that today's is compared with; see recorded.ts. */
export const RECORDED_SKEIN = "skein-recorded";
/**
 * Where the sources of that commit are put: inside the clone, so that they find the same
 * dependencies.
 */
export const RECORDED_ROOT = path.join(ROOT, ".cache", RECORDED_SKEIN);
export type ServerName = (typeof SERVER_NAMES)[number] | typeof RECORDED_SKEIN;

/** What the load generators send requests to: one server or a cluster. */
export interface Target {
  readonly name: ServerName;
  /** The address in the generators' form: `host:port`, several separated by commas. */
  readonly address: string;
  readonly pids: readonly number[];
  /** True while all its processes are running. */
  alive(): boolean;
  /** Ends the processes and removes their data directories. */
  stop(): Promise<void>;
}

/** A single running server. */
export interface Server extends Target {
  readonly pid: number;
  readonly dataDir: string;
  /** The end of what the server has printed. Not available after `stop`. */
  logTail(): string;
  /**
   * Sends SIGTERM and waits; sends SIGKILL when that takes too long. Removes the data directory
   * unless `isKept`.
   */
  stop(isKept?: boolean): Promise<void>;
}

/** Settings for mutual TLS between a server, its peers and its clients. */
export interface TlsSettings {
  readonly serverFlags: readonly string[];
  readonly peerFlags: readonly string[];
  /** For a gRPC proxy, which shows the members a certificate without a common name. */
  readonly proxyFlags: readonly string[];
  readonly loadFlags: LoadFlags;
  readonly clientOptions: ClientOptions;
}

/** Writes a CA and its certificates into `dir`. The servers may also listen on `ips`. */
export async function createCertificates(
  dir: string,
  ips: readonly string[] = [],
): Promise<TlsSettings> {
  const authority = await TestAuthority.create(dir);
  const server = await authority.issue("server", { hosts: ["localhost", "127.0.0.1", ...ips] });
  const { certFile, keyFile } = await authority.issue("client");
  const caFile = authority.own.certFile;
  return {
    serverFlags: authority.serverFlags(server),
    peerFlags: authority.serverFlags(server, "peer-"),
    proxyFlags: [
      ...authority.clientFlags(await authority.issue("")),
      `--cert-file=${server.certFile}`,
      `--key-file=${server.keyFile}`,
      `--trusted-ca-file=${caFile}`,
    ],
    loadFlags: { cacert: caFile, cert: certFile, key: keyFile },
    clientOptions: { tls: { caFile, certFile, keyFile } },
  };
}

export interface StartOptions {
  readonly name: ServerName;
  /** Directory below which the fresh data directory is made. */
  readonly baseDir: string;
  /**
   * Start with a copy of this data directory, which a stopped server has left, instead of an empty
   * one.
   */
  readonly copyOf?: string;
  /** Start on this data directory instead of a fresh one. It is never removed. */
  readonly dataDir?: string;
  /** Additional arguments for Node, before the program; for Skein only. */
  readonly nodeArgs?: readonly string[];
  /** Runs the sources of the Skein checkout in this folder. */
  readonly sourceDir?: string;
  /** Runs the Skein package in this folder instead of the sources; for Skein only. */
  readonly packageDir?: string;
  /** Runs this program instead of the one that `name` stands for. */
  readonly command?: readonly string[];
  /** Additional flags, which override the usual ones. */
  readonly flags?: readonly string[];
  /** Additional environment variables. */
  readonly env?: Readonly<Record<string, string>>;
  /**
   * Pins the server to this core, as if it had a machine of its own. Default: all cores that this
   * process may use.
   */
  readonly core?: number;
  /** A command that is given the server's command as its arguments, and replaces itself with it. */
  readonly wrapper?: readonly string[];
  readonly tls?: TlsSettings | undefined;
}

/** The command that starts the server, or undefined when it is not installed here. */
function program(
  name: ServerName,
  nodeArgs: readonly string[],
  sourceDir = ROOT,
): readonly string[] | undefined {
  if (name === "skein" || name === RECORDED_SKEIN) {
    const start = path.join(name === "skein" ? sourceDir : RECORDED_ROOT, START);
    return existsSync(start) ? [process.execPath, ...nodeArgs, start] : undefined;
  }
  const found = oraclePath("etcd", name === "etcd-3.4" ? DEBIAN_VERSION : ETCD_NEW);
  return found === undefined ? undefined : [found];
}

/** The start of the command line of a server. @throws Error if it is not installed. */
export function commandOf(options: StartOptions): readonly string[] {
  if (options.command !== undefined) return options.command;
  const { name, nodeArgs = [], packageDir } = options;
  const command =
    packageDir === undefined || name !== "skein"
      ? program(name, nodeArgs, options.sourceDir)
      : [process.execPath, ...nodeArgs, path.resolve(packageDir, "dist", "skein.cjs")];
  if (command === undefined) throw notInstalled(name);
  return command;
}

function notInstalled(name: ServerName): Error {
  if (!name.startsWith("etcd")) return new Error(`the sources of ${name} are missing`);
  const remedy =
    name === "etcd-3.4" ? "apt-get install etcd-server" : "install Go, and run: npm run oracles";
  return new Error(`${name} is missing: ${remedy}`);
}

/** True when the server is installed here. */
export function isAvailable(name: ServerName): boolean {
  return program(name, []) !== undefined;
}

/** @throws Error, which says what to install, if the server is missing. */
export function requireServer(name: ServerName): void {
  if (!isAvailable(name)) throw notInstalled(name);
}

/** The version that the server itself reports, in one line. */
export function versionOf(name: ServerName): string {
  const command = program(name, []);
  if (command === undefined) return "not installed";
  const { stdout } = spawnSync(command[0]!, [...command.slice(1), "--version"], {
    encoding: "utf8",
  });
  return stdout.trim().split("\n").slice(0, 4).join(", ");
}

/** The server's name in a table, such as "Skein" or "etcd 3.7.4". */
export function titleOf(name: ServerName): string {
  return name === "skein" ? "Skein" : `etcd ${/\d+\.\d+\.\d+/.exec(versionOf(name))![0]}`;
}

/** True when something takes connections at `address`, which is `host:port`. */
export function isListening(address: string): Promise<boolean> {
  const { hostname, port } = new URL(`http://${address}`);
  return new Promise((resolve) => {
    const socket = net.connect(Number(port), hostname, () => socket.destroy());
    socket.on("error", () => {}).on("close", (hasFailed) => resolve(!hasFailed));
  });
}

/** True when the server answers a linearizable range. */
async function isHealthy(addr: string, tls?: TlsSettings): Promise<boolean> {
  const probe = { workload: "range", keys: 4, conns: 1, inflight: 1, count: 1, verify: 0 };
  try {
    await load({ addr, ...probe, ...tls?.loadFlags });
    return true;
  } catch {
    return false;
  }
}

function stopper(child: ChildProcess, dir: string): (isKept?: boolean) => Promise<void> {
  return async (isKept = false) => {
    const gone = new Promise<void>((resolve) => child.once("exit", () => resolve()));
    if (child.exitCode === null && child.signalCode === null) {
      child.kill("SIGTERM");
      const timer = setTimeout(() => child.kill("SIGKILL"), STOP_MS);
      await gone;
      clearTimeout(timer);
    }
    if (!isKept) rmSync(dir, { recursive: true, force: true });
  };
}

/** The URLs a member listens on and the cluster it starts with. */
export interface MemberUrls {
  readonly member: string;
  readonly client: string;
  readonly peer: string;
  /** The URL on which the member listens for peers, if it is not `peer`. */
  readonly listenPeer?: string;
  /** Value of `--initial-cluster`. */
  readonly cluster: string;
  /** True when the member joins a running cluster that already knows of it. */
  readonly joins?: boolean;
}

/** Starts the process of a member on a fresh directory, without waiting until it answers. */
export function spawnMember(options: StartOptions, urls: MemberUrls): Omit<Server, "address"> {
  const { name } = options;
  const command = commandOf(options);
  const dir = mkdtempSync(path.join(options.baseDir, `skein-bench-${name}-`));
  const dataDir = options.dataDir ?? path.join(dir, "data");
  if (options.copyOf !== undefined) cpSync(options.copyOf, dataDir, { recursive: true });
  const flags = ["--name", urls.member, "--data-dir", dataDir, "--log-level", "error"];
  flags.push("--listen-client-urls", urls.client, "--advertise-client-urls", urls.client);
  flags.push("--listen-peer-urls", urls.listenPeer ?? urls.peer);
  flags.push("--initial-advertise-peer-urls", urls.peer);
  flags.push("--initial-cluster", urls.cluster);
  if (urls.joins === true) flags.push("--initial-cluster-state", "existing");
  if (options.tls !== undefined) flags.push(...options.tls.serverFlags);
  if (urls.peer.startsWith("https:")) flags.push(...options.tls!.peerFlags);
  // With the default quota of 2 GiB, a long run on a fast disk would end with an alarm.
  flags.push("--quota-backend-bytes", String(8 * 1024 ** 3), ...(options.flags ?? []));
  const log = openSync(path.join(dir, LOG_FILE), "w");
  const place = options.core === undefined ? [] : ["taskset", "-c", String(options.core)];
  const [file, ...args] = [...place, ...(options.wrapper ?? []), ...command, ...flags];
  const child = spawn(file!, args, {
    stdio: ["ignore", log, log],
    env: { ...process.env, ...options.env },
  });
  closeSync(log);
  const alive = () => child.exitCode === null && child.signalCode === null;
  const logTail = () => readFileSync(path.join(dir, LOG_FILE), "utf8").slice(-4000);
  return {
    name,
    pids: [child.pid!],
    pid: child.pid!,
    dataDir,
    alive,
    logTail,
    stop: stopper(child, dir),
  };
}

/**
 * Waits until the server at `address` answers. @throws Error with the end of its log when it does
 * not; then all `members` have been stopped.
 */
export async function untilHealthy(
  address: string,
  members: readonly Omit<Server, "address">[],
  tls?: TlsSettings,
): Promise<void> {
  const deadline = performance.now() + START_MS;
  while (!(await isHealthy(address, tls))) {
    const dead = members.find((member) => !member.alive());
    if (dead === undefined && performance.now() < deadline) {
      await sleep(POLL_MS);
      continue;
    }
    const { name, logTail } = dead ?? members[0]!;
    const output = logTail();
    await Promise.all(members.map((member) => member.stop()));
    throw new Error(`${name} did not become healthy:\n${output}`);
  }
}

/**
 * Starts a server on a fresh directory and waits until it is healthy. @throws Error with its output
 * when it is not.
 */
export async function startServer(options: StartOptions): Promise<Server> {
  const server = await spawnAlone(options);
  await untilHealthy(server.address, [server], options.tls);
  return server;
}

/** Starts the process of a server without peers, and does not wait until it answers. */
export async function spawnAlone(options: StartOptions): Promise<Server> {
  const [clientPort, peerPort] = await freePorts(2);
  const address = `127.0.0.1:${clientPort}`;
  const peer = `http://127.0.0.1:${peerPort}`;
  const scheme = options.tls === undefined ? "http" : "https";
  const urls = { client: `${scheme}://${address}`, peer, cluster: `default=${peer}` };
  return { ...spawnMember(options, { member: "default", ...urls }), address };
}
