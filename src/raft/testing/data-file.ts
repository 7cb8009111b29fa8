/**
 * Reads data-driven test files in the format of etcd's raft library: commands, each with the output
 * that it must print.
 *
 *     # comment
 *     command word key=value key=(one,two)
 *     input
 *     ----
 *     expected output, up to a blank line
 *
 * To add a scenario to `test/raft/scenarios`, write its commands, each followed by `----`. Record
 * the library's output with `npm run long -- raft --record`, review it, and run
 * `npm test -- golden`. The commands are in `interaction/commands.ts`, `quorum-commands.ts` and
 * `confchange-commands.ts`. A scenario that depends on an election timeout must set it, because the
 * library randomizes it. Where the library panics, our core must throw.
 *
 * The harness sets `hastySingleVoter` and `refusalRestartsTimer` to match the library. The other
 * known differences are:
 * - There is no equivalent of `TraceLogger`, which feeds a TLA+ model.
 * - If `MaxSizePerMsg` and `MaxCommittedSizePerReady` are both 0, the library panics on the first
 *   apply. We apply one entry at a time.
 * - If a forged transfer request is forwarded twice, the library panics. We forward it.
 * - When it logs a snapshot that omits its receiver, Go separates the fields by one or two spaces,
 *   depending on the build. We use one.
 */

/** One argument of a command: `key`, `key=value` or `key=(value,value)`. */
export interface DirectiveArg {
  readonly key: string;
  /** Empty for a bare word; one empty text for `key=`. */
  readonly values: readonly string[];
}

/** One command of a file. */
export interface Directive {
  /** Line of the command, from 1 on. */
  readonly line: number;
  readonly command: string;
  readonly args: readonly DirectiveArg[];
  /** The lines between the command and `----`, trimmed. */
  readonly input: string;
  /** The expected output: ends with an end of line, or is empty. */
  readonly expected: string;
}

/** Thrown for a malformed file, and for a command that makes no sense. */
export class DataFileError extends Error {
  override readonly name = "DataFileError";
}

const SEPARATOR = "----";

/** All commands of a file, in order. @throws DataFileError for a malformed line. */
export function readDirectives(text: string): readonly Directive[] {
  const lines = text.split("\n").map((line) => (line.endsWith("\r") ? line.slice(0, -1) : line));
  if (lines.at(-1) === "") lines.pop();
  const reader = new DirectiveReader(lines);
  const directives: Directive[] = [];
  for (let next = reader.next(); next !== null; next = reader.next()) directives.push(next);
  return directives;
}

class DirectiveReader {
  readonly #lines: readonly string[];
  #at = 0;

  constructor(lines: readonly string[]) {
    this.#lines = lines;
  }

  next(): Directive | null {
    while (this.#at < this.#lines.length) {
      const line = this.#at + 1;
      const text = this.#commandLine();
      if (text === "" || text.startsWith("#")) continue;
      const { command, args } = parseCommand(text, line);
      // `subtest` marks the begin and end of a group, and has neither input nor output.
      if (command === "subtest") return { line, command, args, input: "", expected: "" };
      const { lines: input, found } = this.#until((each) => each === SEPARATOR);
      const expected = found ? this.#expected() : "";
      return { line, command, args, input: input.join("\n").trim(), expected };
    }
    return null;
  }

  /** Reads a command line; a backslash at the end joins the next line. */
  #commandLine(): string {
    let text = this.#lines[this.#at++]!.trim();
    if (text.startsWith("#")) return text;
    while (text.endsWith("\\") && this.#at < this.#lines.length) {
      text = `${text.slice(0, -1)} ${this.#lines[this.#at++]!.trim()}`;
    }
    return text;
  }

  /** Reads lines up to the first one for which `isEnd` holds, and skips that one. */
  #until(isEnd: (line: string) => boolean): { lines: string[]; found: boolean } {
    const lines: string[] = [];
    while (this.#at < this.#lines.length) {
      const line = this.#lines[this.#at++]!;
      if (isEnd(line)) return { lines, found: true };
      lines.push(line);
    }
    return { lines, found: false };
  }

  /**
   * Reads the expected output: up to a blank line or, after a doubled `----`, up to the next
   * doubled one.
   */
  #expected(): string {
    if (this.#lines[this.#at] !== SEPARATOR) return joined(this.#until(isBlank).lines);
    this.#at += 1;
    const { lines } = this.#until(
      (line) => line === SEPARATOR && this.#lines[this.#at] === SEPARATOR,
    );
    this.#at += 1;
    if (this.#lines[this.#at] === "") this.#at += 1;
    return joined(lines);
  }
}

function isBlank(line: string): boolean {
  return line.trim() === "";
}

function joined(lines: readonly string[]): string {
  return lines.map((line) => `${line}\n`).join("");
}

/**
 * Parses a command line. @throws DataFileError for unbalanced parentheses or an `=` without a key.
 */
export function parseCommand(
  text: string,
  line: number,
): { readonly command: string; readonly args: readonly DirectiveArg[] } {
  const command = /^\S+/.exec(text)![0];
  const args: DirectiveArg[] = [];
  let rest = text.slice(command.length).trim();
  while (rest !== "") {
    const key = /^[^ =]*/.exec(rest)![0];
    rest = rest.slice(key.length);
    if (key === "") throw new DataFileError(`line ${line}: cannot parse ${text}`);
    let values: readonly string[] = [];
    if (rest.startsWith("=")) {
      const taken = takeValues(rest.slice(1));
      if (taken === null) throw new DataFileError(`line ${line}: cannot parse ${text}`);
      ({ values, rest } = taken);
    }
    args.push({ key, values });
    rest = rest.trim();
  }
  return { command, args };
}

/** Parses what follows an `=`; null when the closing parenthesis is missing. */
function takeValues(text: string): { values: readonly string[]; rest: string } | null {
  if (!text.startsWith("(")) {
    const value = /^[^ ]*/.exec(text)![0];
    return { values: [value], rest: text.slice(value.length) };
  }
  const values: string[] = [];
  let depth = 1;
  let start = 1;
  for (let at = 1; at < text.length; at += 1) {
    const each = text[at];
    if (each === "(") depth += 1;
    else if (each === ")") depth -= 1;
    if (depth === 0)
      return { values: [...values, text.slice(start, at)], rest: text.slice(at + 1) };
    if (each !== "," || depth > 1) continue;
    values.push(text.slice(start, at));
    while (text[at + 1] === " ") at += 1;
    start = at + 1;
  }
  return null;
}
