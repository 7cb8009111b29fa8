import { rawBytes } from "../../../base/text.ts";
import type { KeySelector } from "../../../client/index.ts";
import { refuseExtraArguments } from "../../common/command-tree.ts";
import type { FlagSet } from "../../common/flags.ts";
import { ToolError, Exit } from "../../../base/terminal/exit.ts";

/** Larger numbers are clamped to this. No revision or count reaches it. */
const EXACT_MAX = 2n ** 53n;

/** Clamps a 64-bit integer to the range that a `number` holds exactly. */
export function saturated(value: bigint): number {
  if (value > EXACT_MAX) return Number(EXACT_MAX);
  return value < -EXACT_MAX ? -Number(EXACT_MAX) : Number(value);
}

/** The value of an integer flag. @throws ToolError unless it is in [min, max]. */
export function boundedFlag(flags: FlagSet, name: string, min: number, max = Infinity): number {
  const value = saturated(flags.number(name));
  if (value >= min && value <= max) return value;
  const allowed = max === Infinity ? `at least ${min}` : `from ${min} to ${max}`;
  throw new ToolError(Exit.badArgs, `--${name} must be ${allowed}`);
}

/** @throws ToolError when both `--prefix` and `--from-key` are given. */
export function checkRangeFlags(flags: FlagSet): void {
  if (!flags.flag("prefix") || !flags.flag("from-key")) return;
  const text = "`--prefix` and `--from-key` cannot be set at the same time, choose one";
  throw new ToolError(Exit.badArgs, text);
}

/**
 * The key and the range that `KEY [RANGE_END]` and the flags select. @throws ToolError when both a
 * range end and a flag are given, or an argument may not be meant as the range end.
 */
export function keyBytes(
  args: readonly string[],
  flags: FlagSet,
): { readonly key: Uint8Array; readonly range: KeySelector } {
  const [key, end] = args as [string, string | undefined];
  const prefix = flags.flag("prefix");
  const fromKey = flags.flag("from-key");
  if (end !== undefined) {
    if (prefix || fromKey) {
      const text =
        "too many arguments, only accept one argument when `--prefix` or `--from-key` is set";
      throw new ToolError(Exit.badArgs, text);
    }
    refuseExtraArguments(args, 2);
    refuseSwitchValue(end, flags);
    return { key: rawBytes(key), range: { rangeEnd: rawBytes(end) } };
  }
  return {
    key: rawBytes(key),
    range: { ...(prefix ? { prefix } : {}), ...(fromKey ? { fromKey } : {}) },
  };
}

/** @throws ToolError if `end`, the second argument, was meant for the switch before it. */
export function refuseSwitchValue(end: string, flags: FlagSet): void {
  if (!flags.followsSwitch(1) || !/^(true|false)$/iu.test(end)) return;
  const text = `"${end}" would be the end of a range. For a flag's value, write --flag=${end}`;
  throw new ToolError(Exit.badArgs, text);
}
