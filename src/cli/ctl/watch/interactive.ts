import type { Client } from "../../../client/index.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import { FlagSet, HelpRequest, UsageError } from "../../common/flags.ts";
import { splitWords } from "../command/txn-language.ts";
import type { Io } from "../io.ts";
import { isKeyInEnvironment, WATCH_FLAGS, watchSpec, watchWords } from "./watch-args.ts";
import type { WatchSpec } from "./watch-args.ts";

/** Parses the flags of one line; none stays set for the next one. */
function parseFlags(words: readonly string[], flags: FlagSet): readonly string[] {
  try {
    return flags.parse(words);
  } catch (error) {
    if (error instanceof HelpRequest) throw new ToolError(Exit.badArgs, "pflag: help requested");
    if (error instanceof UsageError) throw new ToolError(Exit.badArgs, error.message);
    throw error;
  }
}

/** Parses the watch of one input line. Prints a recoverable error and returns null. */
function specOf(line: string, words: readonly string[], io: Io): WatchSpec | null {
  const refuse = (reason: string): null => {
    io.err(`Invalid command ${line} (${reason})\n`);
    return null;
  };
  if (words.length === 0 && !isKeyInEnvironment(io)) {
    return refuse("command type or key is not provided");
  }
  const flags = new FlagSet(WATCH_FLAGS);
  const found = watchWords(parseFlags(words, flags), flags, io);
  try {
    return watchSpec(found, flags);
  } catch (error) {
    if (error instanceof ToolError) return refuse(error.message);
    throw error;
  }
}

/**
 * Reads the lines of `watch -i`: `watch` with arguments and flags, or `progress`. Never resolves.
 * @throws ToolError when the input ends, or a line is wrong.
 */
export async function readWatchCommands(
  io: Io,
  client: Client,
  begin: (spec: WatchSpec) => void,
): Promise<never> {
  for (;;) {
    const given = await io.readLine();
    if (given === null) {
      throw new ToolError(Exit.badInput, "error reading watch request line: EOF");
    }
    const line = given.slice(0, -1);
    const [word, ...words] = splitWords(line);
    if (word === undefined) io.err(`Invalid command: ${line} (watch and progress supported)\n`);
    else if (word === "progress") client.requestWatchProgress();
    else if (word === "watch") {
      const spec = specOf(line, words, io);
      if (spec !== null) begin(spec);
    } else io.err(`Invalid command ${line} (only support watch)\n`);
  }
}
