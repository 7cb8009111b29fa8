import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { rmSync } from "node:fs";
import { removeAfterExit } from "../../platform/node/disk/remove-after-exit.ts";
import { keepingStdioFlags } from "../../platform/node/process/stdio.ts";
import { HAS_SHELL } from "../../platform/node/system.ts";
import { LEAVE_SCREEN, type TerminalModes } from "./terminal.ts";

/**
 * Each line of input replaces the one before: 1 if the full screen is in use, and the process ids.
 * The modes are restored only if they are still ours, because a shell may have set its own by then.
 */
const SCRIPT = `
dir=$1 original=$2 raw=$3 leave=$4 screen= pids=
trap '' HUP INT TERM PIPE
while read -r first rest; do screen=$first pids=$rest; done
[ -n "$pids" ] && kill -KILL $pids
[ "$screen" = 1 ] && printf %s "$leave"
[ -n "$raw" ] && [ "$(stty -g <&3)" = "$raw" ] && stty "$original" <&3
# A member that is being killed can still create a file.
[ -z "$dir" ] || rm -rf -- "$dir" || { sleep 1; rm -rf -- "$dir"; }
`;

/** Cleans up when this process ends, even if it is killed. */
export interface Reaper {
  /** Starts a program that does not outlive this process. Its stdin and stderr are pipes. */
  spawn(command: readonly string[]): ChildProcess;
  /** Says whether the terminal shows the full screen, which the reaper must then leave. */
  setUsesScreen(usesScreen: boolean): void;
  /** Cleans up now. */
  close(): Promise<void>;
}

/** `modes` is null if the input is not a terminal. */
export function newReaper(temporaryDir: string | null, modes: TerminalModes | null): Reaper {
  return HAS_SHELL ? new ShellReaper(temporaryDir, modes) : reaperWithoutShell(temporaryDir);
}

/** Here the system kills the members. After a kill of this process, the screen is not restored. */
function reaperWithoutShell(temporaryDir: string | null): Reaper {
  const removal = temporaryDir === null ? null : removeAfterExit(temporaryDir);
  let usesScreen = false;
  return {
    spawn([program, ...args]) {
      const child = spawn(program!, args, { stdio: ["pipe", "ignore", "pipe"] });
      child.stdin.on("error", () => {});
      return child;
    },
    setUsesScreen: (isUsed) => void (usesScreen = isUsed),
    close() {
      if (usesScreen) process.stdout.write(LEAVE_SCREEN);
      if (temporaryDir !== null)
        rmSync(temporaryDir, { recursive: true, force: true, maxRetries: 10 });
      removal?.[Symbol.dispose]();
      return Promise.resolve();
    },
  };
}

/**
 * A shell that cleans up when this process ends, even by SIGKILL, because its input closes then.
 * It kills the members, restores the terminal and deletes the temporary directory. A frozen member
 * or an etcd could not notice that end by itself.
 */
class ShellReaper implements Reaper {
  readonly #shell: ChildProcess;
  readonly #ended: Promise<unknown>;
  readonly #pids = new Set<number>();
  #usesScreen = false;

  constructor(temporaryDir: string | null, modes: TerminalModes | null) {
    const args = [temporaryDir ?? "", modes?.original ?? "", modes?.raw ?? "", LEAVE_SCREEN];
    this.#shell = keepingStdioFlags(() =>
      spawn("/bin/sh", ["-c", SCRIPT, "reaper", ...args], {
        // A signal for our process group must not reach the shell.
        detached: true,
        stdio: ["pipe", "inherit", "ignore", modes === null ? "ignore" : process.stdin.fd],
      }),
    );
    this.#shell.stdin!.on("error", () => {});
    this.#ended = once(this.#shell, "exit");
  }

  spawn(command: readonly string[]): ChildProcess {
    // The program begins only after the reaper has been sent its process id.
    const args = ["-c", 'read -r go && exec "$@"', "member", ...command];
    const child = spawn("/bin/sh", args, { stdio: ["pipe", "ignore", "pipe"] });
    const { pid } = child;
    if (pid === undefined) return child;
    this.#pids.add(pid);
    this.#send();
    child.once("exit", () => {
      this.#pids.delete(pid);
      this.#send();
    });
    // The process may have ended when something is written to it.
    child.stdin.on("error", () => {}).write("\n");
    return child;
  }

  setUsesScreen(usesScreen: boolean): void {
    this.#usesScreen = usesScreen;
    this.#send();
  }

  async close(): Promise<void> {
    this.#shell.stdin!.end();
    await this.#ended;
  }

  #send(): void {
    this.#shell.stdin!.write(`${Number(this.#usesScreen)} ${[...this.#pids].join(" ")}\n`);
  }
}
