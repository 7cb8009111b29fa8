// Reads the commands and flags of etcdctl or etcdutl from the help texts of the real program.
import { execFileSync } from "node:child_process";

/** A flag as a help text lists it. */
export interface HelpFlag {
  readonly name: string;
  readonly short: string | undefined;
  readonly takesValue: boolean;
}

/** A command with the flags that it declares itself. */
export interface HelpNode {
  readonly name: string;
  readonly flags: readonly HelpFlag[];
  readonly children: readonly HelpNode[];
}

function flagsIn(text: string): HelpFlag[] {
  return [...text.matchAll(/^ {2}(?:-(\w), | {4})--([\w-]+)( \w+)?/gm)]
    .map(([, short, name, type]) => ({ name: name!, short, takesValue: type !== undefined }))
    .filter(({ name }) => name !== "help");
}

/** The tree below the command `words`. */
export function readHelpTree(program: string, words: readonly string[] = []): HelpNode {
  const run = (...args: string[]): string =>
    execFileSync(program, args, { encoding: "utf8", env: {} });
  const help = run(...words, "--help");
  const [own = ""] = help.slice(help.indexOf("Usage:")).split("Global Flags:");
  const lists = own.matchAll(/^[\w -]+ [cC]ommands:?\n((?: {2}.*\n)+)/gm);
  const names = [...lists].flatMap(([, list]) => list!.match(/(?<=^ {2})[\w-]+/gm) ?? []);
  // etcdctl hides its global flags behind a command.
  const hidden = names.includes("options") ? flagsIn(run("options")) : [];
  return {
    name: words.at(-1) ?? "",
    flags: [...flagsIn(own), ...hidden],
    children: names.map((name) => readHelpTree(program, [...words, name])),
  };
}

/** All commands and flags of a tree, such as `lease grant` and `lease timetolive --keys`. */
export function itemsOf(node: HelpNode, above = ""): string[] {
  const path = `${above} ${node.name}`.trim();
  const flags = node.flags.map(({ name }) => `${path} --${name}`.trim());
  return [path, ...flags, ...node.children.flatMap((child) => itemsOf(child, path))];
}

/** The items (see `itemsOf`) that a command line uses. Asking for help does not use a command. */
export function itemsUsedBy(root: HelpNode, args: readonly string[]): string[] {
  if (args.includes("--help")) return [];
  const path = [root];
  const nameAt = (depth: number): string =>
    path
      .slice(1, depth + 1)
      .map(({ name }) => name)
      .join(" ");
  const given: string[] = [];
  for (const arg of args) {
    if (arg === "--") break;
    const child = path.at(-1)!.children.find(({ name }) => name === arg);
    if (child !== undefined) path.push(child);
    else given.push(arg.split("=")[0]!);
  }
  return path.flatMap(({ flags }, depth) => [
    nameAt(depth),
    ...flags
      .filter(({ name, short }) => given.includes(`--${name}`) || given.includes(`-${short}`))
      .map(({ name }) => `${nameAt(depth)} --${name}`.trim()),
  ]);
}
