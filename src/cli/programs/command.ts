// The command line of `skein SUBCOMMAND`. Arguments are ordinary strings, not byte strings.

import { undecodedProblem } from "../../base/text.ts";
import { omitTextForms } from "../../client/json.ts";
import { exitProcess, programName, setProcessName } from "../../platform/node/host.ts";
import { commandNameOf, type CommandNode, execute } from "../common/command-tree.ts";
import { Exit, ToolError } from "../../base/terminal/exit.ts";
import type { FlagSet, FlagSpec } from "../common/flags.ts";
import { writeOut } from "../common/output.ts";
import { redactUrls } from "../../base/secrets.ts";
import { helpLine, isReadByPerson } from "../common/terminal-errors.ts";

const STDOUT = 1;
const STDERR = 2;

/** A parsed command line. */
export interface Invocation {
  readonly args: readonly string[];
  readonly flags: FlagSet;
}

/** A subcommand of `skein`, or one of its own subcommands. */
export interface ProgramCommand extends CommandNode<Invocation> {
  /** Translates another program's syntax of flags, before they are parsed. */
  rewriteArgs?(args: readonly string[]): string[];
}

/** Declares a flag. `fallback` is the default, as a user would type it. */
export function flag(
  name: string,
  type: FlagSpec["type"],
  fallback: string,
  usage: string,
): FlagSpec {
  return { name, type, fallback, usage };
}

/** @throws ToolError if Node may have replaced bytes in `text`, the value of the setting `name`. */
export function refuseUndecoded(name: string, text: string): void {
  const problem = undecodedProblem(name, text);
  if (problem !== null) throw new ToolError(Exit.error, problem);
}

/** Runs `command` with the arguments of this process, and ends the process. */
export async function runSubcommand(command: ProgramCommand): Promise<never> {
  setProcessName(programName("skein"));
  omitTextForms();
  const root = { name: "skein", summary: "", children: [command] };
  const given = process.argv.slice(2);
  try {
    const code = await execute(root, command.rewriteArgs?.(given) ?? given, {
      out: (text) => writeOut(STDOUT, Buffer.from(text)),
      isReadByPerson: isReadByPerson("skein"),
      usageError: (line, help) => writeOut(STDERR, Buffer.from(redactUrls(line) + help)),
      invocation: (args, flags) => {
        for (const { name } of flags.specs) refuseUndecoded(`--${name}`, flags.shown(name));
        refuseUndecoded("an argument", args.join());
        return { args, flags };
      },
    });
    exitProcess(code);
  } catch (error) {
    if (!(error instanceof ToolError)) throw error;
    writeOut(STDERR, Buffer.from(`Error: ${redactUrls(error.message)}\n`));
    if (isReadByPerson("skein"))
      writeOut(STDERR, Buffer.from(helpLine(await commandNameOf(root, given))));
    exitProcess(error.exitCode);
  }
}
