import { EtcdError, GrpcCode, ignoreLeaseNotFound, NotOwnerError } from "../errors.ts";
import type { KeptLease } from "../lease/kept-lease.ts";
import { type GraceOptions, Lease } from "../lease/lease.ts";
import { sharedAbortController } from "../node-signal.ts";
import type { CallOptions } from "../transport/channel.ts";
import type { LeaseRef } from "../types.ts";
import type { ClientView } from "../view.ts";
import { LocalMutexes } from "./local-mutex.ts";
import { Sweeper } from "./sweeper.ts";
import { orAborted, waitingFor, within } from "../transport/within.ts";
import { isTransient, retry } from "./retry.ts";
import { limitOptionsOf, checkLimitOptions, TTL_OPTIONS } from "../transport/options.ts";

/** Default session TTL in seconds, as in etcd's client. */
const TTL_S = 60;
const MS_PER_S = 1000;

/**
 * How long a recipe waits for the revocation of its lease after a failure, in ms. The caller may
 * close the client next, and a key that is left behind blocks others until the lease expires.
 */
const CLEANUP_MS = 1000;

/** The TTL of the lease that a lock, election or other recipe grants for itself. */
export interface TtlOptions {
  /** Seconds after which others take over when this process has died. Default: 60. */
  readonly ttl?: number;
}

/** How to open a session. */
export interface SessionOptions extends CallOptions, GraceOptions {
  /**
   * Seconds after which others get this session's locks when the process has died; 60 when absent.
   */
  readonly ttl?: number;
  /** Take over the lease of an earlier session, with all locks that it has. */
  readonly lease?: LeaseRef;
}

/**
 * A lease that is kept alive for as long as this process runs. Locks and leaderships belong to a
 * session and end with it.
 */
export class Session implements AsyncDisposable {
  readonly client: ClientView;
  readonly lease: KeptLease;
  /** Resolves when the session is over: with the reason when it was lost, with null otherwise. */
  readonly done: Promise<EtcdError | null>;
  /** Serializes callers in this process that contend for the same lock. */
  readonly localMutexes = new LocalMutexes();
  /** Deletes the keys of released locks that come back. */
  readonly sweeper: Sweeper;
  #isReleased = false;
  readonly #over = sharedAbortController();
  #settle!: (reason: EtcdError | null) => void;

