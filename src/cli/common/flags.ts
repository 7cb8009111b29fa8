import { goDuration, goQuote } from "../../base/go/go-text.ts";
import { loginProblem } from "../../base/secrets.ts";
import { parseBool, parseFlagDurationMs, parseInt64 } from "../../base/go/go-number.ts";
import type { Parsed } from "../../base/go/go-number.ts";
import { trimAscii } from "../../base/text.ts";
import { emptyAllowedIn, emptyText } from "./empty-arguments.ts";
import { withoutUnit } from "./size.ts";

/**
 * A command-line flag. Flags are parsed as by etcdctl: POSIX with long names as in GNU tools, flags
 * and arguments mixed, `--bool=false`, `-w=json`, with the same error texts. Other libraries for
 * options have another syntax and other texts, so this tool has its own parser.
 */
export interface FlagSpec {
  readonly name: string;
  readonly short?: string;
  readonly type: "string" | "bool" | "int64" | "int" | "duration" | "strings";
  /** The default, as a user would type it. */
  readonly fallback: string;
  readonly usage: string;
}

type FlagValue = string | boolean | bigint | number | readonly string[];

/** Thrown for a command line that cannot be parsed; the user sees the message. */
export class UsageError extends Error {
  override readonly name = "UsageError";
}

/** Thrown when the user asks for help. */
export class HelpRequest extends Error {
  override readonly name = "HelpRequest";
}

/** The flags that name servers to connect to. Programs print their values in errors and logs. */
const ENDPOINT_FLAG = /^(?:(?:dest-)?endpoints?|peers|node|metrics-urls)$/;

function parseValue(spec: FlagSpec, text: string): Parsed<FlagValue> {
  const quoted = goQuote(text);
  switch (spec.type) {
    case "string":
      return { value: text };
    case "strings":
      return { value: text === "" ? [] : text.split(",") };
    case "bool":
      return parseBool(text, quoted);
    case "duration":
      return parseFlagDurationMs(text, quoted);
    case "int":
    case "int64":
      return parseInt64(withoutUnit(spec.name, text), 0, quoted);
  }
}

/** The flags of one command line: which ones exist, and their values. */
export class FlagSet {
  readonly specs: readonly FlagSpec[];
  #values = new Map<string, FlagValue>();
  #changed = new Set<string>();
  #argsBeforeDash: number | null = null;
  readonly #argsAfterSwitch = new Set<number>();
  readonly #mayBeEmpty: (name: string) => boolean;

  constructor(specs: readonly FlagSpec[], mayBeEmpty = emptyAllowedIn("")) {
    this.specs = specs;
    this.#mayBeEmpty = mayBeEmpty;
    for (const spec of specs) {
      const parsed = parseValue(spec, spec.fallback);
      if ("value" in parsed) this.#values.set(spec.name, parsed.value);
    }
  }

  /** Sets a flag from text. @returns the reason if the text is not valid, else null. */
  set(name: string, text: string): string | null {
    const spec = this.specs.find((candidate) => candidate.name === name);
    if (spec === undefined) return `no such flag -${name}`;
    const login = ENDPOINT_FLAG.test(name) ? loginProblem(`--${name}`, text) : null;
    if (login !== null) return `${login}; see --help for the flags of a login`;
    const parsed = parseValue(spec, text);
    if ("error" in parsed) {
      const shown = spec.short === undefined ? `--${name}` : `-${spec.short}, --${name}`;
      return `invalid argument ${goQuote(text)} for "${shown}" flag: ${parsed.error}`;
    }
    if (text === "" && !this.#mayBeEmpty(name)) return emptyText(`--${name}`);
    if (Array.isArray(parsed.value) && parsed.value.some((each: string) => trimAscii(each) === ""))
      return emptyText(`an element of --${name}`);
    // As in pflag, a list flag may be repeated.
    const isAdded = spec.type === "strings" && this.changed(name);
    this.#values.set(
      name,
      isAdded ? this.list(name).concat(parsed.value as string[]) : parsed.value,
    );
    this.#changed.add(name);
    return null;
  }

