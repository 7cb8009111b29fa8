import { compare } from "../../../client/index.ts";
import type { Condition, Relation } from "../../../client/index.ts";
import { parseInt64 } from "../../../base/go/go-number.ts";
import { goQuote, goUnquote } from "../../../base/go/go-text.ts";
import { ToolError, Exit } from "../../../base/terminal/exit.ts";
import { saturated } from "./key-args.ts";
import { rawBytes } from "../../../base/text.ts";

/** Where etcdctl ends with a stack trace and this exit code, this tool prints a plain message. */
const EXIT_PANIC = 2;

/** One character that Go's Sscanf takes for a space, as its UTF-8 bytes. */
const SPACE =
  /[ \t\r\v\f]|\xc2[\x85\xa0]|\xe1\x9a\x80|\xe2\x80[\x80-\x8a\xa8\xa9\xaf]|\xe2\x81\x9f|\xe3\x80\x80/;
const LEADING_SPACES = new RegExp(`^(?:${SPACE.source})+`);
/** A word of a request. As in etcdctl, only these five ASCII spaces separate words. */
const WORD = /"(?:[^"\\]|\\[^\n])*"|'[^']*'|[^'"\t\n\f\r ][^\t\n\f\r ]*/g;

/** Reads a text from its start, as Go's Sscanf does with `%q` and `%s`. */
class Scanner {
  #text: string;

  constructor(text: string) {
    this.#text = text;
  }

  skipSpaces(): boolean {
    const before = this.#text.length;
    this.#text = this.#text.replace(LEADING_SPACES, "");
    return this.#text.length < before || this.#text === "";
  }

  get isAtEnd(): boolean {
    return this.#text.replace(LEADING_SPACES, "") === "";
  }

  literal(char: string): boolean {
    if (this.#text[0] !== char) return false;
    this.#text = this.#text.slice(1);
    return true;
  }

  word(): string | null {
    this.skipSpaces();
    const end = this.#text.search(SPACE);
    const word = end < 0 ? this.#text : this.#text.slice(0, end);
    this.#text = this.#text.slice(word.length);
    return word === "" ? null : word;
  }

  quoted(): string | null {
    this.skipSpaces();
    const raw = /^`([^`]*)`/.exec(this.#text);
    const literal = raw?.[0] ?? /^"(?:[^"\\]|\\.)*"/s.exec(this.#text)?.[0];
    if (literal === undefined) return null;
    this.#text = this.#text.slice(literal.length);
    return raw === null ? goUnquote(literal) : (raw[1] as string);
  }
}

/** Reads key, operator and operand of `"key") OP "operand"`, as far as possible. */
function scanCompare(rest: string): { key: string; op: string; operand: string; whole: boolean } {
  const scanner = new Scanner(rest);
  const found = { key: "", op: "", operand: "", whole: false };
  const key = scanner.quoted();
  if (key === null) return found;
  found.key = key;
  if (!scanner.literal(")") || !scanner.skipSpaces()) return found;
  const op = scanner.word();
  if (op === null) return found;
  found.op = op;
  if (!scanner.skipSpaces()) return found;
  const operand = scanner.quoted();
  if (operand === null) return found;
  // etcdctl drops the rest of the line, which may be a second condition.
  return { ...found, operand, whole: scanner.isAtEnd };
}

function relation(op: string): Relation {
  if (op === "=" || op === "!=" || op === ">" || op === "<") return op;
  throw new ToolError(EXIT_PANIC, "Unknown result op");
}

/** Parses one comparison of a transaction. @throws ToolError with etcdctl's texts. */
export function parseCompare(line: string): Condition {
  const bracket = line.indexOf("(");
  if (bracket < 0) throw new ToolError(Exit.badInput, `malformed comparison: ${line}`);
  const target = line.slice(0, bracket);
  const { key, op, operand, whole } = scanCompare(line.slice(bracket + 1));
  if (!whole) {
    const got = `${target}(${goQuote(key)}) ${op} ${goQuote(operand)}`;
    throw new ToolError(Exit.badInput, `malformed comparison: ${line}; got ${got}`);
  }
  const bytes = rawBytes(key);
  const number = (): number => {
    const parsed = parseInt64(operand, 10, goQuote(operand));
    if ("value" in parsed) return saturated(parsed.value);
    throw new ToolError(Exit.badInput, `invalid txn compare request: ${line}`);
  };
  switch (target) {
    case "ver":
    case "version":
      return withOperand(number(), (value) => compare.version(bytes, relation(op), value));
    case "c":
    case "create":
      return withOperand(number(), (value) => compare.createRevision(bytes, relation(op), value));
    case "m":
    case "mod":
      return withOperand(number(), (value) => compare.modRevision(bytes, relation(op), value));
    case "val":
    case "value":
      return compare.value(bytes, relation(op), rawBytes(operand));
    case "lease":
      throw new ToolError(EXIT_PANIC, "bad compare value");
    default: {
      const text = `malformed comparison: ${line} (unknown target ${target})`;
      throw new ToolError(Exit.badInput, text);
    }
  }
}

/**
 * Makes sure that the operand is read before the operator is checked, as in etcdctl: both can fail.
 */
function withOperand(value: number, make: (value: number) => Condition): Condition {
  return make(value);
}

/**
 * The words of a line with a request: those in double quotes have Go's escapes, those in single
 * quotes have none. @throws ToolError for a wrong escape, or a quote that is not closed.
 */
export function splitWords(line: string): string[] {
  if (/["']/.test(line.replace(WORD, "")))
    throw new ToolError(Exit.badInput, "invalid syntax: a quote is not closed");
  const words = line.match(WORD) ?? [];
  return words.map((word) => {
    if (word.startsWith("'")) return word.slice(1, -1);
    if (!word.startsWith('"')) return word;
    const text = goUnquote(word);
    if (text === null) throw new ToolError(Exit.badInput, "invalid syntax");
    return text;
  });
}
