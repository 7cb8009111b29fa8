// The command tree of skeinctl and skeinutl: command lookup, argument checks and help texts.
// It follows cobra, the library behind etcdctl and etcdutl.
import { Exit, ToolError } from "../../base/terminal/exit.ts";
import { emptyAllowedIn, emptyText, POSITIONALS } from "./empty-arguments.ts";
import { flagTable } from "./flag-help.ts";
import { FlagSet, HelpRequest, UsageError } from "./flags.ts";
import type { FlagSpec } from "./flags.ts";
import { helpLine } from "./terminal-errors.ts";
import { nearest } from "./nearest.ts";

/** Connects `execute` to one tool. All texts are byte strings (see base/text.ts). */
export interface Tool<Invocation> {
  out(text: string): void;
  /** True if a person reads the errors. The help after an error then has only a few lines. */
  readonly isReadByPerson?: boolean | undefined;
  /** Replaces the rule of `emptyAllowedIn`. */
  readonly mayBeEmpty?: (name: string) => boolean;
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
  /** The lines under "Examples" in the help text. A comment has its own line, and begins with #. */
  readonly examples?: readonly string[];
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
  /** More arguments than this are refused, for a command that would otherwise drop them. */
  readonly argsMax?: number;
  /** Checks values for which FlagSet has no type. @throws UsageError. */
  checkFlags?(flags: FlagSet): void;
  /** True if etcd's tool lacks the command. It then never takes an abbreviation from one it has. */
  readonly isExtension?: boolean;
  /** Present in a placeholder (see `lazy`): returns the real command. */
  load?(): Promise<CommandNode<Invocation>>;
  /** Runs the command; resolves with the exit code. @throws UsageError, ToolError. */
  run?(invocation: Invocation): Promise<number>;
}

/** A placeholder for a command whose module is loaded only when it runs or help lists it. */
export function lazy<I>(name: string, load: () => Promise<CommandNode<I>>): CommandNode<I> {
  return { name, summary: "", load };
}

/** As `lazy`, for a command that etcd's tool lacks. */
export function extension<I>(name: string, load: () => Promise<CommandNode<I>>): CommandNode<I> {
  return {
    ...lazy(name, async () => ({ ...(await load()), isExtension: true })),
    isExtension: true,
  };
}

async function loaded<I>(command: CommandNode<I>): Promise<CommandNode<I>> {
  return (await command.load?.()) ?? command;
}

/** The tree below `command`, without placeholders. */
export async function loadAll<I>(command: CommandNode<I>): Promise<CommandNode<I>> {
  const real = await loaded(command);
  if (real.children === undefined) return real;
  return { ...real, children: await Promise.all(real.children.map((child) => loadAll(child))) };
}

/** The subcommands whose names pass `isMatch`. Extensions count only if no other command does. */
function matching<I>(
  command: CommandNode<I>,
  isMatch: (name: string) => boolean,
): CommandNode<I>[] {
  const all = (command.children ?? []).filter((child) => isMatch(child.name));
  const standard = all.filter((child) => child.isExtension !== true);
  return standard.length > 0 ? standard : all;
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
  const isNear = (name: string): boolean =>
    editDistance(wanted, name) <= SUGGEST_EDITS_MAX || name.startsWith(wanted);
  return matching(command, isNear)
    .map((child) => child.name)
    .sort();
}

/**
 * Position of the first argument that is neither a flag nor a flag's value; -1 when there is none.
 * As in cobra, an unknown flag may belong to a subcommand, and takes the next word as its value,
 * unless that word is a flag or the full name of a subcommand.
 */
