import { closeOwnSession } from "../../../client/concurrency/session.ts";
import { ignoreLeaseNotFound } from "../../../client/errors.ts";
import { EtcdError, GrpcCode, NotOwnerError, Session } from "../../../client/index.ts";
import type { Client } from "../../../client/index.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import { errorText, withSession } from "../command/session.ts";
import type { Invocation, Io } from "../io.ts";
import { log } from "../log.ts";
import type { Printer } from "../print/printer.ts";

/** The state that `lock` and `elect` share. */
export interface Context {
  readonly client: Client;
  readonly printer: Printer;
  /** Aborted when the user wants to end the tool. */
  readonly interrupted: AbortSignal;
}

/** A lock or a leadership. Its signal aborts as soon as it may be lost. */
interface Held {
  readonly key: string;
  readonly signal: AbortSignal;
}

/** Runs `work` with a client. Errors of the client end the tool. */
export function withContext(
  invocation: Invocation,
  work: (context: Context, timeoutMs: number) => Promise<void>,
): Promise<number> {
  const { io } = invocation;
  return withSession(invocation, async ({ printer, timeoutMs, client }) => {
    const interrupted = io.interruption();
    try {
      const connected = await client();
      await work({ client: connected, printer, interrupted }, timeoutMs);
    } catch (error) {
      if (error instanceof ToolError) throw error;
      const text = error instanceof NotOwnerError ? error.message : errorText(error);
      throw new ToolError(Exit.error, text, { cause: error });
    }
    return Exit.ok;
  });
}

/**
 * Like `withContext`, with a session. Closing the session afterwards releases its
 * locks and leaderships.
 */
export function withOwner(
  invocation: Invocation,
  { ttl, grace }: { readonly ttl: number; readonly grace: number },
  work: (session: Session, context: Context) => Promise<void>,
): Promise<number> {
  return withContext(invocation, async (context, timeoutMs) => {
    invocation.io.protectRenewals?.();
    const session = await Session.open(context.client, { ttl, grace, signal: context.interrupted });
    // A cluster that recovers gives a lost lease its full TTL again, which would block others.
    const close = (): Promise<void> =>
      session.lost === null ? session.close({ timeoutMs }) : closeOwnSession(session);
    try {
      await work(session, context);
    } catch (error) {
      await close().catch(ignoreLeaseNotFound);
      throw error;
    }
    await close();
  });
}

/** Logs why a lock or a leadership was lost. */
export function warnOfLoss(io: Io, { signal }: Held): void {
  signal.addEventListener("abort", () => {
    const reason = signal.reason as Error;
    if (reason instanceof EtcdError && reason.grpcCode === GrpcCode.canceled) return;
    log(io, "warn", "the key was lost, and another process can take its place", {
      error: reason.message,
    });
  });
}

/**
 * Prints the owner key and waits for an interrupt.
 * @throws ToolError if the key or its session is lost first.
 */
export async function printAndHold(
  { key, signal }: Held,
  { client, printer, interrupted }: Context,
  whenLost: string,
): Promise<void> {
  const over = AbortSignal.any([interrupted, signal]);
  printer.get(await client.kv.range(key, { signal: over }));
  if (!over.aborted) await new Promise((resolve) => over.addEventListener("abort", resolve));
  if (!interrupted.aborted) throw new ToolError(Exit.error, whenLost);
}
