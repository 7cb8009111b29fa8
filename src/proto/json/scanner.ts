/** Finds the end of each JSON value in a byte stream, and checks its syntax (RFC 8259). */
import { JSON_DEPTH_MAX, JsonError } from "./parse.ts";

/** What the scanner expects next, with the words that Go's decoder uses for a wrong character. */
const EXPECTED = {
  value: "looking for beginning of value",
  firstElement: "looking for beginning of value",
  name: "looking for beginning of object key string",
  firstName: "looking for beginning of object key string",
  colon: "after object key",
  nextMember: "after object key:value pair",
  nextElement: "after array element",
  string: "in string literal",
  escape: "in string escape code",
  hex: "in \\u hexadecimal character escape",
  literal: "in literal",
  afterMinus: "in numeric literal",
  afterPoint: "after decimal point in numeric literal",
  afterE: "in exponent of numeric literal",
  afterExponentSign: "in exponent of numeric literal",
  // A number can end in these four states, so no character is wrong there.
  zero: "",
  integer: "",
  fraction: "",
  exponent: "",
  done: "",
} as const;
type State = keyof typeof EXPECTED;

const LITERALS: Readonly<Record<string, string>> = { t: "true", f: "false", n: "null" };
const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const SPACE = 0x20;

/** Scans consecutive JSON values that arrive in pieces. It keeps none of the input. */
export class JsonScanner {
  #state: State = "value";
  /** For each open array or object, the state that follows a value inside it. */
  readonly #open: State[] = [];
  #afterString: State = "colon";
  #literal = "";
  /** Characters read of the current literal or `\u` escape. */
  #count = 0;

  /** True if only white space has followed the last complete value. */
  get isBetweenValues(): boolean {
    return this.#state === "value" && this.#open.length === 0;
  }

  /**
   * Scans `bytes[start, end)` until a value is complete. Returns the offset after that value, or -1
   * if more input is needed. @throws JsonError
   */
  scan(bytes: Uint8Array, start: number, end: number): number {
    for (let at = start; at < end; at++) {
      if (this.#state === "string") {
        while (at < end && isOrdinary(bytes[at]!)) at++;
        if (at === end) break;
      }
      const char = String.fromCharCode(bytes[at]!);
      let next = this.#next(char);
      if (next === null) {
        if (!this.#canEndNumber()) throw this.#unexpected(char);
        next = this.#afterValue();
        at--;
      }
      this.#state = next === "done" ? "value" : next;
      if (next === "done") return at + 1;
    }
    return -1;
  }

  /** Ends the input. Returns true if that completes a number. @throws JsonError inside a value. */
  end(): boolean {
    if (this.isBetweenValues) return false;
    if (this.#open.length > 0 || !this.#canEndNumber()) throw new JsonError("unexpected EOF");
    this.#state = "value";
    return true;
  }

  #canEndNumber(): boolean {
    return EXPECTED[this.#state] === "";
  }

  /** The state after `char`; null if `char` does not fit. */
  #next(char: string): State | null {
    switch (this.#state) {
      case "string":
        if (char === '"') return this.#afterString;
        return char === "\\" ? "escape" : null;
      case "value":
        return this.#beginValue(char);
      case "firstElement":
        return char === "]" ? this.#close() : this.#beginValue(char);
      case "firstName":
      case "name":
        if (char === "}" && this.#state === "firstName") return this.#close();
        this.#afterString = "colon";
        return char === '"' ? "string" : this.#space(char);
      case "colon":
        return char === ":" ? "value" : this.#space(char);
      case "nextMember":
        if (char === ",") return "name";
        return char === "}" ? this.#close() : this.#space(char);
      case "nextElement":
        if (char === ",") return "value";
        return char === "]" ? this.#close() : this.#space(char);
      case "escape":
        this.#count = 0;
        if (char === "u") return "hex";
        return '"\\/bfnrt'.includes(char) ? "string" : null;
      case "hex":
        if (!/[0-9a-f]/i.test(char)) return null;
        return ++this.#count === 4 ? "string" : "hex";
      case "literal":
        if (char !== this.#literal[this.#count]) return null;
        return ++this.#count === this.#literal.length ? this.#afterValue() : "literal";
      default:
        return nextInNumber(this.#state, char);
    }
  }

  #beginValue(char: string): State | null {
    if (char === '"') {
      this.#afterString = this.#afterValue();
      return "string";
    }
    if (char === "{" || char === "[") {
      if (this.#open.push(char === "{" ? "nextMember" : "nextElement") > JSON_DEPTH_MAX) {
        throw new JsonError(`invalid character '${char}' exceeded max depth`);
      }
      return char === "{" ? "firstName" : "firstElement";
    }
    if (char === "-") return "afterMinus";
    const state = this.#space(char) ?? nextInNumber("afterMinus", char);
    if (state !== null) return state;
    this.#literal = LITERALS[char] ?? "";
    this.#count = 1;
    return this.#literal === "" ? null : "literal";
  }

  #space(char: string): State | null {
    return char === " " || char === "\n" || char === "\r" || char === "\t" ? this.#state : null;
  }

  #close(): State {
    this.#open.pop();
    return this.#afterValue();
  }

  #afterValue(): State {
    return this.#open.at(-1) ?? "done";
  }

  #unexpected(char: string): JsonError {
    const literal = this.#literal;
    const hint =
      this.#state === "literal" ? ` ${literal} (expecting '${literal[this.#count]}')` : "";
    return new JsonError(`invalid character '${goEscape(char)}' ${EXPECTED[this.#state]}${hint}`);
  }
}

function isOrdinary(byte: number): boolean {
  return byte >= SPACE && byte !== QUOTE && byte !== BACKSLASH;
}

function nextInNumber(state: State, char: string): State | null {
  if (char >= "0" && char <= "9") {
    if (state === "afterMinus") return char === "0" ? "zero" : "integer";
    if (state === "afterPoint") return "fraction";
    if (state === "afterE" || state === "afterExponentSign") return "exponent";
    return state === "zero" ? null : state;
  }
  const isInteger = state === "zero" || state === "integer";
  if (char === ".") return isInteger ? "afterPoint" : null;
  if (char === "e" || char === "E") return isInteger || state === "fraction" ? "afterE" : null;
  return state === "afterE" && (char === "+" || char === "-") ? "afterExponentSign" : null;
}

/** A Latin-1 character as it appears in a Go rune literal. */
function goEscape(char: string): string {
  const named = "\x07\b\t\n\v\f\r'\\".indexOf(char);
  if (named >= 0) return `\\${"abtnvfr'\\"[named]}`;
  if (/[ -~\xa1-\xac\xae-\xff]/.test(char)) return char;
  const hex = char.charCodeAt(0).toString(16).padStart(2, "0");
  return char < "\x80" ? `\\x${hex}` : `\\u00${hex}`;
}
