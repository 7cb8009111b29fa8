import { spawn } from "node:child_process";
import type { ChildProcess } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import path from "node:path";
import { freePorts } from "../../integration/server-process.ts";
import { frame, RawClient } from "../errors/raw-client.ts";
import { range } from "../errors/requests.ts";

/** A running server. */
export interface RunningServer {
  /** Name of the server for messages. */
  readonly label: string;
  /** Address of its client port, `127.0.0.1:port`. */
  readonly endpoint: string;
  /** Id of its process; undefined when that could not be made. */
  readonly pid: number | undefined;
  /** Returns the last part of its output. */
  readonly log: () => string;
  stop(): Promise<void>;
  /** Ends the process with SIGKILL. */
  kill(): Promise<void>;
}

/** A server that may still be starting. */
export interface LaunchedServer extends RunningServer {
  /** Resolves when it answers; rejects with its output when it ends first, or takes too long. */
  readonly ready: Promise<void>;
  /** The signal or the exit code with which its process has ended; null while it runs. */
  readonly ending: () => NodeJS.Signals | number | null;
  /** Pauses the process or lets it go on; does nothing once it has ended. */
  signal(name: "SIGSTOP" | "SIGCONT"): void;
}

/** The command that starts a server. */
export interface ServerProgram {
  readonly label: string;
  readonly command: string;
  /** Arguments that come before the flags, such as the path of a script. */
  readonly prefix: readonly string[];
  /** Working directory; default: that of the test. */
  readonly directory?: string;
}

/**
 * Longest wait for a server's first answer. Several servers may start at once on a busy machine.
 */
const START_TIMEOUT_MS = 90_000;
const STOP_TIMEOUT_MS = 30_000;
const PROBE_INTERVAL_MS = 30;
/**
 * Time limit for one look at a starting server. It may accept a connection and never answer on it,
 * for instance while it waits for the lock of its data directory.
 */
const PROBE_TIMEOUT_MS = 5_000;
const LOG_KEPT = 20_000;

/** Starts Skein from this clone. */
export function skeinProgram(): ServerProgram {
  return skeinAt(path.join(import.meta.dirname, "../../.."));
}

/** Starts Skein from the clone or a copy of its source in `root`. */
export function skeinAt(root: string): ServerProgram {
  const main = path.join(root, "scripts", "start.cjs");
  return { label: "skein", command: process.execPath, prefix: [main] };
}

function accepts(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(port, "127.0.0.1");
    socket.on("connect", () => {
      socket.destroy();
      resolve(true);
    });
    socket.on("error", () => resolve(false));
  });
}

/** True when the server answers a linearizable read, or asks for a login, within `timeoutMs`. */
async function healthy(endpoint: string, port: number, timeoutMs: number): Promise<boolean> {
  if (!(await accepts(port))) return false;
  const client = new RawClient(endpoint);
  const body = frame(range({ key: "health" }));
  const answered = client.call({ path: "/etcdserverpb.KV/Range", body });
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise<null>((resolve) => {
    timer = setTimeout(() => resolve(null), timeoutMs);
  });
  const answer = await Promise.race([answered, late]);
  clearTimeout(timer);
  client.close();
  return answer?.code === 0 || answer?.message === "etcdserver: user name is empty";
}

function hasExited({ exitCode, signalCode }: ChildProcess): boolean {
  return exitCode !== null || signalCode !== null;
}

function exited(child: ChildProcess): Promise<void> {
  if (hasExited(child)) return Promise.resolve();
  return new Promise((resolve) => child.once("exit", () => resolve()));
}

/**
 * Starts a single member and waits until it answers, at most `timeoutMs`. Without `dataDir` it gets
 * a temporary directory, which is removed when it ends. @throws Error with its output when it does
 * not start.
 */
export async function startServer(
  program: ServerProgram,
  flags: readonly string[] = [],
  dataDir?: string,
  timeoutMs = START_TIMEOUT_MS,
): Promise<RunningServer> {
  const server = await launchServer(program, flags, dataDir, timeoutMs);
  await server.ready;
  return server;
}

/** As `startServer`, but returns as soon as the process exists. */
export async function launchServer(
  program: ServerProgram,
  flags: readonly string[],
  dataDir?: string,
  timeoutMs = START_TIMEOUT_MS,
): Promise<LaunchedServer> {
  const dir = mkdtempSync(path.join(tmpdir(), "compat-"));
  const [clientPort, peerPort] = (await freePorts(2)) as [number, number];
  const endpoint = `127.0.0.1:${clientPort}`;
  const peer = `http://127.0.0.1:${peerPort}`;
  const args = [
    ...program.prefix,
    ...["--name", "m1", "--data-dir", dataDir ?? path.join(dir, "data")],
    ...["--listen-client-urls", `http://${endpoint}`],
    ...["--advertise-client-urls", `http://${endpoint}`],
    ...["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer],
    ...["--initial-cluster", `m1=${peer}`],
    // A flag that adds client listeners repeats the plaintext one as `$ENDPOINT`.
    ...flags.map((flag) => flag.replace("$ENDPOINT", endpoint)),
  ];
  const child = spawn(program.command, args, {
    stdio: ["ignore", "pipe", "pipe"],
    cwd: program.directory,
  });
  let log = "";
  const keep = (chunk: Buffer): void => {
    log = (log + chunk.toString()).slice(-LOG_KEPT);
  };
  child.stdout.on("data", keep);
  child.stderr.on("data", keep);
  child.on("error", (error) => keep(Buffer.from(String(error))));
  const end = async (signal: "SIGTERM" | "SIGKILL"): Promise<void> => {
    child.kill(signal);
    const timer = setTimeout(() => child.kill("SIGKILL"), STOP_TIMEOUT_MS);
    await exited(child);
    clearTimeout(timer);
    rmSync(dir, { recursive: true, force: true });
  };
  const stop = (): Promise<void> => end("SIGTERM");
  const deadlineMs = performance.now() + timeoutMs;
  const probeMs = Math.min(timeoutMs, PROBE_TIMEOUT_MS);
  const untilHealthy = async (): Promise<void> => {
    while (!(await healthy(endpoint, clientPort, probeMs))) {
      if (hasExited(child) || performance.now() > deadlineMs) {
        const state = child.signalCode ?? child.exitCode ?? "still runs";
        // An etcd that waits for the lock of its directory ignores SIGTERM.
        await end("SIGKILL");
        throw new Error(`${program.label} did not start (${args.join(" ")}): ${state}\n${log}`);
      }
      await new Promise((resolve) => setTimeout(resolve, PROBE_INTERVAL_MS));
    }
  };
  const ready = untilHealthy();
  // The caller may end the server without ever waiting for it.
  ready.catch(() => {});
  const kill = (): Promise<void> => end("SIGKILL");
  return {
    label: program.label,
    endpoint,
    pid: child.pid,
    log: () => log,
    ready,
    ending: () => child.signalCode ?? child.exitCode,
    stop,
    kill,
    signal: (name) => void child.kill(name),
  };
}
