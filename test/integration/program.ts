import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import net from "node:net";
import { tmpdir } from "node:os";
import path from "node:path";
import { has } from "../../src/base/testing/needs.ts";

/** The root directory of the clone. */
export const ROOT = path.join(import.meta.dirname, "..", "..");

/** The program that `npm start` runs. */
const MAIN = path.join(ROOT, "scripts", "start.cjs");
/** A start takes well under a second; one that takes this long hangs. */
const START_TIMEOUT_MS = 30_000;

/** Runs `use` with a new directory and removes it afterwards. */
export async function withTempDir<T>(use: (dir: string) => Promise<T>): Promise<T> {
  const dir = mkdtempSync(path.join(tmpdir(), "skein-test-"));
  try {
    return await use(dir);
  } finally {
    rmSync(dir, { recursive: true, force: true, maxRetries: 5 });
  }
}

/** The environment without variables that would configure a server or tool by accident. */
export function cleanEnv(extra: Readonly<Record<string, string>> = {}): NodeJS.ProcessEnv {
  // Without the compile cache, each program would strip the types of all its modules again.
  // ETCD_IO_THREADS runs any test with I/O threads.
  const unwanted = /^(ETCD(?!_IO_THREADS$)|npm_|NODE_(?!COMPILE_CACHE))/;
  const kept = Object.entries(process.env).filter(([name]) => !unwanted.test(name));
  return { ...Object.fromEntries(kept), ...extra };
}

/** True when a program on this machine accepts connections at `port`. */
export async function accepts(port: number): Promise<boolean> {
  const socket = net.connect(port, "127.0.0.1");
  try {
    await once(socket, "connect");
    return true;
  } catch {
    return false;
  } finally {
    socket.destroy();
  }
}

/** A program under test, with everything that it prints. */
export class Program {
  readonly child: ChildProcess;
  readonly exited: Promise<{ readonly code: number | null; readonly signal: string | null }>;
  stdout = "";
  stderr = "";
  #isOver = false;
  #wake: () => void = () => {};

  constructor(command: readonly string[], env: NodeJS.ProcessEnv, cwd: string) {
    // In a process group of its own, so that a program started by npm can be ended together with
    // npm.
    this.child = spawn(command[0]!, command.slice(1), { cwd, env, detached: has("POSIX signals") });
    this.child.stdout!.setEncoding("utf8").on("data", (text: string) => {
      this.stdout += text;
      this.#wake();
    });
    this.child.stderr!.setEncoding("utf8").on("data", (text: string) => {
      this.stderr += text;
      this.#wake();
    });
    this.exited = new Promise((resolve) => {
      // Not "exit", because the last output may arrive after that event.
      this.child.once("close", (code, signal) => {
        this.#isOver = true;
        this.#wake();
        resolve({ code, signal });
      });
    });
  }

  /**
   * Waits until the output on stdout or stderr matches `pattern`. @throws Error when the program
   * ends before, or when that takes too long.
   */
  async saw(pattern: RegExp): Promise<void> {
    const deadline = AbortSignal.timeout(START_TIMEOUT_MS);
    while (!pattern.test(this.stdout) && !pattern.test(this.stderr)) {
      if (this.#isOver || deadline.aborted) {
        const what = this.#isOver ? "ended" : "printed nothing like it in time";
        throw new Error(`${pattern}: the program ${what}\n${this.stdout}\n${this.stderr}`);
      }
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
        deadline.addEventListener("abort", () => resolve(), { once: true });
      });
    }
  }

  /** Sends a signal to the program and to all processes that it has started. */
  kill(signal: NodeJS.Signals): void {
    // On Windows, the children of a Node process end with it.
    if (!has("POSIX signals")) return void this.child.kill(signal);
    try {
      process.kill(-this.child.pid!, signal);
    } catch {
      // The program has already ended.
    }
  }
}

/** Starts the server itself, without npm, with these flags. */
export function spawnServer(
  args: readonly string[],
  env: Readonly<Record<string, string>> = {},
): Program {
  return new Program([process.execPath, MAIN, ...args], cleanEnv(env), ROOT);
}
