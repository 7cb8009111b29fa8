import type { DeleteOptions } from "../../../client/index.ts";
import type { FlagSet, FlagSpec } from "../../common/flags.ts";
import { goQuote } from "../../../base/go/go-text.ts";
import { ToolError, Exit } from "../../../base/terminal/exit.ts";
import type { Command, Invocation, Io } from "../io.ts";
import { checkRangeFlags, keyBytes } from "./key-args.ts";
import { errorText, withSession } from "./session.ts";

/** Flags of `del`, also in transactions. */
export const DEL_FLAGS: readonly FlagSpec[] = [
  { name: "prefix", type: "bool", fallback: "false", usage: "all keys that begin with the key" },
  { name: "prev-kv", type: "bool", fallback: "false", usage: "show what was deleted" },
  { name: "from-key", type: "bool", fallback: "false", usage: "all keys from the key on" },
  { name: "range", type: "bool", fallback: "false", usage: "delete a range without delay" },
];

/** How long the user can interrupt the deletion of a range without `--range`, ms. */
const RANGE_DELETE_DELAY_MS = 2000;

/**
 * The deletion that arguments and flags ask for. @throws ToolError with etcdctl's texts, in its
 * order.
 */
export async function delOperation(
  args: readonly string[],
  flags: FlagSet,
  io: Io,
): Promise<{ key: Uint8Array; options: DeleteOptions }> {
  if (args.length === 0 || args.length > 2) {
    const text = "del command needs one argument as key and an optional argument as range_end";
    throw new ToolError(Exit.badArgs, text);
  }
  checkRangeFlags(flags);
  const { key, range } = keyBytes(args, flags);
  const [from, end] = args as [string, string | undefined];
  if (end !== undefined && !flags.flag("range")) {
    io.err(
      `Warning: Keys between ${goQuote(from)} and ${goQuote(end)} will be deleted. Please ` +
        "interrupt the command within next 2 seconds to cancel. You can provide `--range` flag " +
        "to avoid the delay.\n",
    );
    await io.sleep(RANGE_DELETE_DELAY_MS);
  }
  return { key, options: { ...range, prevKv: flags.flag("prev-kv") } };
}

async function runDel(invocation: Invocation): Promise<number> {
  const { args, flags, io } = invocation;
  const { key, options } = await delOperation(args, flags, io);
  if (!flags.flag("prev-kv")) io.tolerateLostOutput?.();
  return withSession(invocation, async ({ printer, timeoutMs, client }) => {
    try {
      printer.del(await (await client()).kv.delete(key, { ...options, timeoutMs }));
    } catch (error) {
      if (error instanceof ToolError) throw error;
      throw new ToolError(Exit.error, errorText(error), { cause: error });
    }
    return Exit.ok;
  });
}

/** The command `del`. */
export const DEL: Command = {
  name: "del",
  args: "[options] <key> [range_end]",
  summary: "Deletes a key or the keys of [key, range_end)",
  examples: ["skeinctl del color", "skeinctl del app/ --prefix"],
  group: "Key-value commands",
  flags: DEL_FLAGS,
  run: runDel,
};
