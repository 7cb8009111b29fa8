import { type Auth, type CallOptions, EtcdError } from "../../../client/index.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import { errorText, withSession } from "../command/session.ts";
import type { Command, Invocation } from "../io.ts";
import { AuthPrinter } from "./auth-print.ts";

/** The help heading of `auth`, `user` and `role`. */
export const AUTH_GROUP = "Authentication commands";

/** @throws ToolError with `message` unless there are exactly `count` arguments. */
export function requireArgs({ args }: Invocation, count: number, message: string): void {
  if (args.length !== count) throw new ToolError(Exit.badArgs, message);
}

/**
 * Runs `work` with a logged-in client. `timeout` has the value of `--command-timeout`, which
 * etcdctl applies to the `auth` commands but not to `user` and `role`.
 */
export function withAuth(
  invocation: Invocation,
  work: (auth: Auth, print: AuthPrinter, timeout: CallOptions) => Promise<void>,
): Promise<number> {
  return withSession(invocation, async (session) => {
    const client = await session.client();
    try {
      await work(client.auth, new AuthPrinter(invocation), { timeoutMs: session.timeoutMs });
      return Exit.ok;
    } catch (error) {
      throw error instanceof EtcdError
        ? new ToolError(Exit.error, errorText(error), { cause: error })
        : error;
    }
  });
}

function runEnable(invocation: Invocation): Promise<number> {
  requireArgs(invocation, 0, "auth enable command does not accept any arguments");
  return withAuth(invocation, async (auth, _print, timeout) => {
    // The admin folder and the backup's have certificates of root, who needs no password.
    if (
      invocation.flags.changed("folder") &&
      !(await auth.userList(timeout)).users.includes("root")
    )
      await auth.userAdd("root", null, timeout);
    try {
      await auth.enable(timeout);
    } catch (error) {
      if (!(error instanceof EtcdError) || error.code !== "RootRoleNotExist") throw error;
      await auth.roleAdd("root", timeout);
      await auth.userGrantRole("root", "root", timeout);
      await auth.enable(timeout);
    }
    invocation.io.out("Authentication Enabled\n");
  });
}

function runDisable(invocation: Invocation): Promise<number> {
  requireArgs(invocation, 0, "auth disable command does not accept any arguments");
  return withAuth(invocation, async (auth, _print, timeout) => {
    await auth.disable(timeout);
    invocation.io.out("Authentication Disabled\n");
  });
}

function runStatus(invocation: Invocation): Promise<number> {
  requireArgs(invocation, 0, "auth status command does not accept any arguments");
  return withAuth(invocation, async (auth, print, timeout) => {
    print.status(await auth.status(timeout));
  });
}

/** The `auth` commands. */
export const AUTH: Command = {
  name: "auth",
  summary: "Commands about authentication",
  group: AUTH_GROUP,
  children: [
    { name: "disable", summary: "Turns authentication off", run: runDisable },
    {
      name: "enable",
      summary: "Turns authentication on; without --folder, add the user root first",
      run: runEnable,
    },
    { name: "status", summary: "Shows whether authentication is on", run: runStatus },
  ],
};
