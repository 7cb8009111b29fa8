import { DataFileError, type Directive } from "./data-file.ts";

/** Thrown when a command refuses its input; the text is the output of the command. */
export class CommandError extends Error {
  override readonly name = "CommandError";
}

const INTEGER = /^[+-]?[0-9]+$/;
const UNSIGNED = /^[0-9]+$/;
const UINT64_MAX = 2n ** 64n - 1n;
const TRUE = ["1", "t", "T", "TRUE", "true", "True"];
const FALSE = ["0", "f", "F", "FALSE", "false", "False"];

/** A member id or other unsigned 64-bit number. @throws CommandError with Go's error text. */
export function parseUint(text: string): bigint {
  const refuse = (why: string): CommandError =>
    new CommandError(`strconv.ParseUint: parsing ${JSON.stringify(text)}: ${why}`);
  if (!UNSIGNED.test(text)) throw refuse("invalid syntax");
  const value = BigInt(text);
  if (value > UINT64_MAX) throw refuse("value out of range");
  return value;
}

/** An index, a count or a number of ticks. @throws CommandError with Go's error text. */
export function parseNumber(text: string): number {
  if (INTEGER.test(text)) return Number(text);
  throw new CommandError(`strconv.ParseInt: parsing ${JSON.stringify(text)}: invalid syntax`);
}

/** A boolean as Go parses it. @throws CommandError with Go's error text. */
export function parseBool(text: string): boolean {
  if (TRUE.includes(text)) return true;
  if (FALSE.includes(text)) return false;
  throw new CommandError(`strconv.ParseBool: parsing ${JSON.stringify(text)}: invalid syntax`);
}

/** The ids among the arguments of a command: those without a value. @throws DataFileError */
export function bareIds(directive: Directive): readonly bigint[] {
  return directive.args
    .filter((arg) => arg.values.length === 0)
    .map((arg) => idOf(directive, arg.key));
}

/** The first argument, an id. @throws DataFileError */
export function firstId(directive: Directive): bigint {
  return idOf(directive, directive.args[0]?.key ?? "");
}

function idOf({ line, command }: Directive, text: string): bigint {
  if (!UNSIGNED.test(text)) throw new DataFileError(`line ${line}: ${command}: ${text} is no id`);
  return BigInt(text);
}

/** The first value of `key=value`; undefined when there is no such argument. */
export function valueOf(directive: Directive, key: string): string | undefined {
  return directive.args.find((arg) => arg.key === key)?.values[0];
}
