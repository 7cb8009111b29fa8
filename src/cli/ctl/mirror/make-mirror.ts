import { EtcdError } from "../../../client/index.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import type { FlagSet, FlagSpec } from "../../common/flags.ts";
import { saturated } from "../command/key-args.ts";
import { rawBytes } from "../../../base/text.ts";
import { endpointsOfOneCluster } from "../command/one-cluster.ts";
import { errorText, logConnectionErrors, withSession } from "../command/session.ts";
import { DESTINATION_FLAGS, destinationClient } from "../destination.ts";
import type { Command, Invocation, Io } from "../io.ts";
import { Copier } from "./copier.ts";

/** How often the number of copied keys is printed, ms. */
const REPORT_MS = 30_000;

/** The pause before the next attempt to reach the destination. */
const RETRY_MS = 1000;

const FLAGS: readonly FlagSpec[] = [
  { name: "prefix", type: "string", fallback: "", usage: "mirror only keys with this prefix" },
  { name: "rev", type: "int64", fallback: "0", usage: "mirror changes from this revision on" },
  { name: "max-txn-ops", type: "int64", fallback: "128", usage: "operations per transaction" },
  { name: "dest-prefix", type: "string", fallback: "", usage: "key prefix at the destination" },
  { name: "no-dest-prefix", type: "bool", fallback: "false", usage: "strip the prefix" },
  {
    name: "keep-extra-keys",
    type: "bool",
    fallback: "false",
    usage: "continue if the destination has keys that the source lacks, as etcdctl does",
  },
  ...DESTINATION_FLAGS,
];

/** The prefix of the copied keys. @throws ToolError when both flags for it are given. */
function newPrefix(flags: FlagSet): string {
  const given = flags.text("dest-prefix");
  if (!flags.flag("no-dest-prefix")) return given === "" ? flags.text("prefix") : given;
  if (given === "") return "";
  const text = "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one";
  throw new ToolError(Exit.badArgs, text);
}

async function report(copier: Copier, io: Io): Promise<never> {
  io.tolerateLostOutput?.();
  for (;;) {
    await io.sleep(REPORT_MS);
    io.out(`${copier.total}\n`);
  }
}

/**
 * Makes the first copy, and returns its revision. Extra keys at the destination may have been
 * deleted at the source since an earlier run, or belong to someone else. Only the user knows which.
 * @throws ToolError if there are such keys, and the flags do not accept them.
 */
async function copyFirst(copier: Copier, flags: FlagSet): Promise<number> {
  const revision = await copier.copyAll();
  const extra = flags.flag("keep-extra-keys")
    ? 0
    : (await copier.countDestination()) - copier.total;
  if (extra <= 0) return revision;
  throw new ToolError(
    Exit.error,
    `the destination has keys that the source lacks: ${extra}. If an earlier mirror left them, ` +
      "delete them and start again. To keep them, add --keep-extra-keys.",
  );
}

function runMirror(invocation: Invocation): Promise<number> {
  const { args, flags, io } = invocation;
  const [endpoint] = args;
  if (endpoint === undefined || args.length !== 1) {
    throw new ToolError(Exit.badArgs, "make-mirror takes one destination argument");
  }
  const prefixes = {
    prefix: rawBytes(flags.text("prefix")),
    newPrefix: rawBytes(newPrefix(flags)),
  };
  const txnOpsMax = Math.max(1, saturated(flags.number("max-txn-ops")));
  const startRevision = saturated(flags.number("rev"));
  return withSession(invocation, async (session) => {
    const { timeoutMs } = session;
    // With a time limit, a destination that takes a write and hangs ends the mirror.
    const to = await destinationClient(invocation, [endpoint], { timeoutMs });
    const awaitDestination = (error: Error): Promise<void> => {
      io.err(`Warning: waiting for the destination: ${errorText(error)}\n`);
      return io.sleep(RETRY_MS);
    };
    let copier: Copier | null = null;
    try {
      const from = await session.client(await endpointsOfOneCluster(session, io));
      copier = new Copier({ ...prefixes, txnOpsMax, from, to, awaitDestination });
      void report(copier, io);
      await copier.follow(startRevision > 0 ? startRevision : (await copyFirst(copier, flags)) + 1);
    } catch (error) {
      if (error instanceof ToolError) throw error;
      if (error instanceof EtcdError && error.mayHaveApplied && copier?.revision) {
        io.err(`To miss no deletion, start the mirror again with --rev=${copier.revision}.\n`);
      }
      throw new ToolError(Exit.error, errorText(error), { cause: error });
    } finally {
      logConnectionErrors(to, io);
      to.close();
    }
    return Exit.error;
  });
}

/** The command `make-mirror`. */
export const MAKE_MIRROR: Command = {
  name: "make-mirror",
  args: "[options] <destination>",
  summary: "Continuously mirrors keys to another cluster",
  group: "Utility commands",
  flags: FLAGS,
  run: runMirror,
};
