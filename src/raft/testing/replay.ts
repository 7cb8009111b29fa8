import { AssertionError } from "../../base/assert.ts";
import { type Directive, readDirectives } from "./data-file.ts";

/** Runs one command and returns its output. */
export type Interpreter = (directive: Directive) => string;

/** The first command of a file with a wrong output. */
export interface Mismatch {
  readonly line: number;
  readonly command: string;
  readonly expected: string;
  readonly actual: string;
}

/** The result of replaying a file; it stops at the first mismatch. */
export interface Replay {
  /** Number of commands with the right output. */
  readonly commands: number;
  readonly mismatch: Mismatch | null;
}

const PANIC = "panic: ";

/**
 * Runs the commands of a file in order, and compares their output byte for byte. Where the core
 * must stop, the recording has `panic: ` and a reason. Then only the fact that it stops is
 * compared, and the rest of the file is skipped.
 */
export function replay(text: string, interpret: Interpreter): Replay {
  let commands = 0;
  for (const directive of readDirectives(text)) {
    if (directive.command === "subtest") continue;
    const actual = carryOut(directive, interpret);
    const { line, command, expected } = directive;
    const isEnd = expected.startsWith(PANIC) && actual.startsWith(PANIC);
    if (actual !== expected && !isEnd) {
      return { commands, mismatch: { line, command, expected, actual } };
    }
    commands += 1;
    if (isEnd) break;
  }
  return { commands, mismatch: null };
}

/** Runs a command. An error that it throws becomes its output. */
function carryOut(directive: Directive, interpret: Interpreter): string {
  let output: string;
  try {
    output = interpret(directive);
  } catch (error) {
    if (error instanceof AssertionError) output = `${PANIC}${error.message}\n${error.stack}`;
    else output = error instanceof Error ? `${error.stack}` : String(error);
  }
  return output === "" || output.endsWith("\n") ? output : `${output}\n`;
}

const CONTEXT_LINES = 3;

/** Formats a mismatch: the first differing line, with some context. */
export function describeMismatch({ line, command, expected, actual }: Mismatch): string {
  const wanted = expected.split("\n");
  const found = actual.split("\n");
  let at = 0;
  while (at < wanted.length && wanted[at] === found[at]) at += 1;
  const from = Math.max(0, at - CONTEXT_LINES);
  const show = (sign: string, lines: readonly string[]): string[] =>
    lines.map((text) => `  ${sign} ${text}`);
  return [
    `line ${line}: ${command}, line ${at + 1} of the output differs`,
    ...show(" ", wanted.slice(from, at)),
    ...show("-", wanted.slice(at, at + CONTEXT_LINES)),
    ...show("+", found.slice(at, at + CONTEXT_LINES)),
  ].join("\n");
}
