/** Profiles a server with Linux's perf. */
import { spawn } from "node:child_process";
import { once } from "node:events";

/** Lets perf name JavaScript functions. */
export const PERF_ARGS = ["--perf-basic-prof", "--logfile=/dev/null", "--no-logfile-per-isolate"];

/** Writes a profile of one or more processes to `file`, until the result is disposed of. */
export function startPerf(pid: number | readonly number[], file: string): AsyncDisposable {
  const args = ["record", "-g", "--no-buildid", "-F", "2000", "-p", String(pid), "-o", file];
  const perf = spawn("perf", args, { stdio: "ignore" });
  const exited = once(perf, "exit");
  return {
    async [Symbol.asyncDispose]() {
      perf.kill("SIGINT");
      await exited;
    },
  };
}
