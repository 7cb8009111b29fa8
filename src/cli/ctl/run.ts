import { commandNameOf, execute } from "../common/command-tree.ts";
import { rootCommand } from "./command/root.ts";
import { Exit, ToolError } from "../../base/terminal/exit.ts";
import { refuseFlagsTakenByNpm } from "../common/npm-flags.ts";
import type { Command, Io } from "./io.ts";
import { ALLOW_DAMAGED_FLAG, checkSnapshotFlag } from "./snapshot/flags.ts";
import { redactUrls } from "../../base/secrets.ts";
import { toByteString } from "../../base/text.ts";
import { maskControls } from "../../base/terminal/escape.ts";
import { remedyLine } from "../common/terminal-errors.ts";

/** The error line of a command that exists only in v2 mode. */
const V2_ONLY =
  /^Error: unknown command "(ls|set|mk|rm|update|(set|mk|rm|update)dir|exec-watch|cluster-health)"/;
const V2_HINT =
  "Write a key with `put`, list keys with `get --prefix` or `tree`, and delete them with `del`.\n" +
  "This is a v2 command. If you need etcd's old v2 API, set ETCDCTL_API=2, " +
  "and start the server with --enable-v2.\n";

/** A command has done its work with the intact part of a damaged file. */
const EXIT_DAMAGED_FILE = 7;

/**
 * Runs skeinctl once. `argv` and all texts of `io` are byte strings. @returns the exit code; only
 * bugs are thrown.
 */
export async function runCtl(
  argv: readonly string[],
  io: Io,
  version: string,
  root = rootCommand(version),
): Promise<number> {
  const causes = new Set<string>();
  const onCause = (cause: string): void =>
    void causes.add(`${toByteString(maskControls(cause))}\n`);
  let errorLine = "";
  let exitCode: number;
  try {
    exitCode = await runCommand(
      argv,
      io.isReadByPerson === true ? { ...io, onCause } : io,
      version,
      root,
    );
  } catch (error) {
    if (!(error instanceof ToolError)) throw error;
    if (error.message !== "") errorLine = `Error: ${error.message}\n`;
    exitCode = error.exitCode;
  }
  const text = errorLine + [...causes].join("");
  if (text === "") return exitCode;
  io.err(redactUrls(text));
  // The user has pressed Ctrl-C, and needs no advice.
  if (text === "Error: context canceled\n") return exitCode;
  if (io.isReadByPerson === true) {
    const { REMEDIES } = await import("./remedies.ts");
    // If a member has refused the request, the endpoints that are down are not the reason.
    const reason = errorLine.includes("etcdserver: ") ? errorLine : text;
    io.err(remedyLine(reason, await commandNameOf(root, argv), REMEDIES));
  }
  return exitCode;
}

/** Like `runCtl`, but leaves a failure to its caller. @throws ToolError */
async function runCommand(
  argv: readonly string[],
  io: Io,
  version: string,
  root: Command,
): Promise<number> {
  let damageWarning = "";
  const onDamagedFile = (warning: string): void => {
    damageWarning = `Warning: ${warning}\n`;
    io.err(damageWarning);
  };
  if (io.env["ETCDCTL_API"] === "2") {
    return (await import("./v2/run.ts")).runV2(argv, io, version);
  }
  const exitCode = await execute(root, argv, {
    out: (text) => io.out(text),
    isReadByPerson: io.isReadByPerson,
    usageError: (line, help) => io.err(redactUrls(line) + (V2_ONLY.test(line) ? V2_HINT : help)),
    invocation: (args, flags) => {
      refuseFlagsTakenByNpm("skeinctl", flags, io.env);
      checkSnapshotFlag(flags);
      const allowsDamage = flags.changed(ALLOW_DAMAGED_FLAG.name);
      return { args, flags, io: allowsDamage ? { ...io, onDamagedFile } : io };
    },
  });
  if (damageWarning === "") return exitCode;
  // A long output has pushed the first warning off the screen.
  io.err(damageWarning);
  return exitCode === Exit.ok ? EXIT_DAMAGED_FILE : exitCode;
}