function firstWord(args: readonly string[], path: readonly Command[]): number {
  const specs = specsOf(path);
  const isValue = (word = ""): boolean =>
    !word.startsWith("-") && !path.at(-1)!.children?.some(({ name }) => name === word);
  for (let at = 0; at < args.length; at++) {
    const arg = args[at] as string;
    if (arg === "--") return -1;
    if (arg.length < 2 || arg[0] !== "-") return at;
    if (arg.includes("=")) continue;
    const spec = arg.startsWith("--")
      ? specs.find((candidate) => `--${candidate.name}` === arg)
      : specs.find((candidate) => arg.length === 2 && candidate.short === arg[1]);
    const isOneFlag = (arg.startsWith("--") || arg.length === 2) && !["--help", "-h"].includes(arg);
    if (spec === undefined ? isOneFlag && isValue(args[at + 1]) : spec.type !== "bool") at++;
  }
  return -1;
}

function childNamed<I>(command: CommandNode<I>, word: string): CommandNode<I> | undefined {
  const children = command.children ?? [];
  const exact = children.find((child) => child.name === word);
  if (exact !== undefined || word === "") return exact;
  const prefixed = matching(command, (name) => name.startsWith(word));
  return prefixed.length === 1 ? prefixed[0] : undefined;
}

/** A command with the groups above it, and the rest of the command line. */
interface Found<I> {
  readonly path: readonly CommandNode<I>[];
  readonly args: readonly string[];
}

async function find<I>(root: CommandNode<I>, argv: readonly string[]): Promise<Found<I>> {
  const path = [root];
  let args = argv;
  for (;;) {
    const current = path.at(-1)!;
    const at = firstWord(args, path);
    if (at < 0 || current.children === undefined) return { path, args };
    const child = childNamed(current, args[at] as string);
    if (child === undefined) return { path, args };
    path.push(await loaded(child));
    args = [...args.slice(0, at), ...args.slice(at + 1)];
  }
}

/** The groups and the command that `words` name; null when there is no such command. */
export async function pathOf(
  root: Command,
  words: readonly string[],
): Promise<readonly Command[] | null> {
  const { path, args } = await find(root, words);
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
  const found = await find(root, argv);
  const mayBeEmpty = tool.mayBeEmpty ?? emptyAllowedIn(wordsOf(found.path));
  const flags = new FlagSet(specsOf(found.path), mayBeEmpty);
  const command = found.path.at(-1)!;
  let args: readonly string[];
  try {
    args = flags.parse(found.args);
    // The tool checks first, because a flag that npm has taken also causes wrong arguments.
    const invocation = tool.invocation(args, flags);
    checkUsage(command, args, flags);
    const empty = command.run !== undefined && mayBeEmpty(POSITIONALS) ? -1 : args.indexOf("");
    if (empty >= 0) throw new UsageError(emptyText(`argument ${empty + 1}`));
    if (command.run !== undefined) return await command.run(invocation);
  } catch (error) {
    if (error instanceof HelpRequest) {
      tool.out(await helpText(found.path));
      return 0;
    }
    if (!(error instanceof UsageError)) throw error;
    const help =
      tool.isReadByPerson === true
        ? shortHelp(found.path, error)
        : `${await usageText(found.path)}\n`;
    tool.usageError(`Error: ${error.message}\n`, help);
    return 1;
  }
  const [word] = args;
  // As in cobra, an unknown word after one of etcd's groups shows its help, and is no failure.
  const isStrict = command === root || found.path.some((step) => step.isExtension === true);
  const isFailure = isStrict && word !== undefined;
  if (!isFailure) tool.out(await helpText(found.path));
  if (word !== undefined && (isFailure || tool.isReadByPerson === true)) {
    const words = wordsOf(found.path);
    const near = suggestions(command, word);
    const hint = near.length === 0 ? "" : `\n\nDid you mean this?\n\t${near.join("\n\t")}\n`;
    tool.usageError(
      `Error: unknown command "${word}" for "${words}"${hint}\n`,
      tool.isReadByPerson === true ? helpLine(words) : `Run '${words} --help' for usage.\n`,
    );
  }
  return isFailure ? 1 : 0;
}

