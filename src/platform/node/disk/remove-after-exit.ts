import { keepingStdioFlags } from "../process/stdio.ts";
import { HAS_SHELL } from "../system.ts";

/** Waits until the other end of its input is closed, and then removes the directory `$1`. */
const SCRIPT = 'trap "" HUP INT TERM; read -r line; rm -rf -- "$1"';
/** The same for Node. On Windows, a process that is being killed can still block the removal. */
const NODE_SCRIPT = `process.stdin.resume().on("close", () =>
  require("node:fs").rmSync(process.argv[1], { recursive: true, force: true, maxRetries: 10 }))`;

/**
 * Removes `dir` if this process ends before the result is disposed. A signal handler could not do
 * that, because a tool blocks its event loop. So a child waits for the end of this process, which
 * also covers SIGKILL and a lack of memory.
 */
export function removeAfterExit(dir: string): Disposable {
  const { spawn } = process.getBuiltinModule("node:child_process");
  const [program, ...args] = HAS_SHELL
    ? ["/bin/sh", "-c", SCRIPT, "sh", dir]
    : [process.execPath, "-e", NODE_SCRIPT, "--", dir];
  const child = keepingStdioFlags(() =>
    spawn(program, args, {
      detached: true,
      windowsHide: true,
      stdio: ["pipe", "ignore", "inherit"],
    }),
  );
  // On a machine without a shell, the directory stays, and the next run names it.
  child.on("error", () => {});
  return {
    [Symbol.dispose]() {
      if (child.pid !== undefined) child.kill("SIGKILL");
    },
  };
}
