import { ToolError, Exit } from "../common/exit.ts";
import { execute } from "../common/command-tree.ts";
import { fromByteString, toByteString } from "../go/go-text.ts";
import { failureText } from "./failure.ts";
import { rootCommand } from "./command/root.ts";
import type { World } from "./world.ts";

/** Runs skeinutl once. @returns the exit code; only bugs are thrown. */
export async function runUtl(
  argv: readonly string[],
  world: World,
  version: string,
): Promise<number> {
  try {
    return await execute(rootCommand(version), argv.map(toByteString), {
      out: (text) => world.out(fromByteString(text)),
      // etcdutl repeats the error after the help.
      usageError: (line, help) => world.err(fromByteString(line + help + line)),
      invocation: (args, flags) => ({ args: args.map(fromByteString), flags, world }),
    });
  } catch (error) {
    const text = error instanceof ToolError ? error.message : failureText(error);
    if (text === null) throw error;
    world.err(`Error: ${text}\n`);
    return error instanceof ToolError ? error.exitCode : Exit.error;
  }
}
