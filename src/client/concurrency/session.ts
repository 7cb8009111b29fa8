import { EtcdError, GrpcCode } from "../errors.ts";
import type { KeptLease } from "../lease/kept-lease.ts";
import type { CallOptions } from "../transport/channel.ts";
import type { ClientView } from "../view.ts";
import { Turns } from "./local-mutex.ts";
import { within } from "../transport/within.ts";
import { retry } from "./retry.ts";

/** After this time a dead client's locks are free for others; etcd's default. */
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
 * The life of this process as the cluster sees it: a lease that is kept alive. Locks and
 * leaderships belong to a session and end with it.
 */
export class Session implements AsyncDisposable {
  readonly client: ClientView;
  readonly lease: KeptLease;
  /** Resolves when the session is over: with the reason when it was lost, with null otherwise. */
  readonly done: Promise<EtcdError | null>;
  /** Keeps apart the callers in this process that want the same lock. */
  readonly turns = new Turns();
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

  /** Grants its lease, or goes on with the one that is given. Rejects with EtcdError. */
  static async open(client: ClientView, options: SessionOptions = {}): Promise<Session> {
    const { ttl = TTL_S, lease, ...call } = options;
    const kept =
      lease === undefined
        ? await client.lease.keep(ttl, call)
        : await client.lease.resume(lease, call);
    return new Session(client, kept);
  }

  /** Id of its lease: the name by which the cluster knows it. */
  get id(): bigint {
    return this.lease.id;
  }

  /** Why the session may be over; null while it surely exists, and after it was closed. */
  get lost(): EtcdError | null {
    return this.lease.lost;
  }

  /**
   * Fires when the session is over, lost or closed: whatever relies on its locks must stop then.
   * Its reason is an EtcdError.
   */
  get signal(): AbortSignal {
    // If the process was suspended, the lease may not have reported its loss yet.
    const { lost } = this;
    if (lost !== null) this.#end(lost, lost);
    return this.#over.signal;
  }

  /**
   * Ends the session at once, with its locks and leaderships. Tries for as long as the lease lasts,
   * unless a limit is given, and rejects when the cluster could not be reached.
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
        // The attempt before had no answer, but did it.
        const isDone = error instanceof EtcdError && error.code === "LeaseNotFound";
        if (!isDone || attempts === 1) throw error;
      });
    };
    await within(limits, (signal) => retry(platform, signal, revoke));
  }

  /** Stops renewing the lease: the locks stay for the rest of its time. */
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
