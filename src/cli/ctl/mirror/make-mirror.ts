import { Client } from "../../../client/index.ts";
import { Exit, ToolError } from "../../common/exit.ts";
import type { FlagSet, FlagSpec } from "../../common/flags.ts";
import { fromByteString } from "../../go/go-text.ts";
import { certificates, identity } from "../access.ts";
import { rawBytes, saturated } from "../command/key-args.ts";
import { errorText, withSession } from "../command/session.ts";
import type { Command, Invocation, Io } from "../io.ts";
import { Copier } from "./copier.ts";

/** How often the number of copied keys is printed, ms. */
const REPORT_MS = 30_000;

const FLAGS: readonly FlagSpec[] = [
  { name: "prefix", type: "string", fallback: "", usage: "mirror only keys with this prefix" },
  { name: "rev", type: "int64", fallback: "0", usage: "mirror changes from this revision on" },
  { name: "max-txn-ops", type: "int64", fallback: "128", usage: "operations per transaction" },
  { name: "dest-prefix", type: "string", fallback: "", usage: "key prefix at the destination" },
  { name: "no-dest-prefix", type: "bool", fallback: "false", usage: "copies without the prefix" },
  { name: "dest-cert", type: "string", fallback: "", usage: "--cert for the destination" },
  { name: "dest-key", type: "string", fallback: "", usage: "--key for the destination" },
  { name: "dest-cacert", type: "string", fallback: "", usage: "--cacert for the destination" },
  {
    name: "dest-insecure-transport",
    type: "bool",
    fallback: "true",
    usage: "allow a plain text connection to the destination",
  },
  { name: "dest-user", type: "string", fallback: "", usage: "--user for the destination" },
  { name: "dest-password", type: "string", fallback: "", usage: "--password for the destination" },
];

/**
 * A client for the cluster that gets the copies. Its calls have a time limit, so that a mirror that
 * no longer works ends with an error.
 */
async function destination(
  endpoint: string,
  flags: FlagSet,
  io: Io,
  timeoutMs: number,
): Promise<Client> {
  const tls = certificates(flags, "dest-");
  const login = await identity(flags, io, "dest-");
  const endpoints = [fromByteString(endpoint)];
  return new Client({ ...login, endpoints, timeoutMs, ...(tls === undefined ? {} : { tls }) });
}

/** The prefix of the copied keys. @throws ToolError when both flags for it are given. */
function newPrefix(flags: FlagSet): string {
  const given = flags.text("dest-prefix");
  if (!flags.flag("no-dest-prefix")) return given === "" ? flags.text("prefix") : given;
  if (given === "") return "";
  const text = "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one";
  throw new ToolError(Exit.badArgs, text);
}

async function report(copier: Copier, io: Io): Promise<never> {
  for (;;) {
    await io.sleep(REPORT_MS);
    io.out(`${copier.total}\n`);
  }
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
  return withSession(invocation, async ({ client, timeoutMs }) => {
    const to = await destination(endpoint, flags, io, timeoutMs);
    try {
      const copier = new Copier({ ...prefixes, txnOpsMax, from: await client(), to });
      void report(copier, io);
      await copier.follow(startRevision > 0 ? startRevision : (await copier.copyAll()) + 1);
    } catch (error) {
      if (error instanceof ToolError) throw error;
      throw new ToolError(Exit.error, errorText(error));
    } finally {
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
