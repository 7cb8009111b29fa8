import { UsageError } from "../../common/flags.ts";
import type { FlagSpec } from "../../common/flags.ts";
import type { Command } from "../io.ts";
import { bashScript, fishScript, powershellScript, zshScript } from "./scripts.ts";
import type { Completions } from "./scripts.ts";

const SCRIPTS = {
  bash: bashScript,
  fish: fishScript,
  powershell: powershellScript,
  zsh: zshScript,
} as const;

/** The completions of a command and its subcommands. `shared` has the inherited flags. */
function completionsOf(
  command: Command,
  above = "",
  shared: readonly FlagSpec[] = [],
): Completions[] {
  const path = above + command.name;
  const children = command.children ?? [];
  const passedOn = [...shared, ...(command.sharedFlags ?? [])];
  const flags = [...(command.flags ?? []), ...passedOn].map(({ name }) => `--${name}`);
  const node = { path, commands: children.map(({ name }) => name), flags: [...flags, "--help"] };
  return [node, ...children.flatMap((child) => completionsOf(child, `${path}/`, passedOn))];
}

/** The command `completion`, for the tree of commands that `root` returns. */
export function completion(root: () => Command): Command {
  const shells = Object.keys(SCRIPTS).join("|");
  return {
    name: "completion",
    args: `[${shells}]`,
    summary: "Writes a completion script for a shell",
    group: "Utility commands",
    run: ({ args, io }) => {
      const [shell] = args;
      if (shell === undefined || args.length !== 1) {
        throw new UsageError(`accepts 1 arg(s), received ${args.length}`);
      }
      if (!(shell in SCRIPTS)) {
        throw new UsageError(`invalid argument "${shell}" for "${root().name} completion"`);
      }
      const tree = root();
      io.out(SCRIPTS[shell as keyof typeof SCRIPTS](tree.name, completionsOf(tree)));
      return Promise.resolve(0);
    },
  };
}
