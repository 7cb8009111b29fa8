import { ACCEPTED_FLAGS, FLAGS } from "../flag-table/flag-table.ts";
import { OBSOLETE_FLAGS } from "../flag-table/other-flags.ts";
import type { Value } from "./values.ts";
import { afterEarlier, parseValue } from "./values.ts";
import { nearest } from "../../common/nearest.ts";

/**
 * The result of parsing a command line. `leftover`: the first word that is not a flag, and all
 * after it. `obsolete`: the names of the given flags that are in `OBSOLETE_FLAGS`.
 */
export type CommandLine =
  | {
      readonly kind: "flags";
      readonly values: Map<string, Value>;
      readonly obsolete: string[];
      readonly leftover: string[];
    }
  | { readonly kind: "help" }
  /** Go's error message; the program then shows the usage and exits with 2. */
  | { readonly kind: "error"; readonly message: string; readonly hint: string | null };

function error(message: string, hint: string | null = null): CommandLine {
  return { kind: "error", message, hint };
}

/**
 * Parses arguments as Go's flag package does. `-x` is `--x`; a value follows as `--x=v` or `--x v`,
 * for a bool only with `=`. The first word that is not a flag, or `--`, ends the flags. If a flag
 * is given more than once the last value counts, but see `afterEarlier`.
 */
export function parseCommandLine(argv: readonly string[]): CommandLine {
  const values = new Map<string, Value>();
  const obsolete: string[] = [];
  const texts = new Map<string, string>();
  for (let at = 0; at < argv.length; at += 1) {
    const word = argv[at]!;
    if (word.length < 2 || !word.startsWith("-")) {
      return { kind: "flags", values, obsolete, leftover: argv.slice(at) };
    }
    if (word === "--") return { kind: "flags", values, obsolete, leftover: argv.slice(at + 1) };
    const body = word.slice(word.startsWith("--") ? 2 : 1);
    if (/^[-=]/.test(body)) return error(`bad flag syntax: ${word}`);
    const equals = body.indexOf("=");
    const name = equals < 0 ? body : body.slice(0, equals);
    let text = equals < 0 ? undefined : body.slice(equals + 1);
    if (OBSOLETE_FLAGS.includes(name)) {
      obsolete.push(name);
      continue;
    }
    const flag = ACCEPTED_FLAGS.find((each) => each.name === name);
    if (flag === undefined) {
      return name === "h" || name === "help" ? { kind: "help" } : unknown(name);
    }
    if (flag.kind === "bool") text ??= "true";
    else if (text === undefined) {
      at += 1;
      text = argv[at];
      if (text === undefined) return error(`flag needs an argument: -${name}`);
    }
    const effective = afterEarlier(flag, texts.get(name), text);
    texts.set(name, effective);
    const parsed = parseValue(flag, effective);
    if ("error" in parsed) {
      const quoted = JSON.stringify(text);
      return flag.kind === "bool"
        ? error(`invalid boolean value ${quoted} for -${name}: ${parsed.error}`)
        : error(`invalid value ${quoted} for flag -${name}: ${parsed.error}`);
    }
    values.set(name, parsed.value);
  }
  return { kind: "flags", values, obsolete, leftover: [] };
}

/** Go's error for an unknown flag, with a hint which flag was probably meant. */
function unknown(name: string): CommandLine {
  const names = FLAGS.map((flag) => flag.name);
  const stable = name.replace(/^experimental-/, "");
  const meant = names.includes(stable) ? stable : nearest(name, names);
  const hint = meant === undefined ? null : `did you mean --${meant}?`;
  return error(`flag provided but not defined: -${name}`, hint);
}
