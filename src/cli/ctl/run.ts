import { execute } from "../common/command-tree.ts";
import { rootCommand } from "./command/root.ts";
import { ToolError } from "../common/exit.ts";
import { refuseFlagsTakenByNpm } from "../common/npm-flags.ts";
import type { Io } from "./io.ts";
import { checkSnapshotFlag } from "./snapshot/flags.ts";

/** The error line of a command that exists only in v2 mode. */
const V2_ONLY =
  /^Error: unknown command "(ls|set|mk|rm|update|(set|mk|rm|update)dir|exec-watch|cluster-health)"/;
const V2_HINT =
  "Write a key with `put`, list keys with `get --prefix` or `tree`, and delete them with `del`.\n" +
  "This is a v2 command. If you need etcd's old v2 API, set ETCDCTL_API=2, " +
  "and start the server with --enable-v2.\n";

/**
 * Runs skeinctl once. `argv` and all texts of `io` are byte strings. @returns the exit code; only
 * bugs are thrown.
 */
export async function runCtl(argv: readonly string[], io: Io, version: string): Promise<number> {
  try {
    if (io.env["ETCDCTL_API"] === "2") {
      return await (await import("./v2/run.ts")).runV2(argv, io, version);
    }
    return await execute(rootCommand(version), argv, {
      out: (text) => io.out(text),
      usageError: (line, help) => io.err(line + (V2_ONLY.test(line) ? V2_HINT : help)),
      invocation: (args, flags) => {
        refuseFlagsTakenByNpm("skeinctl", flags, io.env);
        checkSnapshotFlag(flags);
        return { args, flags, io };
      },
    });
  } catch (error) {
    if (!(error instanceof ToolError)) throw error;
    if (error.message !== "") io.err(`Error: ${error.message}\n`);
    return error.exitCode;
  }
}