  /** Replaces the default of a string or list flag, if the command has that flag. */
  setDefault(name: string, text: string): void {
    if (!this.#values.has(name) || this.changed(name)) return;
    this.#values.set(name, Array.isArray(this.#values.get(name)) ? text.split(",") : text);
  }

  /** True when the flag was on the command line. */
  changed(name: string): boolean {
    return this.#changed.has(name);
  }

  /** How many arguments were before `--`; null when there was no `--`. */
  get argsBeforeDash(): number | null {
    return this.#argsBeforeDash;
  }

  text(name: string): string {
    return this.#values.get(name) as string;
  }

  flag(name: string): boolean {
    return this.#values.get(name) as boolean;
  }

  /** A 64-bit number, exactly. */
  number(name: string): bigint {
    return this.#values.get(name) as bigint;
  }

  /** The value of a duration flag, ms. */
  durationMs(name: string): number {
    return this.#values.get(name) as number;
  }

  list(name: string): readonly string[] {
    return this.#values.get(name) as readonly string[];
  }

  /** The value as Go prints it. */
  shown(name: string): string {
    const value = this.#values.get(name);
    const type = this.specs.find((candidate) => candidate.name === name)?.type;
    if (type === "duration") return goDuration(value as number);
    return Array.isArray(value) ? `[${value.join(",")}]` : String(value);
  }

  /**
   * Parses the flags in `args`, and returns the arguments that are left; everything after `--` is
   * one.
   * @throws UsageError for unknown flags and wrong values; HelpRequest for `-h` and `--help`.
   */
  parse(args: readonly string[]): string[] {
    const rest: string[] = [];
    const queue = [...args];
    let isAfterSwitch = false;
    while (queue.length > 0) {
      const arg = queue.shift() as string;
      if (arg === "--") {
        this.#argsBeforeDash = rest.length;
        return [...rest, ...queue];
      }
      const left = queue.length;
      const isFlag = arg.length >= 2 && arg[0] === "-";
      if (!isFlag && isAfterSwitch) this.#argsAfterSwitch.add(rest.length);
      if (!isFlag) rest.push(arg);
      else if (arg[1] === "-") this.#long(arg, queue);
      else this.#short(arg, queue);
      isAfterSwitch = isFlag && queue.length === left && !arg.includes("=");
    }
    return rest;
  }

  /** True if argument number `index` may have been meant as a flag's value, as in `--yes true`. */
  followsSwitch(index: number): boolean {
    return this.#argsAfterSwitch.has(index);
  }

  #long(arg: string, queue: string[]): void {
    const equals = arg.indexOf("=");
    const name = equals < 0 ? arg.slice(2) : arg.slice(2, equals);
    if (name === "" || name[0] === "-") throw new UsageError(`bad flag syntax: ${arg}`);
    const spec = this.specs.find((candidate) => candidate.name === name);
    if (spec === undefined) {
      if (name === "help") throw new HelpRequest();
      throw new UsageError(`unknown flag: --${name}`);
    }
    if (equals >= 0) this.#assign(spec, arg.slice(equals + 1));
    else if (spec.type === "bool") this.#assign(spec, "true");
    else if (queue.length > 0) this.#assign(spec, queue.shift() as string);
    else throw new UsageError(`flag needs an argument: ${arg}`);
  }

  #short(arg: string, queue: string[]): void {
    let letters = arg.slice(1);
    while (letters !== "") {
      const letter = letters[0] as string;
      const spec = this.specs.find((candidate) => candidate.short === letter);
      if (spec === undefined) {
        if (letter === "h") throw new HelpRequest();
        throw new UsageError(`unknown shorthand flag: '${letter}' in -${letters}`);
      }
      if (letters[1] === "=" && letters.length > 2) return this.#assign(spec, letters.slice(2));
      if (spec.type === "bool") {
        this.#assign(spec, "true");
        letters = letters.slice(1);
        continue;
      }
      if (letters.length > 1) return this.#assign(spec, letters.slice(1));
      const value = queue.shift();
      if (value === undefined) {
        throw new UsageError(`flag needs an argument: '${letter}' in -${letters}`);
      }
      return this.#assign(spec, value);
    }
  }

  #assign(spec: FlagSpec, text: string): void {
    const error = this.set(spec.name, text);
    if (error !== null) throw new UsageError(error);
  }
}
