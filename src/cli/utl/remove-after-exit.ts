/** Waits until the other end of its input is closed, and then removes the directory `$1`. */
const SCRIPT = 'trap "" HUP INT TERM; read -r line; rm -rf -- "$1"';

/**
 * Removes `dir` if this process ends before the result is disposed. A signal handler could not do
 * that, because a tool blocks its event loop. So a shell waits for the end of this process, which
 * also covers SIGKILL and a lack of memory.
 */
export function removeAfterExit(dir: string): Disposable {
  const { spawn } = process.getBuiltinModule("node:child_process");
  const shell = spawn("/bin/sh", ["-c", SCRIPT, "sh", dir], {
    detached: true,
    stdio: ["pipe", "ignore", "inherit"],
  });
  // On a machine without a shell, the directory stays, and the next run names it.
  shell.on("error", () => {});
  return {
    [Symbol.dispose]() {
      if (shell.pid !== undefined) shell.kill("SIGKILL");
    },
  };
}
