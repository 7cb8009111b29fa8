import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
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

/**
 * A shell that cleans up when this process ends, even by SIGKILL, because its input closes then.
 * It kills the members, restores the terminal and deletes the temporary directory. A frozen member
 * or an etcd could not notice that end by itself.
 */
export class Reaper {
  readonly #shell: ChildProcess;
  readonly #ended: Promise<unknown>;
  readonly #pids = new Set<number>();
  #usesScreen = false;

  constructor(temporaryDir: string | null, modes: TerminalModes | null) {
    const args = [temporaryDir ?? "", modes?.original ?? "", modes?.raw ?? "", LEAVE_SCREEN];
    this.#shell = spawn("/bin/sh", ["-c", SCRIPT, "reaper", ...args], {
      // A signal for our process group must not reach the shell.
      detached: true,
      stdio: ["pipe", "inherit", "ignore", modes === null ? "ignore" : process.stdin.fd],
    });
    this.#shell.stdin!.on("error", () => {});
    this.#ended = once(this.#shell, "exit");
  }

  /** Starts a program that does not outlive this process. Its stdin and stderr are pipes. */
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

  /** Says whether the terminal shows the full screen, which the reaper must then leave. */
  setUsesScreen(usesScreen: boolean): void {
    this.#usesScreen = usesScreen;
    this.#send();
  }

  /** Cleans up now. */
  async close(): Promise<void> {
    this.#shell.stdin!.end();
    await this.#ended;
  }

  #send(): void {
    this.#shell.stdin!.write(`${Number(this.#usesScreen)} ${[...this.#pids].join(" ")}\n`);
  }
}
