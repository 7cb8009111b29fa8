// What every program owes the shell that starts it, in whichever form it is installed.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import path from "node:path";

import { commandLine, quoted } from "../../../src/base/terminal/shell.ts";
import { until } from "../../until.ts";
import { cleanEnv, Program } from "../program.ts";

/** What the standard descriptors of a program are. */
export type Wiring = "pipes" | "non-blocking pipes" | "sockets" | "a terminal";

/** A program that runs until it gets a signal. */
export interface LongRun {
  readonly command: readonly string[];
  /** It prints this once it runs. */
  readonly ready: RegExp;
}

/** The signals that Go's programs survive, and that do not suspend a process. */
const HARMLESS = "USR1 USR2 ALRM VTALRM PROF XCPU XFSZ IO PWR PIPE WINCH URG CHLD CONT".split(" ");
/** A shell's status for a program that the signal has ended. */
export const STATUS = { SIGHUP: 129, SIGINT: 130, SIGQUIT: 131, SIGKILL: 137, SIGTERM: 143 };
const O_NONBLOCK = 0o4000;

/** Runs the program between two reports on the descriptors and the terminal's modes. */
const REPORTING = `ulimit -c 0
report() {
  flags=$(for fd in 7 8 9; do grep flags /proc/self/fdinfo/$fd; done)
  echo $flags $(stty -g 2>/dev/null) >"$DIR/$1"
}
exec 7<&0 8>&1 9>&2
trap : HUP INT QUIT TERM
report before
sh -c 'echo $$ >"$DIR/pid"; exec "$@" 7<&- 8>&- 9>&-' program "$@"
status=$?
report after
echo "ended with $status."`;
/** Runs its arguments with non-blocking input and output. 4 is F_SETFL. */
const SET_NON_BLOCKING = `perl -e 'fcntl($_, 4, ${O_NONBLOCK}) for *STDIN, *STDOUT; exec @ARGV'`;

/** A program below a shell, which shares its descriptors. */
export class Called implements Disposable {
  readonly shell: Program;
  readonly #dir: string;

  constructor(command: readonly string[], wiring: Wiring, parent: string, env = cleanEnv()) {
    this.#dir = mkdtempSync(path.join(parent, "called-"));
    writeFileSync(`${this.#dir}/script`, REPORTING);
    const line = commandLine(["sh", `${this.#dir}/script`, ...command]);
    const wired = {
      pipes: `cat | ${line} 2>&1 | cat`,
      "non-blocking pipes": `cat | ${SET_NON_BLOCKING} ${line} 2>&1 | cat`,
      sockets: `exec ${line}`,
      "a terminal": `exec script -qc ${quoted(`exec ${line}`)} /dev/null`,
    }[wiring];
    const variables = { ...env, PATH: process.env["PATH"], DIR: this.#dir, SHELL: "/bin/sh" };
    this.shell = new Program(["/bin/sh", "-c", wired], variables, this.#dir);
  }

  get pid(): number {
    return Number(readFileSync(`${this.#dir}/pid`, "utf8"));
  }

  /** `signal` is a name without "SIG", or a number. */
  signal(signal: string): void {
    execFileSync("/bin/sh", ["-c", `kill -${signal} ${this.pid}`]);
  }

  /** Waits for the program's end, checks what it has left behind, and returns its status. */
  async status(): Promise<number> {
    await this.shell.saw(/ended with \d+\./);
    const read = (name: string): string => readFileSync(`${this.#dir}/${name}`, "utf8");
    assert.match(read("before"), /^(flags: \d+ ?){3}/);
    assert.equal(read("after"), read("before"), "the descriptors and the terminal are as before");
    assert.doesNotMatch(this.shell.stdout + this.shell.stderr, /Debugger listening/);
    return Number(/ended with (\d+)\./.exec(this.shell.stdout)![1]);
  }

  [Symbol.dispose](): void {
    const hasEnded = existsSync(`${this.#dir}/after`);
    if (!hasEnded && existsSync(`/proc/${this.pid}`)) process.kill(this.pid, "SIGKILL");
    this.shell.kill("SIGKILL");
  }
}

/** True if the process has taken all signals that were sent to it, other than blocked ones. */
export function hasTakenSignals(pid: number): boolean {
  const status = readFileSync(`/proc/${pid}/status`, "utf8");
  const mask = (name: string): bigint =>
    BigInt(`0x${RegExp(`${name}:\\s*(\\w+)`).exec(status)![1]}`);
  return (mask("ShdPnd") & ~mask("SigBlk")) === 0n;
}

/**
 * The program survives what Go's programs survive, and also a hang-up unless it has a terminal.
 * While it runs, its pipes block. Then `signal` ends it. Returns its status.
 */
export async function endLongRun(
  called: Called,
  { ready, wiring }: { readonly ready: RegExp; readonly wiring: Wiring },
  signal: keyof typeof STATUS,
): Promise<number> {
  await called.shell.saw(ready);
  for (const name of wiring === "a terminal" ? HARMLESS : [...HARMLESS, "HUP"]) called.signal(name);
  await until(() => hasTakenSignals(called.pid));
  for (const fd of wiring === "pipes" ? [0, 1, 2] : []) {
    const info = readFileSync(`/proc/${called.pid}/fdinfo/${fd}`, "utf8");
    assert.equal(parseInt(/flags:\s*(\d+)/.exec(info)![1]!, 8) & O_NONBLOCK, 0, `descriptor ${fd}`);
  }
  called.signal(signal.slice("SIG".length));
  return called.status();
}

/** The commands that start the three programs. */
export type Commands = Readonly<Record<"skein" | "skeinctl" | "skeinutl", readonly string[]>>;

/** A long run of each program. The member at `endpoint` has the key "a". */
export function longRuns(commands: Commands, endpoint: string): Record<keyof Commands, LongRun> {
  const sockets = ["--listen-client-urls=unix://client:0", "--listen-peer-urls=unix://peer:0"];
  // The key command waits for the tool's end.
  const wait = "echo waiting >/proc/$PPID/fd/1; while kill -0 $PPID; do /bin/sleep 0.1; done";
  return {
    skein: {
      command: [...commands.skein, "--unsafe-no-fsync", "--log-level=info", ...sockets],
      ready: /ready to serve client/,
    },
    skeinctl: {
      command: [...commands.skeinctl, `--endpoints=${endpoint}`, "watch", "a", "--rev=1"],
      ready: /PUT/,
    },
    skeinutl: {
      command: [
        ...commands.skeinutl,
        "encrypt",
        "--data-dir=.",
        `--encryption-key-command=${wait}`,
      ],
      ready: /waiting/,
    },
  };
}

/** The table for an installed form of the programs. */
export async function checkStartAndExit(
  bin: string,
  endpoint: string,
  dir: string,
  env: NodeJS.ProcessEnv,
): Promise<void> {
  const commands = {
    skein: [`${bin}/skein`],
    skeinctl: [`${bin}/skeinctl`],
    skeinutl: [`${bin}/skeinutl`],
  };
  for (const [name, { command, ready }] of Object.entries(longRuns(commands, endpoint))) {
    using called = new Called(["env", `PATH=${env["PATH"]}`, ...command], "pipes", dir, env);
    assert.equal(
      await endLongRun(called, { ready, wiring: "pipes" }, "SIGQUIT"),
      STATUS.SIGQUIT,
      name,
    );
  }
}
