/**
 * Runs a test command with a time limit, and kills every process that it leaves behind. Used by
 * `npm test`, by CI and by the runner of etcd's test suites.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { closeSync, existsSync, mkdtempSync, openSync, readdirSync } from "node:fs";
import { readFileSync, rmSync, symlinkSync } from "node:fs";
import { constants, tmpdir } from "node:os";
import path from "node:path";

/** A command to run. It gets no standard input and no terminal. */
export interface Job {
  readonly command: readonly string[];
  readonly cwd: string;
  /** Added to the environment of this process. An undefined value removes the variable. */
  readonly env?: NodeJS.ProcessEnv;
  /** The command is killed after this time. */
  readonly timeoutMs: number;
  /** The command gets only the CPU time that other processes leave. */
  readonly isLowPriority?: boolean;
  /** The absolute path of a new file, which gets the output as it is written, and is kept. */
  readonly outputFile?: string;
}

/** How a job ended. */
export interface JobResult {
  /** Null when the job was killed at its time limit. */
  readonly exitCode: number | null;
  /** Standard output and standard error, interleaved. */
  readonly output: string;
  readonly wallSeconds: number;
  /** Includes child processes, except those that outlived their parent. 0 after a timeout. */
  readonly cpuSeconds: number;
}

/**
 * `$0` is a temporary directory. Output goes to a file, because a leftover process would hold a
 * pipe open. Node cannot report the CPU time of a child process; the shell's `times` can. Linux
 * may schedule a new session as a group of its own, which must be given our niceness.
 */
const WRAPPER =
  'nice >/proc/$$/autogroup; "$@" >>"$0/output" 2>&1; code=$?; times >"$0/times"; exit $code';
const COUNTS_LINE = /^(\d+) passed, (\d+) failed$\n?/gm;

/** One cleanup function for each running job. */
const cleanups = new Set<() => void>();
process.on("exit", () => {
  for (const cleanup of cleanups) cleanup();
});
// Jobs have their own process groups, so Ctrl-C on the terminal does not reach them.
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) {
  process.on(signal, () => process.exit(128 + constants.signals[signal]));
}

/** Starts the command of `job`, with its output in `dir`. `marker` is a variable for it. */
function start(
  { command, cwd, env, isLowPriority }: Job,
  dir: string,
  marker: string,
): ChildProcess {
  // Tests compare the output of programs, which must not contain colour codes.
  const options = { cwd, env: { ...process.env, FORCE_COLOR: undefined, ...env, [marker]: "1" } };
  if (process.platform !== "win32") {
    const [program, ...args] = isLowPriority ? ["nice", "-n", "19", "/bin/sh"] : ["/bin/sh"];
    const words = [...args, "-c", WRAPPER, dir, ...command];
    return spawn(program, words, { ...options, stdio: "ignore", detached: true });
  }
  // On Windows, the children of a Node process end with it. Their CPU time is not known.
  const output = openSync(path.join(dir, "output"), "a");
  try {
    return spawn(command[0]!, command.slice(1), { ...options, stdio: ["ignore", output, output] });
  } finally {
    closeSync(output);
  }
}

/** Runs `job` to its end or its time limit. A failure of the command is reported, not thrown. */
export async function runJob(job: Job): Promise<JobResult> {
  const { timeoutMs, outputFile } = job;
  const dir = mkdtempSync(path.join(tmpdir(), "skein-job-"));
  if (outputFile !== undefined) symlinkSync(outputFile, path.join(dir, "output"));
  // Descendants inherit this variable, also those that leave the process group.
  const marker = `TEST_JOB_${randomBytes(8).toString("hex")}`;
  const startMs = performance.now();
  const child = start(job, dir, marker);
  const killAll = (): void => {
    if (process.platform === "win32") return void child.kill("SIGKILL");
    if (child.pid !== undefined) kill(-child.pid);
    for (const pid of processesWith(marker)) kill(pid);
  };
  const cleanup = (): void => {
    killAll();
    rmSync(dir, { recursive: true, force: true, maxRetries: 5 });
  };
  cleanups.add(cleanup);
  const timer = setTimeout(killAll, timeoutMs);
  try {
    const [exitCode] = (await once(child, "exit")) as [number | null];
    const note = exitCode === null ? `\nkilled at the time limit of ${timeoutMs / 1000} s\n` : "";
    return {
      exitCode,
      output: readOrEmpty(path.join(dir, "output")) + note,
      wallSeconds: (performance.now() - startMs) / 1000,
      cpuSeconds: sumOfTimes(readOrEmpty(path.join(dir, "times"))),
    };
  } finally {
    clearTimeout(timer);
    cleanups.delete(cleanup);
    cleanup();
  }
}

/**
 * Reads the last `N passed, N failed` line of a job, and returns the output without such lines. A
 * job that printed no such line, or did not exit with 0, has at least one failure.
 */
export function countResults({ exitCode, output }: JobResult): {
  readonly passed: number;
  readonly failed: number;
  readonly output: string;
} {
  const [, passed = 0, failed = 1] = [...output.matchAll(COUNTS_LINE)].at(-1)?.map(Number) ?? [];
  return {
    passed,
    failed: Math.max(failed, exitCode === 0 ? 0 : 1),
    output: output.replace(COUNTS_LINE, "").trimEnd(),
  };
}

/** Calls `work` for the items in order, `concurrency` at a time. Results keep that order. */
export async function mapConcurrently<T, R>(
  items: readonly T[],
  concurrency: number,
  work: (item: T) => Promise<R>,
): Promise<R[]> {
  const results: R[] = [];
  const queue = items.entries();
  const worker = async (): Promise<void> => {
    for (const [at, item] of queue) results[at] = await work(item);
  };
  await Promise.all(Array.from({ length: concurrency }, worker));
  return results;
}

/** The processes that have `variable` in their environment. Empty on systems without `/proc`. */
function processesWith(variable: string): number[] {
  const pids = existsSync("/proc") ? readdirSync("/proc").map(Number) : [];
  return pids.filter((pid) => pid > 0 && readOrEmpty(`/proc/${pid}/environ`).includes(variable));
}

function kill(pid: number): void {
  try {
    process.kill(pid, "SIGKILL");
  } catch {
    // The process has already ended.
  }
}

function readOrEmpty(file: string): string {
  try {
    return readFileSync(file, "utf8");
  } catch {
    return "";
  }
}

/** Adds up durations such as `1m2.50s`, in seconds. */
function sumOfTimes(text: string): number {
  const times = [...text.matchAll(/(\d+)m([\d.]+)s/g)];
  return times.reduce(
    (sum, [, minutes, seconds]) => sum + 60 * Number(minutes) + Number(seconds),
    0,
  );
}
