import { Mutex } from "../../../client/index.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import { PROGRAM_GRACE_MS } from "../../../base/terminal/program-grace.ts";
import { fromByteString, toByteString } from "../../../base/text.ts";
import { saturated } from "../command/key-args.ts";
import type { Command, Invocation } from "../io.ts";
import { printAndHold, warnOfLoss, withOwner } from "./owned.ts";

/** The lease outlasts `--ttl` by the time until SIGKILL, and a second for that to take effect. */
const JOB_GRACE_S = PROGRAM_GRACE_MS / 1000 + 1;

const LOST_TEXT =
  "the lock was lost while the program ran, so the program may not have finished. " +
  "To outlast longer outages, raise --ttl";

function runLock(invocation: Invocation): Promise<number> {
  const { args, flags, io } = invocation;
  const [name, ...command] = args;
  if (name === undefined) {
    const text = "lock takes a lock name argument and an optional command to execute";
    throw new ToolError(Exit.badArgs, text);
  }
  const ttl = saturated(flags.number("ttl"));
  const grace = command.length === 0 ? 0 : JOB_GRACE_S;
  return withOwner(invocation, { ttl, grace }, async (session, context) => {
    const lock = await new Mutex(session, fromByteString(name)).lock({
      signal: context.interrupted,
    });
    warnOfLoss(io, lock);
    if (command.length === 0) return printAndHold(lock, context, "session expired");
    const env = {
      ETCD_LOCK_KEY: toByteString(lock.key),
      // As in etcdctl, this is a revision to read at. After a wait it is not that of the key.
      ETCD_LOCK_REV: String(lock.header.revision),
      ETCD_LOCK_CREATE_REV: String(lock.revision),
    };
    lock.signal.throwIfAborted();
    // Ctrl-C interrupts the program, too; the lock is held until the program has ended.
    const { exitCode, error } = await io.runProgram(command, env, lock.signal);
    if (lock.signal.aborted) throw new ToolError(Exit.error, LOST_TEXT);
    if (error !== "") throw new ToolError(exitCode, error);
  });
}

/**
 * The command `lock`. A lost lock ends the program, and on Linux its descendants. So does a hangup,
 * except under `nohup`. Only SIGKILL ends skeinctl before its program.
 */
export const LOCK: Command = {
  name: "lock",
  args: "<lockname> [-- program arg1 arg2 ...]",
  summary: "Holds a named lock until it is interrupted, or while a program runs",
  examples: [
    "# Hold the lock until Ctrl-C.",
    "skeinctl lock job",
    "# Hold it while a program runs.",
    "skeinctl lock job -- ./backup.sh",
  ],
  group: "Concurrency commands",
  flags: [
    {
      name: "ttl",
      type: "int",
      fallback: "10",
      usage: "session TTL in seconds; a crash or an outage that long loses the lock",
    },
  ],
  run: runLock,
};
