// The command tree of skeinctl and skeinutl: command lookup, argument checks and help texts.
// It follows cobra, the library behind etcdctl and etcdutl.
import { Exit, ToolError } from "./exit.ts";
import { flagTable } from "./flag-help.ts";
import { FlagSet, HelpRequest, UsageError } from "./flags.ts";
import type { FlagSpec } from "./flags.ts";

/** Connects `execute` to one tool. All texts are byte strings (see go-text.ts). */
export interface Tool<Invocation> {
  out(text: string): void;
  /** Prints an error line and the help that follows it. */
  usageError(line: string, help: string): void;
  /** Builds the argument of `CommandNode.run`. */
  invocation(args: readonly string[], flags: FlagSet): Invocation;
}

/** A command of any tool, for code that does not run it. */
type Command = CommandNode<never>;

/** A command or a group of commands. Commands of the same group have different names. */
export interface CommandNode<Invocation> {
  readonly name: string;
  /** The arguments in the usage line, for example `<key> [range_end]`. */
  readonly args?: string;
  readonly summary: string;
  /** The heading under which the help text of the tool lists it. */
  readonly group?: string;
  readonly flags?: readonly FlagSpec[];
  /** Flags that its subcommands accept, too. */
  readonly sharedFlags?: readonly FlagSpec[];
  /** True if help texts refer to the `options` command instead of listing `sharedFlags`. */
  readonly hideSharedFlags?: boolean;
  readonly children?: readonly CommandNode<Invocation>[];
  /** Names of flags that must be given. */
  readonly required?: readonly string[];
  /** The exact number of arguments; any number when absent. */
  readonly argCount?: number;
  /** Checks values for which FlagSet has no type. @throws UsageError. */
  checkFlags?(flags: FlagSet): void;
  /** True to accept any flags without reading them, for commands that only fail. */
  readonly anyFlags?: boolean;
  /** Runs the command; resolves with the exit code. @throws UsageError, ToolError. */
  run?(invocation: Invocation): Promise<number>;
}

/** Names are suggested if they are at most this many changes away from what was typed. */
const SUGGEST_EDITS_MAX = 2;

/** How many insertions, deletions and replacements change one word into the other. */
function editDistance(a: string, b: string): number {
  let row = Array.from({ length: b.length + 1 }, (_, i) => i);
  for (let i = 1; i <= a.length; i++) {
    const next = [i];
    for (let j = 1; j <= b.length; j++) {
      const replace = (row[j - 1] as number) + (a[i - 1] === b[j - 1] ? 0 : 1);
      next.push(Math.min(replace, (row[j] as number) + 1, (next[j - 1] as number) + 1));
    }
    row = next;
  }
  return row[b.length] as number;
}

function suggestions(command: Command, typed: string): string[] {
  const wanted = typed.toLowerCase();
  return (command.children ?? [])
    .map((child) => child.name)
    .filter((name) => editDistance(wanted, name) <= SUGGEST_EDITS_MAX || name.startsWith(wanted));
}

/**
 * Position of the first argument that is neither a flag nor a flag's value; -1 when there is none.
 */
function firstWord(args: readonly string[], specs: readonly FlagSpec[]): number {
  for (let at = 0; at < args.length; at++) {
    const arg = args[at] as string;
    if (arg === "--") return -1;
    if (arg.length < 2 || arg[0] !== "-") return at;
    if (arg.includes("=")) continue;
    const spec = arg.startsWith("--")
      ? specs.find((candidate) => `--${candidate.name}` === arg)
      : specs.find((candidate) => arg.length === 2 && candidate.short === arg[1]);
    if (spec !== undefined && spec.type !== "bool") at++;
  }
  return -1;
}

function childNamed<I>(command: CommandNode<I>, word: string): CommandNode<I> | undefined {
  const children = command.children ?? [];
  const exact = children.find((child) => child.name === word);
  if (exact !== undefined) return exact;
  const prefixed = children.filter((child) => child.name.startsWith(word));
  return prefixed.length === 1 ? prefixed[0] : undefined;
}

/** A command with the groups above it, and the rest of the command line. */
interface Found<I> {
  readonly path: readonly CommandNode<I>[];
  readonly args: readonly string[];
}

function find<I>(root: CommandNode<I>, argv: readonly string[]): Found<I> {
  const path = [root];
  let args = argv;
  for (;;) {
    const current = path.at(-1)!;
    const at = firstWord(args, specsOf(path));
    if (at < 0 || current.children === undefined) return { path, args };
    const child = childNamed(current, args[at] as string);
    if (child === undefined) return { path, args };
    path.push(child);
    args = [...args.slice(0, at), ...args.slice(at + 1)];
  }
}

