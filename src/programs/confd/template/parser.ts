// Parses the language of Go's text/template: https://pkg.go.dev/text/template

import { parseInt64 } from "../../../base/go/go-number.ts";
import { goQuote, goUnquote } from "../../../base/go/go-text.ts";
import { lossyText, trimSpaceBytes } from "../../../base/text.ts";
import { type Token, tokenize } from "./lexer.ts";
import { runes, TemplateError } from "./values.ts";

/** Blocks and parentheses inside each other. Recursion must not exhaust the stack. */
const NESTING_MAX = 200;
const FLOAT = /^[+-]?(?=\.?\d)(\d+(_\d+)*)?(\.(\d+(_\d+)*)?)?([eE][+-]?\d+)?$/;

/** The start of an operand. */
export type Term =
  | { readonly kind: "constant"; readonly value: string | boolean | bigint | number }
  | { readonly kind: "nil" | "dot" }
  | { readonly kind: "variable" | "function"; readonly name: string }
  | { readonly kind: "pipeline"; readonly pipeline: Pipeline };

/** A term and the fields or methods that follow it, as in `$a.B.C`. */
export interface Operand {
  readonly term: Term;
  readonly fields: readonly string[];
  readonly line: number;
}

/** `$a, $b := command | command`. A command is a list of operands, and is never empty. */
export interface Pipeline {
  readonly variables: readonly string[];
  /** True for `=`, false for `:=`. */
  readonly isAssignment: boolean;
  readonly commands: readonly (readonly Operand[])[];
  readonly line: number;
}

/** An action with a body and an optional `{{else}}`. */
export interface Branch {
  readonly kind: "if" | "with" | "range";
  readonly pipeline: Pipeline;
  readonly body: readonly Node[];
  readonly otherwise: readonly Node[];
}

/** A part of a template. */
export type Node =
  | Branch
  | { readonly kind: "text"; readonly text: string; readonly line: number }
  | { readonly kind: "output"; readonly pipeline: Pipeline }
  | { readonly kind: "break" | "continue" }
  | {
      readonly kind: "template";
      readonly name: string;
      readonly pipeline: Pipeline | undefined;
      readonly line: number;
    };

/** A parsed file. */
export interface Template {
  readonly name: string;
  readonly body: readonly Node[];
  /** The bodies of its `define` and `block` actions. */
  readonly definitions: ReadonlyMap<string, readonly Node[]>;
}

/** Parses the byte string `source`. `name` appears in errors. @throws TemplateError */
export function parse(
  name: string,
  source: string,
  isFunction: (name: string) => boolean,
): Template {
  return new Parser(name, tokenize(name, source), isFunction).run();
}

class Parser {
  readonly #name: string;
  readonly #tokens: readonly Token[];
  readonly #isFunction: (name: string) => boolean;
  readonly #definitions = new Map<string, readonly Node[]>();
  #at = 0;
  #variables = ["$"];
  #isInRange = false;
  #nesting = 0;

  constructor(name: string, tokens: readonly Token[], isFunction: (name: string) => boolean) {
    this.#name = name;
    this.#tokens = tokens;
    this.#isFunction = isFunction;
  }

