import type { KeySelector, WatchOptions } from "../../../client/index.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import { refuseExtraArguments } from "../../common/command-tree.ts";
import type { FlagSet, FlagSpec } from "../../common/flags.ts";
import { goQuote } from "../../../base/go/go-text.ts";
import { rawBytes } from "../../../base/text.ts";
import { refuseSwitchValue, saturated } from "../command/key-args.ts";
import type { Io } from "../io.ts";

/** Flags of `watch`, also in each line of `watch -i`. */
export const WATCH_FLAGS: readonly FlagSpec[] = [
  {
    name: "interactive",
    short: "i",
    type: "bool",
    fallback: "false",
    usage: "read watches from standard input, one per line",
  },
  { name: "prefix", type: "bool", fallback: "false", usage: "all keys that begin with the key" },
  { name: "rev", type: "int64", fallback: "0", usage: "revision to start from" },
  { name: "prev-kv", type: "bool", fallback: "false", usage: "show what the key held before" },
  {
    name: "progress-notify",
    type: "bool",
    fallback: "false",
    usage: "print periodic progress notifications",
  },
];

const BAD_NUMBER = "bad number of arguments";
const KEY_VARIABLE = "ETCDCTL_WATCH_KEY";
const END_VARIABLE = "ETCDCTL_WATCH_RANGE_END";

/**
 * What to watch, and the program to run for each event: its name and arguments, or an empty list.
 */
export interface WatchSpec {
  readonly key: Uint8Array;
  readonly options: WatchOptions;
  readonly command: readonly string[];
}

/** The arguments of `watch`, split at `--`. */
export interface WatchWords {
  /** The key, and the arguments after it. */
  readonly keys: readonly string[];
  readonly command: readonly string[];
}

/** True when the key is given in the environment. */
export function isKeyInEnvironment(io: Io): boolean {
  return (io.env[KEY_VARIABLE] ?? "") !== "";
}

/** The arguments before `--`, or those in the environment when there are none. */
function keyArguments(given: readonly string[], io: Io): readonly string[] {
  const key = io.env[KEY_VARIABLE] ?? "";
  const end = io.env[END_VARIABLE] ?? "";
  if (key === "" && end !== "") {
    const text = `${KEY_VARIABLE} is empty but got ${END_VARIABLE}=${goQuote(end)}`;
    throw new ToolError(Exit.badArgs, text);
  }
  if (key === "") return given;
  if (given.length > 0) {
    const text = "bad number of arguments (found conflicting environment key)";
    throw new ToolError(Exit.badArgs, text);
  }
  return end === "" ? [key] : [key, end];
}

/**
 * Key and program, from the arguments or the environment. @throws ToolError with etcdctl's texts.
 */
export function watchWords(args: readonly string[], flags: FlagSet, io: Io): WatchWords {
  const dash = flags.argsBeforeDash ?? args.length;
  const command = args.slice(dash);
  if (flags.argsBeforeDash !== null && command.length === 0) {
    const text = "bad number of arguments (found separator --, but no commands)";
    throw new ToolError(Exit.badArgs, text);
  }
  const keys = keyArguments(args.slice(0, dash), io);
  if (keys.length === 0 && command.length === 0) throw new ToolError(Exit.badArgs, BAD_NUMBER);
  return { keys, command };
}

/**
 * The watch that arguments and flags ask for. @throws ToolError without a key, or when the range is
 * given twice.
 */
export function watchSpec({ keys, command }: WatchWords, flags: FlagSet): WatchSpec {
  const [key, end] = keys;
  if (key === undefined) throw new ToolError(Exit.badArgs, BAD_NUMBER);
  refuseExtraArguments(keys, 2);
  if (end !== undefined && flags.flag("prefix")) {
    const text = "`range_end` and `--prefix` are mutually exclusive";
    throw new ToolError(Exit.badArgs, text);
  }
  if (end !== undefined) refuseSwitchValue(end, flags);
  const range: KeySelector =
    end === undefined ? { prefix: flags.flag("prefix") } : { rangeEnd: rawBytes(end) };
  const options = {
    ...range,
    startRevision: saturated(flags.number("rev")),
    prevKv: flags.flag("prev-kv"),
    progressNotify: flags.flag("progress-notify"),
  };
  return { key: rawBytes(key), options, command };
}
