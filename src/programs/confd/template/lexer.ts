// Splits a template into text and the tokens of its actions.

import { goQuote } from "../../../base/go/go-text.ts";
import { TemplateError } from "./values.ts";

/** `word` is a keyword or a function's name. A `mark` is `{{`, `}}` or punctuation. */
export interface Token {
  readonly kind: "text" | "mark" | "end" | (typeof PATTERNS)[number][0];
  readonly text: string;
  readonly line: number;
  /** Whether white space precedes it: `$a.B` is one operand, and `$a .B` is two. */
  readonly isSpaced: boolean;
}

/** Every byte above ASCII counts as a letter. */
const PATTERNS = [
  ["string", /"(?:[^"\\\n]|\\[^\n])*"|`[^`]*`/y],
  ["character", /'(?:[^'\\\n]|\\[^\n])*'/y],
  ["number", /[+-]?(?:0[xX][\w.]*(?:(?<=[pP])[+-]\w+)?|\.?\d[\w.]*(?:(?<=[eE])[+-]\w+)?)/y],
  ["variable", /\$[\w\x80-\xff]*/y],
  ["field", /\.[\w\x80-\xff]*/y],
  ["word", /[\w\x80-\xff]+/y],
  ["mark", /:=|[=|(),]/y],
] as const;

const SPACE = /[ \t\r\n]+/y;
const OPEN = /\{\{(?:-[ \t\r\n])?/y;
/** With the white space that a trim marker removes. */
const CLOSE = /\}\}|[ \t\r\n]+-\}\}[ \t\r\n]*/y;
const COMMENT = /\/\*[^]*?\*\//y;
const AFTER_NAME = /[ \t\r\n.,|:()]|\}\}|$/y;

/** The tokens of the byte string `source`; the last is of kind `end`. @throws TemplateError */
export function tokenize(name: string, source: string): Token[] {
  return new Lexer(name, source).run();
}

class Lexer {
  readonly #name: string;
  readonly #source: string;
  readonly #tokens: Token[] = [];
  #at = 0;
  #line = 1;

  constructor(name: string, source: string) {
    this.#name = name;
    this.#source = source;
  }

  run(): Token[] {
    for (;;) {
      const open = this.#source.indexOf("{{", this.#at);
      const line = this.#line;
      const text = this.#advance(this.#source.slice(this.#at, open < 0 ? undefined : open));
      const kept = this.#take(OPEN)?.includes("-") ? trimEnd(text) : text;
      if (kept !== "") this.#push("text", kept, line);
      if (open < 0) break;
      if (this.#source.startsWith("/*", this.#at)) this.#comment();
      else this.#action();
    }
    this.#push("end", "", this.#line);
    return this.#tokens;
  }

  #comment(): void {
    if (this.#take(COMMENT) === undefined) this.#fail("unclosed comment");
    if (!/^(\}\}|[ \t\r\n]-)/.test(this.#take(CLOSE) ?? "")) {
      this.#fail("comment ends before closing delimiter");
    }
  }

  #action(): void {
    const startLine = this.#line;
    this.#push("mark", "{{", startLine);
    for (let line = startLine; ; line = this.#line) {
      if (this.#take(CLOSE) !== undefined) return this.#push("mark", "}}", line);
      const isSpaced = this.#take(SPACE) !== undefined;
      if (this.#at === this.#source.length) this.#fail("unclosed action", startLine);
      if (this.#peek(CLOSE) === undefined) this.#token(isSpaced);
    }
  }

  #token(isSpaced: boolean): void {
    const line = this.#line;
    for (const [kind, pattern] of PATTERNS) {
      const text = this.#take(pattern);
      if (text === undefined) continue;
      const isName = kind === "variable" || kind === "field" || kind === "word";
      if (isName && this.#peek(AFTER_NAME) === undefined) break;
      return this.#push(kind, text, line, isSpaced);
    }
    const next = this.#source[this.#at]!;
    const isQuote = "\"'`".includes(next);
    this.#fail(isQuote ? "unterminated quoted string" : `bad character ${goQuote(next)} in action`);
  }

  #push(kind: Token["kind"], text: string, line: number, isSpaced = false): void {
    this.#tokens.push({ kind, text, line, isSpaced });
  }

  #peek(pattern: RegExp): string | undefined {
    pattern.lastIndex = this.#at;
    return pattern.exec(this.#source)?.[0];
  }

  #take(pattern: RegExp): string | undefined {
    const text = this.#peek(pattern);
    return text === undefined ? undefined : this.#advance(text);
  }

  #advance(text: string): string {
    this.#at += text.length;
    this.#line += text.split("\n").length - 1;
    return text;
  }

  #fail(problem: string, line = this.#line): never {
    throw new TemplateError(this.#name, line, problem);
  }
}

/** JavaScript's `trimEnd` would also remove the byte 0xa0, which ends many UTF-8 sequences. */
function trimEnd(text: string): string {
  let end = text.length;
  while (end > 0 && " \t\r\n".includes(text[end - 1]!)) end--;
  return text.slice(0, end);
}