  run(): Template {
    const body = this.#list();
    if (this.#peek().kind !== "end") this.#fail(`unexpected {{${this.#peek(1).text}}}`);
    return { name: this.#name, body, definitions: this.#definitions };
  }

  /** Stops before `{{end}}`, `{{else` or the end of the file. */
  #list(): Node[] {
    const nodes: Node[] = [];
    while (this.#peek().kind !== "end" && !this.#sees("{{", "end") && !this.#sees("{{", "else")) {
      const { kind, text, line } = this.#next();
      if (kind === "text") nodes.push({ kind, text, line });
      else if (this.#nesting === 0 && this.#accept("define")) {
        const name = this.#templateName();
        this.#expect("}}");
        this.#define(name, line);
      } else nodes.push(this.#nested(() => this.#action(line)));
    }
    return nodes;
  }

  #action(line: number): Node {
    for (const kind of ["if", "with", "range"] as const) {
      if (this.#accept(kind)) return this.#branch(kind, line);
    }
    for (const kind of ["break", "continue"] as const) {
      if (!this.#accept(kind)) continue;
      if (!this.#isInRange) this.#fail(`{{${kind}}} outside {{range}}`);
      this.#expect("}}");
      return { kind };
    }
    const isBlock = this.#accept("block");
    if (!isBlock && !this.#accept("template")) {
      return { kind: "output", pipeline: this.#pipeline("}}") };
    }
    const name = this.#templateName();
    const pipeline = !isBlock && this.#accept("}}") ? undefined : this.#pipeline("}}");
    if (isBlock) this.#define(name, line);
    return { kind: "template", name, pipeline, line };
  }

  #branch(kind: Branch["kind"], line: number): Branch {
    const variableCount = this.#variables.length;
    const wasInRange = this.#isInRange;
    const pipeline = this.#pipeline("}}", kind === "range" ? 2 : 1);
    this.#isInRange ||= kind === "range";
    const body = this.#list();
    this.#isInRange = wasInRange;
    let otherwise: Node[] = [];
    if (kind !== "range" && this.#accept("{{", "else", kind)) {
      // The whole chain shares one {{end}}.
      otherwise = [this.#branch(kind, line)];
    } else {
      if (this.#accept("{{", "else")) {
        this.#expect("}}");
        otherwise = this.#list();
      }
      this.#end(kind, line);
    }
    this.#variables.length = variableCount;
    return { kind, pipeline, body, otherwise };
  }

  #define(name: string, line: number): void {
    const outer = [this.#variables, this.#isInRange] as const;
    this.#variables = ["$"];
    this.#isInRange = false;
    const body = this.#nested(() => this.#list());
    this.#end("define", line);
    [this.#variables, this.#isInRange] = outer;
    if (isBlank(this.#definitions.get(name) ?? [])) this.#definitions.set(name, body);
    else if (!isBlank(body)) this.#fail(`multiple definition of template ${goQuote(name)}`, line);
  }

  #end(keyword: string, line: number): void {
    if (this.#peek().kind === "end") this.#fail(`{{${keyword}}} has no {{end}}`, line);
    this.#expect("{{");
    this.#expect("end");
    this.#expect("}}");
  }

  #templateName(): string {
    if (this.#peek().kind !== "string") this.#unexpected("a template name in quotes");
    return this.#string(this.#next());
  }

  #pipeline(closer: string, variablesMax = 1): Pipeline {
    const { line } = this.#peek();
    const variables: string[] = [];
    let isAssignment = false;
    while (this.#peek().kind === "variable" && [":=", "=", ","].includes(this.#peek(1).text)) {
      variables.push(this.#next().text);
      isAssignment = this.#sees("=");
      if (this.#next().text !== ",") break;
      if (variables.length === variablesMax) this.#fail("too many declarations");
    }
    this.#variables.push(...variables);
    const commands: Operand[][] = [];
    while (!this.#accept(closer)) {
      const command = [this.#operand()];
      const { term, fields } = command[0]!;
      const isLiteral = fields.length === 0 && ["constant", "nil", "dot"].includes(term.kind);
      if (commands.length > 0 && isLiteral) this.#fail("non executable command in pipeline");
      while (!this.#accept("|") && !this.#sees(closer)) {
        if (!this.#peek().isSpaced) this.#unexpected(`a space or ${closer}`);
        command.push(this.#operand());
      }
      commands.push(command);
    }
    if (commands.length === 0) this.#fail("missing value", line);
    return { variables, isAssignment, commands, line };
  }

  #operand(): Operand {
    const { kind, text, line } = this.#peek();
    const term = this.#term();
    const fields = kind === "field" && text !== "." ? [text.slice(1)] : [];
    while (this.#peek().kind === "field" && !this.#peek().isSpaced && !this.#sees(".")) {
      if (term.kind === "constant" || term.kind === "nil" || text === ".") {
        this.#fail(`unexpected . after term ${text}`);
      }
      fields.push(this.#next().text.slice(1));
    }
    return { term, fields, line };
  }

  #term(): Term {
    if (this.#accept("(")) {
      return { kind: "pipeline", pipeline: this.#nested(() => this.#pipeline(")")) };
    }
    if (this.#peek().kind === "mark") this.#unexpected("a value");
    const token = this.#next();
    const { text, line } = token;
    switch (token.kind) {
      case "field":
        return { kind: "dot" };
      case "string":
        return { kind: "constant", value: this.#string(token) };
      case "character":
        return { kind: "constant", value: character(text) ?? this.#malformed(token) };
      case "number":
        return { kind: "constant", value: number(text) ?? this.#malformed(token) };
      case "variable":
        if (!this.#variables.includes(text)) this.#fail(`undefined variable "${text}"`, line);
        return { kind: "variable", name: text };
      default:
        if (text === "nil") return { kind: "nil" };
        if (text === "true" || text === "false") {
          return { kind: "constant", value: text === "true" };
        }
        if (!this.#isFunction(text)) this.#fail(`function "${text}" not defined`, line);
        return { kind: "function", name: text };
    }
  }

  #string(token: Token): string {
    if (token.text.startsWith("`")) return token.text.slice(1, -1).replaceAll("\r", "");
    return goUnquote(token.text) ?? this.#malformed(token);
  }

  #nested<T>(parsePart: () => T): T {
    if (++this.#nesting > NESTING_MAX) this.#fail(`nested more than ${NESTING_MAX} deep`);
    const part = parsePart();
    this.#nesting--;
    return part;
  }

  #peek(ahead = 0): Token {
    return this.#tokens[this.#at + ahead] ?? this.#tokens.at(-1)!;
  }

  #next(): Token {
    return this.#tokens[this.#at++]!;
  }

  #sees(...texts: string[]): boolean {
    return texts.every((text, i) => this.#peek(i).kind !== "text" && this.#peek(i).text === text);
  }

  #accept(...texts: string[]): boolean {
    const isThere = this.#sees(...texts);
    if (isThere) this.#at += texts.length;
    return isThere;
  }

  #expect(text: string): void {
    if (!this.#accept(text)) this.#unexpected(text);
  }

  #unexpected(wanted: string): never {
    this.#fail(`expected ${wanted}, found ${this.#peek().text}`);
  }

  #malformed({ kind, text, line }: Token): never {
    this.#fail(`malformed ${kind} ${text}`, line);
  }

  #fail(problem: string, line = this.#peek().line): never {
    throw new TemplateError(this.#name, line, problem);
  }
}

function isBlank(nodes: readonly Node[]): boolean {
  return nodes.every((node) => node.kind === "text" && trimSpaceBytes(node.text) === "");
}

function character(literal: string): bigint | undefined {
  const body = literal.slice(1, -1);
  const bytes = body === '"' ? body : body === "\\'" ? "'" : goUnquote(`"${body}"`);
  if (bytes === null || runes(bytes).length !== 1) return undefined;
  return BigInt(bytes.length === 1 ? bytes.charCodeAt(0) : lossyText(bytes).codePointAt(0)!);
}

function number(literal: string): bigint | number | undefined {
  const integer = parseInt64(literal, 0, "");
  if ("value" in integer) return integer.value;
  const value = Number(literal.replaceAll("_", ""));
  return FLOAT.test(literal) && /[.eE]/.test(literal) && Number.isFinite(value) ? value : undefined;
}
