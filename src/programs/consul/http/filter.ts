// The language of `?filter`, such as `Service.Meta.version == 2 and canary not in Service.Tags`.

import { trimAscii } from "../../../base/text.ts";
import { HttpError } from "../../../edge/http/exchange.ts";
import { notSupported } from "../model/definitions.ts";
import { type Shape, shapeAt } from "./filter-shapes.ts";

/** Bounds the depth of an expression and its work for each row. */
const FILTER_CHARACTERS_MAX = 1024;
const TOKEN = /"(?:[^"\\]|\\.)*"|`[^`]*`|[=!]=|[\w./-]+|[^ \t\r\n]/g;

type Test = (item: unknown) => boolean;

/** Null for an empty filter. @throws HttpError 400 */
export function parseFilter(text: string, shape: Shape): Test | null {
  if (trimAscii(text) === "") return null;
  if (text.length > FILTER_CHARACTERS_MAX) refuse(`at most ${FILTER_CHARACTERS_MAX} characters`);
  const tokens: string[] = text.match(TOKEN)!;
  const test = parseOr(tokens, shape);
  return tokens.length === 0 ? test : refuse(`the end instead of ${tokens[0]}`);
}

function refuse(expected: string): never {
  throw new HttpError(400, `Failed to create boolean expression evaluator: expected ${expected}`);
}

/** Removes the first token if it is `word`. */
function take(tokens: string[], word: string): boolean {
  return tokens[0] === word && tokens.shift() === word;
}

function parseOr(tokens: string[], shape: Shape): Test {
  const groups = [[parseTerm(tokens, shape)]];
  for (;;) {
    if (take(tokens, "or")) groups.push([]);
    else if (!take(tokens, "and")) break;
    groups.at(-1)!.push(parseTerm(tokens, shape));
  }
  return (item) => groups.some((terms) => terms.every((test) => test(item)));
}

function parseTerm(tokens: string[], shape: Shape): Test {
  if (take(tokens, "not")) {
    const test = parseTerm(tokens, shape);
    return (item) => !test(item);
  }
  if (!take(tokens, "(")) return parseMatch(tokens, shape);
  const test = parseOr(tokens, shape);
  return take(tokens, ")") ? test : refuse(")");
}

function parseMatch(tokens: string[], shape: Shape): Test {
  const left = parseOperand(tokens);
  take(tokens, "is");
  const isNegated = take(tokens, "not") || tokens[0] === "!=";
  const operator = tokens.shift() ?? "";
  // JavaScript's regular expressions can take exponential time.
  if (operator === "matches") throw notSupported("The operator matches", 400);
  if (!["==", "!=", "in", "contains", "empty"].includes(operator)) refuse("an operator");
  const right = operator === "empty" ? [] : parseOperand(tokens);
  const [path, value] = operator === "in" ? [right, left.join(".")] : [left, right.join(".")];
  const type =
    shapeAt(shape, path) ?? refuse(`a field, but Selector "${path.join(".")}" is not valid`);
  const isEquality = operator.endsWith("=");
  const isCollection = Array.isArray(type) || (typeof type === "object" && "*" in type);
  if (isEquality ? typeof type === "object" : !isCollection && type !== "") {
    refuse(`another operator than ${operator} for ${path.join(".")}`);
  }
  const wanted = coerce(value, type);
  // A view leaves out some fields that are zero. A missing key of a map equals nothing.
  const zero = shapeAt(shape, [...path.slice(0, -1), "*"]) === undefined ? type : undefined;
  const holds = (field: unknown): boolean => {
    if (isEquality) return (field ?? zero) === wanted;
    const parts =
      typeof field === "string" || Array.isArray(field) ? field : Object.keys(field ?? {});
    return operator === "empty" ? parts.length === 0 : parts.includes(value);
  };
  return (item) => select(item, path).some((field) => holds(field) !== isNegated);
}

function coerce(value: string, type: Shape): unknown {
  if (type === 0)
    return /^-?\d+$/.test(value) ? Number(value) : refuse(`a number instead of ${value}`);
  if (type !== false) return value;
  if (!/^(1|t|true|0|f|false)$/i.test(value)) refuse(`true or false instead of ${value}`);
  return /^[1t]/i.test(value);
}

/** A value or a selector, as its parts between dots and in brackets. */
function parseOperand(tokens: string[]): string[] {
  const token = tokens.shift() ?? "";
  if (/^`./s.test(token)) return [token.slice(1, -1)];
  if (/^"./s.test(token)) return [token.slice(1, -1).replace(/\\(.)/g, "$1")];
  if (!/^[\w-]/.test(token)) refuse("a selector or a value");
  const parts = token.split(".");
  while (take(tokens, "[")) {
    parts.push(...parseOperand(tokens));
    if (!take(tokens, "]")) refuse("]");
    if (tokens[0]?.startsWith(".")) parts.push(...tokens.shift()!.slice(1).split("."));
  }
  return parts;
}

/** The fields at `path`. A path through an array reaches into each of its items. */
function select(item: unknown, path: readonly string[]): unknown[] {
  if (path.length === 0) return [item];
  if (Array.isArray(item)) return item.flatMap((each) => select(each, path));
  if (!Object.hasOwn(item ?? {}, path[0])) return [undefined];
  return select((item as Record<string, unknown>)[path[0]], path.slice(1));
}
