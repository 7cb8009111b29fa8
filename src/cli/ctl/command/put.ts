import type { PutOptions } from "../../../client/index.ts";
import { refuseExtraArguments } from "../../common/command-tree.ts";
import type { FlagSet, FlagSpec } from "../../common/flags.ts";
import { parseInt64 } from "../../../base/go/go-number.ts";
import { goQuote } from "../../../base/go/go-text.ts";
import { ToolError, Exit } from "../../../base/terminal/exit.ts";
import type { Command, Invocation, Io } from "../io.ts";
import { saturated } from "./key-args.ts";
import { rawBytes } from "../../../base/text.ts";
import { errorText, withSession } from "./session.ts";

/** Flags of `put`, also in transactions. */
export const PUT_FLAGS: readonly FlagSpec[] = [
  { name: "lease", type: "string", fallback: "0", usage: "lease to attach, in hexadecimal" },
  { name: "prev-kv", type: "bool", fallback: "false", usage: "show what the key held before" },
  { name: "ignore-value", type: "bool", fallback: "false", usage: "keep the value the key has" },
  { name: "ignore-lease", type: "bool", fallback: "false", usage: "keep the lease the key has" },
];

const MISSING = "put command needs 1 argument and input from stdin or 2 arguments";

/**
 * The write that arguments and flags ask for. @throws ToolError with etcdctl's texts, in its order.
 */
export async function putOperation(
  args: readonly string[],
  flags: FlagSet,
  io: Io,
): Promise<{ key: Uint8Array; value: Uint8Array; options: PutOptions }> {
  const [key, given] = args;
  if (key === undefined) throw new ToolError(Exit.badArgs, MISSING);
  const ignoreValue = flags.flag("ignore-value");
  if (ignoreValue && given !== undefined) {
    const text = "put command needs only 1 argument when 'ignore-value' is set";
    throw new ToolError(Exit.badArgs, text);
  }
  refuseExtraArguments(args, 2);
  let value = "";
  if (!ignoreValue) {
    value = given ?? (await io.readAll());
    if (given === undefined && value === "") throw new ToolError(Exit.badArgs, MISSING);
  }
  const leaseText = flags.text("lease");
  const lease = parseInt64(leaseText, 16, goQuote(leaseText));
  if ("error" in lease) {
    throw new ToolError(Exit.badArgs, `bad lease ID (${lease.error}), expecting ID in Hex`);
  }
  const options = {
    lease: lease.value,
    prevKv: flags.flag("prev-kv"),
    ignoreValue,
    ignoreLease: flags.flag("ignore-lease"),
  };
  return { key: rawBytes(key), value: rawBytes(value), options };
}

/**
 * Adds the value of `--ttl`, which etcdctl does not have. @throws ToolError when a lease is given,
 * too.
 */
function withTtl(options: PutOptions, flags: FlagSet): PutOptions {
  if (!flags.changed("ttl")) return options;
  if (flags.changed("lease") || flags.flag("ignore-lease")) {
    throw new ToolError(Exit.badArgs, "`--ttl` cannot be set together with a lease, choose one");
  }
  const ttl = flags.number("ttl");
  if (ttl <= 0n) throw new ToolError(Exit.badArgs, "`--ttl` must be at least 1 second");
  const { lease: _none, ...others } = options;
  return { ...others, ttl: saturated(ttl) };
}

async function runPut(invocation: Invocation): Promise<number> {
  const { args, flags, io } = invocation;
  const { key, value, options: given } = await putOperation(args, flags, io);
  const options = withTtl(given, flags);
  if (!flags.flag("prev-kv")) io.tolerateLostOutput?.();
  return withSession(invocation, async ({ printer, timeoutMs, client }) => {
    try {
      printer.put(await (await client()).kv.put(key, value, { ...options, timeoutMs }));
    } catch (error) {
      if (error instanceof ToolError) throw error;
      throw new ToolError(Exit.error, errorText(error), { cause: error });
    }
    return Exit.ok;
  });
}

/** The command `put`. */
export const PUT: Command = {
  name: "put",
  args: "[options] <key> <value> (without <value>: standard input)",
  summary: "Stores a value under a key",
  examples: [
    "skeinctl put color blue",
    'skeinctl put session "logged in" --ttl 60',
    "skeinctl put temperature -- -5",
  ],
  group: "Key-value commands",
  flags: [
    ...PUT_FLAGS,
    { name: "ttl", type: "int64", fallback: "0", usage: "delete the key after this many seconds" },
  ],
  run: runPut,
};
