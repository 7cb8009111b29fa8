/** What the terminal tells a beginner, where skeinctl would guess or stay silent like etcdctl. */
import { ToolError } from "../../src/base/terminal/exit.ts";
import { lossyText, toByteString } from "../../src/base/text.ts";
import { FlagSet, HelpRequest, UsageError } from "../../src/cli/common/flags.ts";
import { splitWords } from "../../src/cli/ctl/command/txn-language.ts";
import type { Command } from "../../src/cli/ctl/io.ts";
import type { Hint, MemberView } from "../shared/view.ts";

const QUOTED_WORD = /(?<!\S)("([^"\\]|\\.)*"|'[^']*')(?!\S)/g;
/** The start of `color = blue`, `color=blue` or `color: blue`. */
export const ASSIGNMENT = /^(\S+?)\s*(?:[=＝]|[:：](?!\S))\s*/;
/** A put with a word such as `-5`: what precedes it, the rest of the arguments, and the flags. */
const NEGATIVE_PUT = /^(put\b.*?)(?<! --) (-\d.*?)( --\w.*)?$/;
/** A TTL with a unit, as in `lease grant 10s` or `--ttl=5m`. */
const TTL_WITH_UNIT = /(?<=^lease +grant +| --ttl[ =])(\d+) ?(s|m(?!s)|h)[a-z]*(?!\S)/;
const UNIT_SECONDS: Readonly<Record<string, number>> = { s: 1, m: 60, h: 3600 };

export function hint(text: Hint["text"], values: Hint["values"] = {}): Hint {
  return { text, values };
}

/** A line that `splitWords` splits into these words. */
export function joinWords(words: readonly string[]): string {
  return words.map((word) => (/^[^ "'\\]+$/.test(word) ? word : JSON.stringify(word))).join(" ");
}

export interface Request {
  /** The command's full name. It is empty if skeinctl will only print help or an error. */
  readonly name: string;
  readonly args: readonly string[];
  readonly flags: FlagSet;
}

/** Separates a line's arguments from its flags. */
export function requestOf(line: string, { children = [], sharedFlags = [] }: Command): Request {
  const commands = children.flatMap((child) => [child, ...(child.children ?? [])]);
  const flags = new FlagSet([...sharedFlags, ...commands.flatMap((each) => each.flags ?? [])]);
  try {
    const [word, ...args] = flags.parse(splitWords(toByteString(line))).map(lossyText);
    const [only, other] = children.filter(({ name }) => name.startsWith(word));
    return { name: only && !other ? only.name : "", args, flags };
  } catch (error) {
    if (![UsageError, HelpRequest, ToolError].some((type) => error instanceof type)) throw error;
    return { name: "", args: [], flags };
  }
}

/** True if the command runs until Ctrl-C, and reads no input. */
export function isEndless({ name, args: [first], flags }: Request): boolean {
  if (name === "lease") return first?.startsWith("k") && !flags.flag("once");
  return name === "lock" || (name === "watch" && !flags.flag("interactive"));
}

/** Why a line probably does not mean what skeinctl would do. Quotes make any word acceptable. */
export function mistakeIn(line: string, { name, args, flags }: Request): Hint | null {
  const bare = line.replace(QUOTED_WORD, "");
  if (/[^\S \t]/.test(bare)) {
    return hint("Use an ordinary space between words, not a full-width or no-break space.");
  }
  if (TTL_WITH_UNIT.test(bare)) {
    const example = line.replace(
      TTL_WITH_UNIT,
      (_, count, unit) => `${count * UNIT_SECONDS[unit]}`,
    );
    return hint("A TTL is a number of seconds: {example}", { example });
  }
  if (name === "" && NEGATIVE_PUT.test(line)) {
    const example = line.replace(NEGATIVE_PUT, "$1$3 -- $2").replace(/ = -- /, " -- ");
    return hint("Type -- before a value that begins with a minus: {example}", { example });
  }
  if (name === "" || args.length === 0) return null;
  const unquoted = bare.split(/\s+/);
  if (unquoted.some((word) => /[“”‘「」『』＂＇]|^’|’$/.test(word))) {
    return hint('Use straight quotes, as in: put color "dark blue"');
  }
  if (unquoted.some((word) => /^["']|'$/.test(word) || word.split('"').length % 2 === 0)) {
    return hint('A quote is not closed, or is inside a word. Example: put color "dark blue"');
  }
  if (name === "put" && !flags.flag("ignore-value")) {
    const text = args.join(" ");
    const match = ASSIGNMENT.exec(text);
    const signed = args.find((arg) => /[=＝:：]/.test(arg)) ?? "";
    const [start, key] = match && unquoted.includes(signed) ? match : [`${args[0]} `, args[0]];
    if (args.length === 2 && start === `${key} `) return null;
    const value = text.slice(start.length).replace(/^(["'])(.*)\1$/, "$2");
    const example = joinWords([
      name,
      key,
      ...(value.startsWith("-") ? ["--"] : []),
      value || "blue",
    ]);
    return hint("Nothing was written. put takes a key and one value: {example}", { example });
  }
  const example = joinWords([name, args.join(" ")]);
  if (name === "del" && args.length === 2 && !flags.flag("range")) {
    return hint("Nothing was deleted. Add --range for a range, or type: {example}", { example });
  }
  if (name === "watch" && args.length === 2 && args.every((arg) => unquoted.includes(arg))) {
    return hint("Quote each key to watch a range. For one name, type: {example}", { example });
  }
  if (!["get", "del", "watch", "lock"].includes(name) || args.length === 1) return null;
  // An end of "" or "\0" is special, and any other range is empty unless it ascends.
  const isRange = name !== "lock" && args.length === 2 && (args[0] < args[1] || args[1] <= "\0");
  return isRange ? null : hint("Too many words. Quote a name with spaces: {example}", { example });
}

/** What keeps a command that goes to `targets` from succeeding, if anything does. */
export function faultOf(targets: readonly string[], members: readonly MemberView[]): Hint | null {
  const [only, other] = members.filter(({ name }) => targets.includes(name));
  if (only && !other) {
    const { name, process, cutFrom, raft } = only;
    if (process === "frozen") return hint("{name} is frozen. Click it and choose Heal.", { name });
    if (process !== "running") return hint("{name} is down. Click it and choose Heal.", { name });
    if (cutFrom.length > 0 && !raft?.hasLeader) {
      return hint("{name} is cut off. Click it and choose Heal.", { name });
    }
  }
  const voters = members.filter(({ raft }) => raft?.role !== "learner");
  const working = voters.filter(
    ({ process, isDiskHung, raft }) => process === "running" && !isDiskHung && raft?.hasLeader,
  );
  if (working.length > voters.length / 2) return null;
  return hint("The cluster has no quorum. Wait for an election, or heal the broken members.");
}