  private constructor(client: ClientView, lease: KeptLease) {
    this.client = client;
    this.lease = lease;
    this.done = new Promise((resolve) => (this.#settle = resolve));
    this.sweeper = new Sweeper(client, lease, this.#over.signal);
    lease.on("lost", (reason) => this.#end(reason, reason));
    lease.on("closed", (reason) => this.#end(reason, reason));
    lease.released.addEventListener("abort", () =>
      this.#end(null, new EtcdError(GrpcCode.canceled, "session is closed")),
    );
  }

  /** Grants a new lease, or resumes `options.lease`. Rejects with EtcdError. */
  static async open(client: ClientView, options: SessionOptions = {}): Promise<Session> {
    const call = limitOptionsOf(options, { ttl: "other", grace: "other", lease: "other" });
    const { ttl = TTL_S, grace = 0, lease } = options;
    if (lease !== undefined && (options.ttl !== undefined || grace !== 0)) {
      throw new RangeError("a resumed lease keeps its ttl; set either a lease or a ttl, not both");
    }
    const kept =
      lease === undefined
        ? await client.lease.keep(ttl, { ...call, grace })
        : await client.lease.resume(lease, call);
    return new Session(client, kept);
  }

  /** The id of the session's lease. */
  get id(): bigint {
    return this.lease.id;
  }

  /** Why the session was lost; null while it is known to be alive, and after `close`. */
  get lost(): EtcdError | null {
    return this.lease.lost;
  }

  /**
   * Aborts with an EtcdError when the session is lost or closed, or when this process gives up its
   * lease. Work that relies on the session's locks must then stop.
   */
  get signal(): AbortSignal {
    // If the process was suspended, the lease may not have reported its loss yet.
    const { lost } = this;
    if (lost !== null) this.#end(lost, lost);
    return this.#over.signal;
  }

  /**
   * Revokes the lease, which releases all locks and leaderships. The default timeout is the lease's
   * TTL. Rejects if the cluster cannot be reached in that time.
   */
  async close(options: CallOptions = {}): Promise<void> {
    checkLimitOptions(options);
    const wasOver = this.lost !== null || this.#isReleased;
    this.release();
    if (wasOver) return;
    const { lease, platform } = this.client;
    const limits = {
      timeoutMs: this.lease.ttl * MS_PER_S,
      ...options,
      platform,
      call: "Session.close",
      explain: waitingFor("the session to close", this.client),
    };
    let attempts = 0;
    const revoke = async (signal: AbortSignal): Promise<void> => {
      attempts += 1;
      await lease.revoke(this.id, { signal }).catch((error: unknown) => {
        // An earlier attempt revoked the lease, but its response was lost.
        const isDone = error instanceof EtcdError && error.code === "LeaseNotFound";
        if (!isDone || attempts === 1) throw error;
      });
    };
    await within(limits, (signal) => retry(platform, signal, revoke));
  }

  /** Stops renewing the lease. The locks remain held until it expires. */
  release(): void {
    this.#isReleased = true;
    this.lease.release();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close().catch(ignoreLeaseNotFound);
  }

  toJSON(): { readonly id: string; readonly ttl: number } {
    return this.lease.toJSON();
  }

  #end(lost: EtcdError | null, reason: EtcdError): void {
    this.#settle(lost);
    this.#over.abort(reason);
  }
}

/**
 * Closes a session that a recipe has opened for itself. All work under its lease must have ended.
 * Rejects like `Session.close`.
 *
 * Unlike `Session.close`, it also revokes a lease that was not renewed in time, and it keeps trying
 * in the background during an outage. A cluster that recovers gives each lease its full TTL again,
 * so the keys of an abandoned lease would block all waiters for that long.
 */
export async function closeOwnSession(session: Session): Promise<void> {
  const { client } = session;
  const abandoned = Lease.abandonedOf(client.lease);
  const forget = (): void => void abandoned.delete(session.id);
  abandoned.add(session.id);
  try {
    await session[Symbol.asyncDispose]();
  } catch (error) {
    const isOutage = error instanceof EtcdError && isTransient(error);
    if (isOutage) void revokeWhenReachable(session).then(forget);
    else forget();
    throw error;
  }
  const { lost } = session;
  if (lost === null || lost.code === "LeaseNotFound") return forget();
  await waitForCleanup(client, revokeWhenReachable(session).then(forget));
}

/** Tries to revoke the session's lease until the cluster answers or the client closes. */
async function revokeWhenReachable(session: Session): Promise<void> {
  const { lease, platform, closed } = session.client;
  // A refusal is ignored: the lease is either gone already, or will expire by itself.
  await retry(platform, closed, (signal) => lease.revoke(session, { signal })).catch(() => {});
}

/** Waits for `cleanup`, but for no longer than `CLEANUP_MS`. Never rejects. */
export async function waitForCleanup(
  { platform }: ClientView,
  cleanup: Promise<void>,
): Promise<void> {
  const limits = { platform, timeoutMs: CLEANUP_MS };
  await within(limits, (signal) => orAborted(cleanup, signal)).catch(() => {});
}

/** What errors say about an acquisition, and what it does if its lease is lost while it waits. */
interface Subject {
  readonly call: string;
  readonly key: string;
  readonly what: string;
  /** Start again with a new lease. That is safe, because the caller holds nothing yet. */
  readonly requeues?: boolean;
}

/** Whether an acquisition has failed with `error` because its lease is gone. */
async function hasLostLease(
  session: Session,
  error: unknown,
  signal: AbortSignal,
): Promise<boolean> {
  const { lease, platform, closed } = session.client;
  if (signal.aborted || closed.aborted) return false;
  if (session.lost !== null) return true;
  if (!(error instanceof NotOwnerError)) {
    return error instanceof EtcdError && error.code === "LeaseNotFound";
  }
  // A waiter can see its key go before the next renewal finds the lease missing.
  return (
    (await retry(platform, signal, (own) => lease.timeToLive(session, { signal: own }))).ttl < 0
  );
}

/**
 * Opens a session for one acquisition, and closes it if `acquire` fails or returns null. Otherwise
 * the result owns the session. Revoking the lease removes all keys of the acquisition, and makes
 * the server refuse a write that arrives late.
 */
export async function withOwnSession<T>(
  client: ClientView,
  subject: Subject,
  options: TtlOptions & CallOptions,
  acquire: (session: Session, signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const { platform } = client;
  const { ttl = TTL_S, ...call } = checkLimitOptions(options, TTL_OPTIONS);
  let session: Session | undefined;
  let result: T | null = null;
  try {
    const explain = waitingFor(`${subject.what} "${subject.key}"`, client);
    const limits = { ...call, platform, explain, call: subject.call, key: subject.key };
    result = await within(limits, async (signal) => {
      const limit = call.timeoutMs === undefined ? {} : { timeoutMs: Infinity };
      session = await Session.open(client, { ttl, signal, ...limit });
      for (;;) {
        const own = session;
        try {
          return await within({ platform, signal, parent: own.signal }, (both) =>
            acquire(own, both),
          );
        } catch (error) {
          if (subject.requeues !== true || !(await hasLostLease(own, error, signal))) throw error;
        }
        own.release();
        session = await retry(platform, signal, async (attempt) => {
          // A restarted cluster may still have the lease, whose key would hold up the queue.
          await client.lease.revoke(own, { signal: attempt }).catch(ignoreLeaseNotFound);
          return Session.open(client, { ttl, signal: attempt });
        });
      }
    });
    return result;
  } finally {
    if (result === null && session !== undefined) {
      await waitForCleanup(client, closeOwnSession(session));
    }
  }
}
