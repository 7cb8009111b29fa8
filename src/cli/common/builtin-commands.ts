// The commands that skeinctl and skeinutl both derive from their command tree.
import { EMULATED_VERSION } from "../../base/etcd-version.ts";
import { programName } from "../../platform/node/host.ts";
import { type CommandNode, helpText, loadAll, pathOf, usageText } from "./command-tree.ts";
import type { Completions } from "./completion-scripts.ts";
import { type FlagSpec, UsageError } from "./flags.ts";

/** The version of etcd that the tools follow. */
const API_VERSION = "3.7";
const SHELLS = ["bash", "fish", "powershell", "zsh"] as const;

/** What the built-in commands need to know about their tool. */
export interface BuiltinContext<Invocation> {
  readonly root: () => CommandNode<never>;
  readonly version: string;
  /** The heading under which the help text lists them. */
  readonly group?: string;
  readonly streams: (invocation: Invocation) => {
    out(text: string): void;
    err(text: string): void;
  };
}

/** The first line of a tool's version. Under etcd's name for the tool, it has etcd's version. */
export function versionLine(ownName: string, ownVersion: string): string {
  const name = programName(ownName);
  return `${name} version: ${name === ownName ? ownVersion : EMULATED_VERSION}`;
}

/** The commands `completion`, `help` and `version`. */
export function builtinCommands<I extends { readonly args: readonly string[] }>(
  context: BuiltinContext<I>,
): CommandNode<I>[] {
  const { root, version, group = "Commands", streams } = context;
  return [
    {
      name: "completion",
      args: `[${SHELLS.join("|")}]`,
      summary: "Writes a completion script for a shell",
      group,
      argCount: 1,
      run: async (invocation) => {
        streams(invocation).out(await completionScript(root(), invocation.args[0]!));
        return 0;
      },
    },
    {
      name: "help",
      args: "[command]",
      summary: "Shows the usage and flags of a command",
      group,
      run: async (invocation) => {
        const path = await pathOf(root(), invocation.args);
        // As in cobra, an unknown topic is not a failure.
        if (path === null) {
          const words = invocation.args.map((word) => `\`${word}\``).join(" ");
          streams(invocation).err(`Unknown help topic [${words}]\n${await usageText([root()])}`);
        } else streams(invocation).out(await helpText(path));
        return 0;
      },
    },
    {
      name: "version",
      summary: "Shows the version",
      group,
      run: (invocation) => {
        const text = `${versionLine(root().name, version)}\nAPI version: ${API_VERSION}\n`;
        streams(invocation).out(text);
        return Promise.resolve(0);
      },
    },
  ];
}

async function completionScript(root: CommandNode<never>, wanted: string): Promise<string> {
  const shell = SHELLS.find((name) => name === wanted);
  if (shell === undefined) {
    throw new UsageError(`invalid argument "${wanted}" for "${root.name} completion"`);
  }
  const scripts = await import("./completion-scripts.ts");
  return scripts[`${shell}Script`](root.name, completionsOf(await loadAll(root)));
}

/** The completions of a command and its subcommands. `shared` has the inherited flags. */
function completionsOf(
  command: CommandNode<never>,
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
