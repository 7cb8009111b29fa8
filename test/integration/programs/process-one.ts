/** Runs a program as process 1 of a new PID namespace, as in a container. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { until } from "../../until.ts";
import { Program } from "../program.ts";

const UNSHARE_FLAGS = ["--map-root-user", "--pid", "--mount-proc", "--kill-child"];
/** A program that has not ended this long after its signal has ignored it. */
const IGNORED_MS = 30_000;

/** A program that is process 1. Disposing of it ends the namespace. */
export class ProcessOne extends Program {
  constructor(command: readonly string[], env: NodeJS.ProcessEnv, cwd: string) {
    // `env` may have no PATH.
    const unshare = execFileSync("sh", ["-c", "command -v unshare"], { encoding: "utf8" }).trim();
    super([unshare, ...UNSHARE_FLAGS, ...command], env, cwd);
  }

  /** Sends the signal to process 1 alone, as a container engine does. */
  async signal(signal: NodeJS.Signals): Promise<void> {
    const { pid } = this.child;
    const children = () => readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8");
    await until(() => Promise.resolve(children() !== ""));
    process.kill(Number(children()), signal);
  }

  /** The exit code. Fails if the program does not end. */
  async exitCode(): Promise<number | null> {
    const timer = setTimeout(() => this.kill("SIGKILL"), IGNORED_MS);
    const { code, signal } = await this.exited;
    clearTimeout(timer);
    assert.equal(signal, null, `the program did not end\n${this.stderr}`);
    return code;
  }

  [Symbol.dispose](): void {
    this.kill("SIGKILL");
  }
}
