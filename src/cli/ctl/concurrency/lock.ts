import { EtcdError, Mutex, type Session } from "../../../client/index.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import { fromByteString, toByteString } from "../../../base/text.ts";
import { saturated } from "../command/key-args.ts";
import type { Command, Invocation, Io } from "../io.ts";
import { printAndHold, warnOfLostKey, withOwner } from "./owned.ts";

/** The pause between two renewals of a session that counts as lost, as in etcd's client. */
const RENEWAL_PAUSE_MS = 500;

/**
 * A session counts as lost as soon as its lease may have expired, and is then not renewed. But a
 * job goes on. So this renews the lease until the job has `ended`, or the lease is really gone.
 */
export async function renewAfterLoss(
  session: Session,
  io: Pick<Io, "sleep">,
  ended: AbortSignal,
): Promise<void> {
  await session.done;
  const options = { signal: ended, timeoutMs: session.lease.ttl * 1000 };
  while (!ended.aborted) {
    try {
      await session.client.lease.keepAliveOnce(session.id, options);
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      if (error.code === "LeaseNotFound" || ended.aborted) return;
    }
    await io.sleep(RENEWAL_PAUSE_MS);
  }
}

/**
 * Revokes the lease that `renewAfterLoss` has kept alive, which closing a lost session does not do.
 * If that fails, the lease expires by itself.
 */
export async function revokeAfterLoss({ lost, client, id, lease }: Session): Promise<void> {
  if (lost === null) return;
  await client.lease.revoke(id, { timeoutMs: lease.ttl * 1000 }).catch((error: unknown) => {
    if (!(error instanceof EtcdError)) throw error;
  });
}

function runLock(invocation: Invocation): Promise<number> {
  const { args, flags, io } = invocation;
  const [name, ...command] = args;
  if (name === undefined) {
    const text = "lock takes a lock name argument and an optional command to execute";
    throw new ToolError(Exit.badArgs, text);
  }
  return withOwner(invocation, saturated(flags.number("ttl")), async (session, context) => {
    const lock = await new Mutex(session, fromByteString(name)).lock({
      signal: context.interrupted,
    });
    warnOfLostKey(io, lock);
    if (command.length === 0) return printAndHold(lock.key, session, context, "session expired");
    const job = new AbortController();
    void renewAfterLoss(session, io, job.signal);
    // Ctrl-C interrupts the program, too; the lock is held until the program has ended.
    const { exitCode, error } = await io.runProgram(command, {
      ETCD_LOCK_KEY: toByteString(lock.key),
      ETCD_LOCK_REV: String(lock.header.revision),
    });
    job.abort();
    await revokeAfterLoss(session);
    if (error !== "") throw new ToolError(exitCode, error);
  });
}

/** The command `lock`. */
export const LOCK: Command = {
  name: "lock",
  args: "<lockname> [-- program arg1 arg2 ...]",
  summary: "Holds a named lock until it is interrupted, or while a program runs",
  group: "Concurrency commands",
  flags: [
    {
      name: "ttl",
      type: "int",
      fallback: "10",
      usage: "session TTL in seconds; the lock expires that long after a crash",
    },
  ],
  run: runLock,
};
