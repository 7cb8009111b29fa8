// Go's `fmt.Sprint` and `fmt.Sprintf`, for the values of templates: https://pkg.go.dev/fmt
// Not supported: %b, %x and the flag # for floats.

import { goQuote } from "../../../base/go/go-text.ts";
import { byteBuffer, lossyText, toByteString } from "../../../base/text.ts";
import { formatFloat } from "./float.ts";
import { isNil, runes, GoSlice, sortedEntries, Struct, typeName, type Value } from "./values.ts";

/** Go's limit of a width or precision. */
const WIDTH_MAX = 1_000_000;
/** Flags, width, precision, argument index, verb. */
const DIRECTIVE =
  /%([-+# 0]*)((?:\[\d+\])?\*|\d+)?(?:\.((?:\[\d+\])?\*|\d*))?(\[\d+\])?([\xc2-\xf4][\x80-\xbf]*|[^]|$)/g;
const INTEGER_VERBS: Readonly<Record<string, readonly [base: number, prefix: string]>> = {
  v: [10, ""],
  d: [10, ""],
  b: [2, "0b"],
  o: [8, "0"],
  O: [8, "0o"],
  x: [16, "0x"],
  X: [16, "0X"],
};

interface Directive {
  readonly verb: string;
  readonly flags: string;
  readonly width?: number | undefined;
  readonly precision?: number | undefined;
}

/** Prints values, with a space between two that are not strings. */
export function sprint(values: readonly Value[]): string {
  const parts = values.map((value, i) => {
    const isSpaced = i > 0 && typeof value !== "string" && typeof values[i - 1] !== "string";
    return (isSpaced ? " " : "") + format(value, { verb: "v", flags: "" });
  });
  return parts.join("");
}

/** As in Go, a mistake is not an error, but appears in the result as `%!…`. */
export function sprintf(template: string, values: readonly Value[]): string {
  let next = 0;
  let isReordered = false;
  const text = template.replace(DIRECTIVE, (_, ...groups: (string | undefined)[]) => {
    const [givenFlags = "", widthText, precisionText, indexText, verb = ""] = groups;
    let problems = "";
    let isBadIndex = false;
    const seek = (part: string | undefined): void => {
      if (!part?.startsWith("[")) return;
      isReordered = true;
      const index = Number.parseInt(part.slice(1), 10) - 1;
      if (index >= 0 && index < values.length) next = index;
      else isBadIndex = true;
    };
    const size = (part: string | undefined, problem: string): number | undefined => {
      if (part === undefined) return undefined;
      seek(part);
      const given = !part.endsWith("*") ? BigInt(part) : next < values.length && values[next++];
      if (typeof given === "bigint" && Math.abs(Number(given)) <= WIDTH_MAX) return Number(given);
      problems += problem;
      return undefined;
    };
    const width = size(widthText, "%!(BADWIDTH)") ?? 0;
    let precision = size(precisionText, "%!(BADPREC)");
    if (precision !== undefined && precision < 0) {
      precision = undefined;
      problems = `${problems}%!(BADPREC)`;
    }
    seek(indexText);
    if (verb === "") return `${problems}%!(NOVERB)`;
    if (verb === "%") return `${problems}%`;
    if (isBadIndex) return `${problems}%!${verb}(BADINDEX)`;
    if (next >= values.length) return `${problems}%!${verb}(MISSING)`;
    const flags = width < 0 ? `${givenFlags}-` : givenFlags;
    return problems + format(values[next++], { verb, flags, width: Math.abs(width), precision });
  });
  if (isReordered || next >= values.length) return text;
  const extra = values.slice(next).map((value) => described(value, { verb: "v", flags: "" }));
  return `${text}%!(EXTRA ${extra.join(", ")})`;
}

function described(value: Value, directive: Directive): string {
  return isNil(value) ? "<nil>" : `${typeName(value)}=${format(value, directive)}`;
}

function format(value: Value, directive: Directive): string {
  if (directive.verb === "T") {
    return isNil(value) ? pad("<nil>", directive) : formatString(typeName(value), directive, "s")!;
  }
  // In the report of a wrong verb, the flag + still asks for a sign.
  const verb = { bigint: "d", number: "g", string: "s" }[typeof value as string] ?? "v";
  return (
    formatByType(value, directive) ??
    `%!${directive.verb}(${described(value, { ...directive, verb })})`
  );
}

/** Undefined if the verb does not suit the value. */
function formatByType(value: Value, directive: Directive): string | undefined {
  const { verb, flags } = directive;
  if (isNil(value)) return verb === "v" ? pad("<nil>", directive) : undefined;
  if (typeof value === "object") return formatComposite(value, directive);
  if (typeof value === "boolean") {
    return verb === "v" || verb === "t" ? pad(String(value), directive) : undefined;
  }
  // With %v, the flags + and # select field names and Go's syntax instead.
  const plain = verb === "v" ? { ...directive, flags: flags.replace(/[+#]/g, "") } : directive;
  if (typeof value === "bigint") return formatInteger(value, plain);
  if (typeof value === "number") return formatNumber(value, plain);
  return formatString(value, plain, verb !== "v" ? verb : flags.includes("#") ? "q" : "s");
}

function formatComposite(value: Extract<Value, object>, directive: Directive): string {
  const { verb, flags } = directive;
  const isSyntax = verb === "v" && flags.includes("#");
  const nil = isSyntax ? "interface {}(nil)" : "<nil>";
  const inner = (item: Value): string => (isNil(item) ? nil : format(item, directive));
  const enclose = (open: string, parts: string[], close: string): string =>
    isSyntax ? `${typeName(value)}{${parts.join(", ")}}` : open + parts.join(" ") + close;
  if (value instanceof GoSlice) return enclose("[", value.items.map(inner), "]");
  if (value instanceof Struct) {
    const text = value.text();
    if (text !== undefined && "vsqxX".includes(verb)) return format(text, directive);
    if (value.fields.has("")) return inner(value.fields.get(""));
    const hasNames = isSyntax || (verb === "v" && flags.includes("+"));
    const parts = [...value.fields].map(([k, v]) => (hasNames ? `${k}:` : "") + inner(v));
    return enclose("{", parts, "}");
  }
  const parts = sortedEntries(value).map(([key, item]) => `${inner(key)}:${inner(item)}`);
  return enclose("map[", parts, "]");
}

function pad(text: string, { flags, width = 0 }: Directive): string {
  const missing = width === 0 ? 0 : Math.max(0, width - runes(text).length);
  if (flags.includes("-")) return text + " ".repeat(missing);
  return (flags.includes("0") ? "0" : " ").repeat(missing) + text;
}

function padWithSpaces(text: string, directive: Directive): string {
  return pad(text, { ...directive, flags: directive.flags.replaceAll("0", "") });
}

function formatString(value: string, directive: Directive, verb: string): string | undefined {
  const { flags, precision } = directive;
  if (verb === "x" || verb === "X") {
    const pairs = byteBuffer(value.slice(0, precision)).toString("hex").match(/../g);
    const prefix = flags.includes("#") ? "0x" : "";
    const text = pairs === null ? "" : prefix + pairs.join(flags.includes(" ") ? ` ${prefix}` : "");
    return pad(verb === "X" ? text.toUpperCase() : text, directive);
  }
  const text = precision === undefined ? value : runes(value).slice(0, precision).join("");
  if (verb !== "q") return verb === "s" ? pad(text, directive) : undefined;
  const isRaw = flags.includes("#") && !/[\0-\x08\n-\x1f`\x7f\ufeff\ufffd]/.test(lossyText(text));
  return pad(isRaw ? `\`${text}\`` : quote(text, flags), directive);
}

function quote(text: string, flags: string): string {
  if (!flags.includes("+")) return goQuote(text);
  return lossyText(goQuote(text)).replace(/[^\0-\x7f]/gu, (char) => {
    const digits = char.codePointAt(0)!.toString(16);
    return digits.length > 4 ? `\\U${digits.padStart(8, "0")}` : `\\u${digits.padStart(4, "0")}`;
  });
}

function signOf(isNegative: boolean, flags: string): string {
  if (isNegative) return "-";
  return flags.includes("+") ? "+" : flags.includes(" ") ? " " : "";
}

/** How many digits the flag 0 asks for. */
function zeroWidth({ flags, width = 0 }: Directive, sign: string): number {
  return flags.includes("0") && !flags.includes("-") ? width - sign.length : 0;
}

function formatInteger(value: bigint, directive: Directive): string | undefined {
  const { verb, flags, precision } = directive;
  if ("cqU".includes(verb)) return formatCharacter(value, directive);
  if (!Object.hasOwn(INTEGER_VERBS, verb)) return undefined;
  if (precision === 0 && value === 0n) return padWithSpaces("", directive);
  const [base, prefix] = INTEGER_VERBS[verb]!;
  const sign = signOf(value < 0n, flags);
  const plain = (value < 0n ? -value : value).toString(base);
  const digits = plain.padStart(precision ?? zeroWidth(directive, sign), "0");
  const isMarked = verb === "O" || (flags.includes("#") && !(base === 8 && digits[0] === "0"));
  const text = sign + (isMarked ? prefix : "") + digits;
  return padWithSpaces(verb === "X" ? text.toUpperCase() : text, directive);
}

function formatCharacter(value: bigint, directive: Directive): string {
  const { verb, flags, precision = 0 } = directive;
  if (verb === "U") {
    const digits = BigInt.asUintN(64, value).toString(16).toUpperCase();
    return padWithSpaces(`U+${digits.padStart(Math.max(precision, 4), "0")}`, directive);
  }
  const isValid = value >= 0n && value <= 0x10ffffn;
  const char = toByteString(String.fromCodePoint(isValid ? Number(value) : 0xfffd));
  if (verb === "c") return pad(char, directive);
  const body = char === "'" ? "\\'" : char === '"' ? char : quote(char, flags).slice(1, -1);
  return pad(`'${body}'`, directive);
}

function formatNumber(value: number, directive: Directive): string | undefined {
  const { verb, flags, precision } = directive;
  const style = verb === "v" ? "g" : verb.toLowerCase();
  if (style !== "e" && style !== "f" && style !== "g") return undefined;
  const sign = signOf(value < 0 || Object.is(value, -0), flags);
  if (Number.isNaN(value)) return padWithSpaces(`${sign}NaN`, directive);
  if (!Number.isFinite(value)) return padWithSpaces(`${sign || "+"}Inf`, directive);
  const digits = formatFloat(Math.abs(value), style, precision ?? (style === "g" ? undefined : 6));
  const text = sign + digits.padStart(zeroWidth(directive, sign), "0");
  return padWithSpaces(verb === "E" || verb === "G" ? text.toUpperCase() : text, directive);
}
