import { execute } from "../common/command-tree.ts";
import { rootCommand } from "./command/root.ts";
import { ToolError } from "../common/exit.ts";
import { refuseFlagsTakenByNpm } from "../common/npm-flags.ts";
import type { Io } from "./io.ts";

/**
 * Runs skeinctl once. `argv` and all texts of `io` are byte strings. @returns the exit code; only
 * bugs are thrown.
 */
export async function runCtl(argv: readonly string[], io: Io, version: string): Promise<number> {
  try {
    return await execute(rootCommand(version), argv, {
      out: (text) => io.out(text),
      usageError: (line, help) => io.err(line + help),
      invocation: (args, flags) => {
        refuseFlagsTakenByNpm("skeinctl", flags, io.env);
        return { args, flags, io };
      },
    });
  } catch (error) {
    if (!(error instanceof ToolError)) throw error;
    if (error.message !== "") io.err(`Error: ${error.message}\n`);
    return error.exitCode;
  }
}