function wordsOf(path: readonly Command[]): string {
  return path.map((step) => step.name).join(" ");
}

/** The full name of the command in `argv`, such as `skeinctl member add`. */
export async function commandNameOf(root: Command, argv: readonly string[]): Promise<string> {
  return wordsOf((await find(root, argv)).path);
}

/** The flag that was probably meant or the form of the command, and how to get the full help. */
function shortHelp(path: readonly Command[], error: UsageError): string {
  const words = wordsOf(path);
  const unknown = /^unknown flag: --(.+)/.exec(error.message)?.[1];
  const meant =
    unknown &&
    nearest(
      unknown,
      specsOf(path).map(({ name }) => name),
    );
  if (meant) return `Did you mean --${meant}?\n${helpLine(words)}`;
  const { args } = path.at(-1)!;
  return (args === undefined ? "" : `Usage: ${words} ${args}\n`) + helpLine(words);
}

/**
 * etcd's tools drop extra arguments, and so store a part of a value or act on another target.
 * @throws ToolError if there are more than `max`. It quotes none, since a value may be a secret.
 */
export function refuseExtraArguments(args: readonly string[], max: number): void {
  if (args.length <= max) return;
  const text =
    max === 0
      ? "this command takes no arguments. Name its target with a flag; see --help"
      : `too many arguments: got ${args.length}, but at most ${max} can be used. ` +
        "Put quotes around a key or value that contains spaces";
  throw new ToolError(Exit.badArgs, text);
}

function checkUsage(command: Command, args: readonly string[], flags: FlagSet): void {
  command.checkFlags?.(flags);
  const { argCount, argsMax = Infinity, required = [] } = command;
  refuseExtraArguments(args, argsMax);
  if (argCount !== undefined && args.length !== argCount) {
    throw new UsageError(`accepts ${argCount} arg(s), received ${args.length}`);
  }
  const missing = required.filter((name) => !flags.changed(name)).map((name) => `"${name}"`);
  if (missing.length > 0) throw new UsageError(`required flag(s) ${missing.join(", ")} not set`);
}

function commandTable(commands: readonly Command[]): string {
  const width = Math.max(0, ...commands.map((command) => command.name.length));
  return commands
    .toSorted((a, b) => (a.name < b.name ? -1 : 1))
    .map((command) => `  ${command.name.padEnd(width)}  ${command.summary}\n`)
    .join("");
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
export async function usageText(path: readonly Command[]): Promise<string> {
  const command = path.at(-1)!;
  const words = wordsOf(path);
  const own = command.flags ?? [];
  const shared = path.filter((step) => step.hideSharedFlags !== true);
  const specs = [...own, ...shared.flatMap((step) => step.sharedFlags ?? [])];
  let text = "Usage:\n";
  if (command.children !== undefined) {
    const children = await Promise.all(command.children.map((child) => loaded(child)));
    text += `  ${words} [command]\n${grouped(children)}`;
  } else {
    const args = command.args === undefined ? "" : ` ${command.args}`;
    text += `  ${words}${args}${specs.length > 0 ? " [flags]" : ""}\n`;
  }
  const examples = command.examples?.map((line) => (line === "" ? "\n" : `  ${line}\n`));
  if (examples !== undefined) text += `\nExamples:\n${examples.join("")}`;
  if (specs.length > 0) text += `\nFlags:\n${flagTable(specs)}`;
  if (command.children !== undefined) {
    text += `\nUse "${words} [command] --help" for more about a command.\n`;
  }
  return text;
}

/** The text of `--help`. */
export async function helpText(path: readonly Command[]): Promise<string> {
  const command = path.at(-1)!;
  const root = path[0]!;
  const text = `${command.summary}\n\n${await usageText(path)}`;
  if (root.hideSharedFlags !== true) return text;
  return `${text}\nUse "${root.name} options" for the options that every command takes.\n`;
}
