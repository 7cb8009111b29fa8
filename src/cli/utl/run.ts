import type { World } from "../../offline/world.ts";
import { commandNameOf, execute } from "../common/command-tree.ts";
import { refuseFlagsTakenByNpm } from "../common/npm-flags.ts";
import { redactUrls } from "../../base/secrets.ts";
import { fromByteString, lossyText } from "../../base/text.ts";
import { toolErrorOf } from "../../offline/failure.ts";
import { rootCommand } from "./command/root.ts";
import { refuseAmbiguousDirs } from "./invocation.ts";
import { type Remedies, remedyLine } from "../common/terminal-errors.ts";

const REMEDIES: Remedies = [
  [/no such file or directory/, "Check the path. 'skeinctl snapshot save FILE' makes a snapshot."],
  [/data-dir .* not empty/, "Name a new directory with --data-dir DIR."],
];

/** Runs skeinutl once. `argv` has byte strings. @returns the exit code; only bugs are thrown. */
export async function runUtl(
  argv: readonly string[],
  world: World,
  version: string,
  isReadByPerson = false,
): Promise<number> {
  try {
    return await execute(rootCommand(version), argv, {
      out: (text) => world.out(lossyText(text)),
      isReadByPerson,
      // etcdutl repeats the error after the help.
      usageError: (line, help) =>
        world.err(redactUrls(lossyText(line + help + (isReadByPerson ? "" : line)))),
      invocation: (args, flags) => {
        refuseFlagsTakenByNpm("skeinutl", flags, world.env);
        refuseAmbiguousDirs(flags, world);
        return { args: args.map(fromByteString), flags, world };
      },
    });
  } catch (error) {
    const { exitCode, message } = toolErrorOf(error);
    world.err(`Error: ${redactUrls(message)}\n`);
    if (isReadByPerson) {
      world.err(remedyLine(message, await commandNameOf(rootCommand(version), argv), REMEDIES));
    }
    return exitCode;
  }
}
