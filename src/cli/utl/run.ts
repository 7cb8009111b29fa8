import type { World } from "../../offline/world.ts";
import { execute } from "../common/command-tree.ts";
import { refuseFlagsTakenByNpm } from "../common/npm-flags.ts";
import { fromByteString, toByteString } from "../../base/go/go-text.ts";
import { toolErrorOf } from "../../offline/failure.ts";
import { rootCommand } from "./command/root.ts";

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
      invocation: (args, flags) => {
        refuseFlagsTakenByNpm("skeinutl", flags, world.env);
        return { args: args.map(fromByteString), flags, world };
      },
    });
  } catch (error) {
    const { exitCode, message } = toolErrorOf(error);
    world.err(`Error: ${message}\n`);
    return exitCode;
  }
}