/** The groups and the command that `words` name; null when there is no such command. */
export function pathOf(root: Command, words: readonly string[]): readonly Command[] | null {
  const { path, args } = find(root, words);
  return args.length === 0 ? path : null;
}

/** The flags that the last command of `path` accepts. */
function specsOf(path: readonly Command[]): FlagSpec[] {
  const last = path.at(-1)!;
  return [...(last.flags ?? []), ...path.flatMap((command) => command.sharedFlags ?? [])];
}

/**
 * Runs the command in `argv`, which does not contain the name of the program. Names of commands may
 * be shortened if they stay unique. @returns the exit code; usage errors are printed and give 1.
 */
export async function execute<I>(
  root: CommandNode<I>,
  argv: readonly string[],
  tool: Tool<I>,
): Promise<number> {
  const found = find(root, argv);
  const flags = new FlagSet(specsOf(found.path));
  const command = found.path.at(-1)!;
  let args: readonly string[];
  try {
    args = command.anyFlags === true ? found.args : flags.parse(found.args);
    checkUsage(command, args, flags);
    if (command.run !== undefined) return await command.run(tool.invocation(args, flags));
  } catch (error) {
    if (error instanceof HelpRequest) {
      tool.out(helpText(found.path));
      return 0;
    }
    if (!(error instanceof UsageError)) throw error;
    tool.usageError(`Error: ${error.message}\n`, `${usageText(found.path)}\n`);
    return 1;
  }
  if (command === root && args.length > 0) {
    const near = suggestions(root, args[0] as string);
    const hint = near.length === 0 ? "" : `\n\nDid you mean this?\n\t${near.join("\n\t")}\n`;
    tool.usageError(
      `Error: unknown command "${args[0]}" for "${root.name}"${hint}\n`,
      `Run '${root.name} --help' for usage.\n`,
    );
    return 1;
  }
  tool.out(helpText(found.path));
  return 0;
}

function checkUsage(command: Command, args: readonly string[], flags: FlagSet): void {
  command.checkFlags?.(flags);
  const { argCount, required = [] } = command;
  if (argCount !== undefined && args.length !== argCount) {
    throw new UsageError(`accepts ${argCount} arg(s), received ${args.length}`);
  }
  const missing = required.filter((name) => !flags.changed(name)).map((name) => `"${name}"`);
  if (missing.length > 0) throw new UsageError(`required flag(s) ${missing.join(", ")} not set`);
}

/** A command of etcd's tools that `tool` does not have. Running it fails with exit code 1. */
export function unsupported(tool: string, name: string, summary: string): CommandNode<unknown> {
  return {
    name,
    summary: `${summary} (not supported)`,
    anyFlags: true,
    run: () => Promise.reject(new ToolError(Exit.error, `${name}: not supported by ${tool}`)),
  };
}

function commandTable(commands: readonly Command[]): string {
  const width = Math.max(0, ...commands.map((command) => command.name.length));
  return commands.map((command) => `  ${command.name.padEnd(width)} ${command.summary}\n`).join("");
}

/** The commands under their headings, in the order in which the headings first appear. */
function grouped(commands: readonly Command[]): string {
  const headings = [...new Set(commands.map((command) => command.group ?? "Commands"))];
  return headings
    .map((heading) => {
      const members = commands.filter((command) => (command.group ?? "Commands") === heading);
      return `\n${heading}:\n${commandTable(members)}`;
    })
    .join("");
}

/** The usage part of a help text, which is also shown after a wrong command line. */
export function usageText(path: readonly Command[]): string {
  const command = path.at(-1)!;
  const words = path.map((step) => step.name).join(" ");
  const own = command.flags ?? [];
  const shared = path.filter((step) => step.hideSharedFlags !== true);
  const specs = [...own, ...shared.flatMap((step) => step.sharedFlags ?? [])];
  let text = "Usage:\n";
  if (command.children !== undefined) {
    text += `  ${words} [command]\n${grouped(command.children)}`;
  } else {
    const args = command.args === undefined ? "" : ` ${command.args}`;
    text += `  ${words}${args}${specs.length > 0 ? " [flags]" : ""}\n`;
  }
  if (specs.length > 0) text += `\nFlags:\n${flagTable(specs)}`;
  if (command.children !== undefined) {
    text += `\nUse "${words} [command] --help" for more about a command.\n`;
  }
  return text;
}

/** The text of `--help`. */
export function helpText(path: readonly Command[]): string {
  const command = path.at(-1)!;
  const root = path[0]!;
  const text = `${command.summary}\n\n${usageText(path)}`;
  if (root.hideSharedFlags !== true) return text;
  return `${text}\nUse "${root.name} options" for the options that every command takes.\n`;
}
