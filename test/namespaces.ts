/**
 * Runs a program in its own user, mount, network and PID namespaces. It can use any port, and it
 * cannot leave a process behind.
 */
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";

const UNSHARE = ["--map-root-user", "--mount", "--net", "--pid", "--mount-proc", "--kill-child"];
/** The shell stays process 1, where it reaps orphans. */
const WITH_LOOPBACK = ["sh", "-ec", 'ip link set lo up; "$@"; exit', "sh"];
/** Ends a run that hangs. */
const HANG_MS = 900_000;

/** The reason to skip a test that needs namespaces, or undefined if this machine has them. */
export function whyNoNamespaces(): string | undefined {
  const { status } = spawnSync("unshare", [...UNSHARE, ...WITH_LOOPBACK, "true"]);
  return status === 0 ? undefined : "needs unshare, ip and permission to create namespaces";
}

/** Returns whether `command` succeeded. Its output goes to ours. `timeout` is in ms. */
export async function runInNamespaces(
  command: readonly string[],
  options: { readonly cwd: string; readonly env: NodeJS.ProcessEnv; readonly timeout?: number },
): Promise<boolean> {
  const child = spawn("unshare", [...UNSHARE, ...WITH_LOOPBACK, ...command], {
    ...options,
    stdio: ["ignore", "inherit", "inherit"],
    timeout: options.timeout ?? HANG_MS,
    killSignal: "SIGKILL",
  });
  const [code] = await once(child, "exit");
  return code === 0;
}
