import { EtcdError, GrpcCode } from "../errors.ts";
import type { KeptLease } from "../lease/kept-lease.ts";
import type { CallOptions } from "../transport/channel.ts";
import type { ClientView } from "../view.ts";
import { LocalMutexes } from "./local-mutex.ts";
import { within } from "../transport/within.ts";
import { retry } from "./retry.ts";

/** Default session TTL in seconds, as in etcd's client. */
const TTL_S = 60;
const MS_PER_S = 1000;

/** How to open a session. */
export interface SessionOptions extends CallOptions {
  /**
   * Seconds after which others get this session's locks when the process has died; 60 when absent.
   */
  readonly ttl?: number;
  /** Take over the lease of an earlier session, with all locks that it has. */
  readonly lease?: bigint;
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
  readonly #over = new AbortController();
  readonly #settle: (reason: EtcdError | null) => void;

  private constructor(client: ClientView, lease: KeptLease) {
    this.client = client;
    this.lease = lease;
    const { promise, resolve } = Promise.withResolvers<EtcdError | null>();
    this.done = promise;
    this.#settle = resolve;
    lease.on("lost", (reason) => this.#end(reason, reason));
  }

  /** Grants a new lease, or resumes `options.lease`. Rejects with EtcdError. */
  static async open(client: ClientView, options: SessionOptions = {}): Promise<Session> {
    const { ttl = TTL_S, lease, ...call } = options;
    const kept =
      lease === undefined
        ? await client.lease.keep(ttl, call)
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
   * Aborts with an EtcdError when the session is lost or closed. Work that relies on the session's
   * locks must then stop.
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
    const wasOver = this.signal.aborted;
    this.release();
    if (wasOver) return;
    const { lease, platform } = this.client;
    const limits = { timeoutMs: this.lease.ttl * MS_PER_S, ...options, platform };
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
    this.lease.release();
    this.#end(null, new EtcdError(GrpcCode.canceled, "session is closed"));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #end(lost: EtcdError | null, reason: EtcdError): void {
    this.#settle(lost);
    this.#over.abort(reason);
  }
}
