import { type ChildProcess, spawn } from "node:child_process";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import net from "node:net";
import path from "node:path";

const root = path.join(import.meta.dirname, "../..");
const READY_TEXT = "ready to serve client requests";
/**
 * A server that is not ready within this time has failed. On a busy machine it takes a few seconds.
 */
const READY_LIMIT_MS = 60_000;

/** The ports that tests use for servers. Linux uses 32768 and above for outgoing connections. */
const PORTS = { from: 20_000, count: 12_000 } as const;

/** A listen URL whose port the system chooses: the peer URL for a member without peers. */
export const ANY_PORT_URL = "http://127.0.0.1:0";

/** Reserves one port; see `freePorts`. */
export async function freePort(): Promise<number> {
  const [port] = await freePorts(1);
  return port!;
}

/**
 * Reserves `count` ports for servers. As long as this process runs, no other call of this function
 * gets them, in any process, and no outgoing connection uses them. So a server can be stopped and
 * started again on the same port. @throws Error when there are not enough free ports.
 */
export async function freePorts(count: number): Promise<number[]> {
  const { from, count: all } = PORTS;
  const first = Math.floor(Math.random() * all);
  const ports: number[] = [];
  for (let tries = 0; ports.length < count; tries += 1) {
    if (tries === all) throw new Error(`no ${count} free ports from ${from} on`);
    const port = from + ((first + tries) % all);
    if ((await isFree(port)) && (await claim(port))) ports.push(port);
  }
  return ports;
}

async function isFree(port: number): Promise<boolean> {
  const server = net.createServer().listen(port, "127.0.0.1");
  try {
    await once(server, "listening");
  } catch {
    return false;
  }
  server.close();
  await once(server, "close");
  return true;
}

/**
 * Reserves a port by binding the UDP port with the same number until this process ends. Returns
 * false when another process has it.
 */
async function claim(port: number): Promise<boolean> {
  const sign = createSocket("udp4");
  sign.bind({ port, address: "127.0.0.1", exclusive: true });
  try {
    await once(sign, "listening");
  } catch {
    sign.close();
    return false;
  }
  sign.unref();
  return true;
}

/** A Skein server in a process of its own. */
export class ServerProcess {
  readonly port: number;
  readonly #child: ChildProcess;
  #log = "";
  #isOver = false;

  private constructor(port: number, child: ChildProcess) {
    this.port = port;
    this.#child = child;
    for (const stream of [child.stdout, child.stderr]) {
      stream?.setEncoding("utf8").on("data", (chunk: string) => {
        this.#log += chunk;
      });
    }
    child.once("exit", () => {
      this.#isOver = true;
    });
  }

  /**
   * Starts a server on `dataDir` and waits until it is ready. `nodeArgs` are arguments for Node;
   * `env` is added to the environment.
   */
  static async start(
    dataDir: string,
    port: number,
    flags: readonly string[] = [],
    nodeArgs: readonly string[] = [],
    env: NodeJS.ProcessEnv = {},
  ): Promise<ServerProcess> {
    return ServerProcess.#spawn(
      port,
      [...nodeArgs, path.join(root, "scripts/start.cjs"), ...flagsOf(dataDir, port), ...flags],
      env,
    );
  }

  /** Like `start`, but the size of the log's segments can be set; see small-log-server.ts. */
  static async startWithSmallLog(
    dataDir: string,
    port: number,
    flags: readonly string[] = [],
  ): Promise<ServerProcess> {
    const program = path.join(import.meta.dirname, "small-log-server.ts");
    return ServerProcess.#spawn(port, [program, ...flagsOf(dataDir, port), ...flags], {});
  }

  static async #spawn(
    port: number,
    args: readonly string[],
    env: NodeJS.ProcessEnv,
  ): Promise<ServerProcess> {
    const child = spawn(process.execPath, args, {
      stdio: ["ignore", "pipe", "pipe"],
      env: { ...process.env, ...env },
    });
    const server = new ServerProcess(port, child);
    await server.#ready();
    return server;
  }

  get pid(): number {
    return this.#child.pid!;
  }

  get endpoint(): string {
    return `127.0.0.1:${this.port}`;
  }

  /** Everything that the server has printed. */
  get log(): string {
    return this.#log;
  }

  /** The signal or the exit code with which its process has ended; null while it runs. */
  get ending(): NodeJS.Signals | number | null {
    return this.#child.signalCode ?? this.#child.exitCode;
  }

  /** Ends the server with a signal and waits until its process is gone. */
  async end(signal: NodeJS.Signals): Promise<void> {
    if (this.#isOver) return;
    const gone = once(this.#child, "exit");
    this.#child.kill(signal);
    await gone;
  }

  async #ready(): Promise<void> {
    const startedMs = performance.now();
    while (!this.#log.includes(READY_TEXT)) {
      if (this.#isOver || performance.now() - startedMs > READY_LIMIT_MS) {
        await this.end("SIGKILL");
        throw new Error(`the server did not become ready:\n${this.#log}`);
      }
      await new Promise((resolve) => setTimeout(resolve, 10));
    }
  }
}

function flagsOf(dataDir: string, port: number): readonly string[] {
  const url = `http://127.0.0.1:${port}`;
  return [
    `--data-dir=${dataDir}`,
    `--listen-client-urls=${url}`,
    `--advertise-client-urls=${url}`,
    `--listen-peer-urls=${ANY_PORT_URL}`,
  ];
}
