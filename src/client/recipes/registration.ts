import { positive, wrongType } from "../arguments.ts";
import { ATTEMPT_MS } from "../concurrency/retry.ts";
import { closeOwnSession, Session } from "../concurrency/session.ts";
import { EtcdError } from "../errors.ts";
import { compare, type Condition, ops } from "../ops.ts";
import type { CallOptions } from "../transport/channel.ts";
import { pause } from "../transport/pause.ts";
import { orAborted, within } from "../transport/within.ts";
import type { ClientView } from "../view.ts";
import { type BackgroundOptions, reporter } from "./live.ts";
import { failureOf } from "./verdict.ts";

/** Outlasts an election, but clients soon stop calling a dead instance. */
const TTL_S = 10;
/** A third of the default TTL, like the renewals. */
const CHECK_INTERVAL_MS = 3000;
/** A single failed check is often only a pause of the instance. */
const FAILURES_MAX = 2;
/** The message of a failed check may contain a whole response. */
const REASON_CHARACTERS_MAX = 300;

export interface HealthOptions extends BackgroundOptions {
  /** Seconds after which the instance is removed when this process has died. Default: 10. */
  readonly ttl?: number;
  /**
   * A health check. It fails if it throws, if it returns false, an error or a result such as
   * `{ ok: false }`, or if it takes longer than the interval, which aborts `signal`.
   */
  readonly check?: (signal: AbortSignal) => unknown;
  /** Pause between checks, in ms. Default: 3000. */
  readonly checkIntervalMs?: number;
  /** Failed checks in a row that remove the instance. One success restores it. Default: 2. */
  readonly failuresMax?: number;
}

/**
 * - `reconnecting`: the lease was lost, and the instance is listed again as soon as possible.
 * - `replaced`: a later registration has this id. The instance is listed again if that one ends.
 */
export type RegistrationStatus =
  | "registered"
  | "unhealthy"
  | "reconnecting"
  | "replaced"
  | "closed";

interface Entry {
  readonly key: string;
  readonly value: string;
  /** Holds `{"address":…,"error":…}` while the instance is unhealthy. */
  readonly failureKey: string;
  readonly address: string;
}

/**
 * Keeps an instance listed while it is healthy, and restores its key if the lease expired or the
 * key was deleted. The key is only ever removed by revoking its lease. So a process that stops
 * cannot remove a successor with the same id.
 */
export class Registration implements AsyncDisposable {
  readonly #client: ClientView;
  readonly #entry: Entry;
  readonly #options: HealthOptions;
  readonly #report: (error: unknown) => void;
  readonly #ttl: number;
  readonly #intervalMs: number;
  readonly #failuresMax: number;
  readonly #closing = new AbortController();
  #running: Promise<void> = Promise.resolve();
  #session: Session | null = null;
  /** Earlier sessions that were lost. The key may still be attached to one of their leases. */
  readonly #lostSessions: Session[] = [];
  /** The key for which `#session` was opened. */
  #sessionKey = "";
  /** The value that was written with `#session`, if any. */
  #written: string | null = null;
  /** Only the first listing may overwrite the key of another registration. */
  #wasListed = false;
  #isReplaced = false;
  #reason = "";
  #failures: number;

  private constructor(client: ClientView, entry: Entry, options: HealthOptions) {
    const { check } = options;
    if (check !== undefined && typeof check !== "function")
      throw wrongType("check", "a function", check);
    this.#client = client;
    this.#entry = entry;
    this.#options = options;
    this.#report = reporter(client, { recipe: "Registration", key: entry.key }, options);
    this.#ttl = positive(options.ttl ?? TTL_S, "ttl");
    this.#intervalMs = positive(options.checkIntervalMs ?? CHECK_INTERVAL_MS, "checkIntervalMs");
    this.#failuresMax = positive(options.failuresMax ?? FAILURES_MAX, "failuresMax");
    // An instance is unhealthy until its first check passes.
    this.#failures = this.#failuresMax;
  }

  /** Use `Registry.register`. */
  static async open(
    client: ClientView,
    entry: Entry,
    options: HealthOptions & CallOptions,
  ): Promise<Registration> {
    const registration = new Registration(client, entry, options);
    const { platform, closed } = client;
    const { signal } = options;
    try {
      await within({ platform, parent: closed, ...(signal && { signal }) }, (own) =>
        registration.#check(own),
      );
      if (registration.#isHealthy) await registration.#publish(limitsOf(options));
    } catch (error) {
      registration.#withdraw().catch(() => {});
      throw error;
    }
    const limits = { platform, parent: closed, signal: registration.#closing.signal };
    registration.#running = within(limits, (own) => registration.#run(own)).catch(() => {});
    return registration;
  }

  /** The instance's key in the cluster. */
  get key(): string {
    return this.#entry.key;
  }

  get status(): RegistrationStatus {
    if (this.#closing.signal.aborted || this.#client.closed.aborted) return "closed";
    if (!this.#isHealthy) return "unhealthy";
    if (this.#isReplaced) return "replaced";
    return this.#written === this.#entry.value && this.#session?.signal.aborted === false
      ? "registered"
      : "reconnecting";
  }

  /**
   * Removes the instance. Call it before closing the client, or the instance stays listed for its
   * TTL. Rejects if the cluster cannot be reached within the TTL. Idempotent.
   */
  close(): Promise<void> {
    if (!this.#closing.signal.aborted) {
      this.#closing.abort();
      this.#running = this.#running.then(() => this.#withdraw());
    }
    return this.#running;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  get #isHealthy(): boolean {
    return this.#failures < this.#failuresMax;
  }

  async #run(signal: AbortSignal): Promise<void> {
    const onError = (error: unknown): void => {
      if (!signal.aborted) this.#report(error);
    };
    if (!this.#isHealthy) await this.#publish({ signal, timeoutMs: ATTEMPT_MS }).catch(onError);
    for (;;) {
      await pause(this.#client.platform, this.#intervalMs, signal);
      if (signal.aborted) return;
      try {
        await this.#check(signal);
        await this.#publish({ signal, timeoutMs: ATTEMPT_MS });
      } catch (error) {
        onError(error);
      }
    }
  }

  /** Runs the health check. Rejects only when `parent` aborts. */
  async #check(parent: AbortSignal): Promise<void> {
    const { platform } = this.#client;
    const explain = (): string => `waiting for the health check of ${this.key}`;
    try {
      await within({ platform, parent, timeoutMs: this.#intervalMs, explain }, async (signal) => {
        const result: unknown = await orAborted(
          Promise.resolve(this.#options.check?.(signal)),
          signal,
        );
        const failure = failureOf(result);
        if (failure !== null) {
          const { status } = result as { status?: unknown };
          const detail = typeof status === "number" ? ` with status ${status}` : "";
          throw new Error(
            `the health check of ${this.key} failed${detail}${failure && `: ${failure}`}`,
          );
        }
      });
      this.#failures = 0;
    } catch (error) {
      parent.throwIfAborted();
      this.#failures += 1;
      this.#reason = reasonOf(error);
      this.#report(error);
    }
  }

  /**
   * Makes sure that the instance's key exists, or its failure key while it is unhealthy. A key that
   * a successor has overwritten is left alone.
   */
  async #publish(options: CallOptions): Promise<void> {
    const { failureKey, address } = this.#entry;
    const { key, value } = this.#isHealthy
      ? this.#entry
      : { key: failureKey, value: JSON.stringify({ address, error: this.#reason }) };
    if (key !== this.#sessionKey) await this.#withdraw();
    if (this.#session?.signal.aborted !== false) {
      this.#written = null;
      this.#sessionKey = key;
      if (this.#session !== null) this.#lostSessions.push(this.#session);
      this.#session = null;
      this.#session = await Session.open(this.#client, { ...options, ttl: this.#ttl });
    }
    const session = this.#session;
    const conditions: Condition[] = [];
    if (this.#wasListed) {
      const stored = await this.#client.kv.get(key, options);
      const isOwn = [session, ...this.#lostSessions].some(({ id }) => id === stored?.lease);
      // A successor has a lease. A key without one is a copy, as from a mirror.
      this.#isReplaced = (stored?.lease ?? 0n) !== 0n && !isOwn && key === this.key;
      if (this.#written === value && stored?.lease === session.id) return;
      conditions.push(compare.modRevision(key, "=", stored?.modRevision ?? 0));
    }
    this.#written = null;
    if (!this.#isReplaced) {
      const parts = { compare: conditions, success: [ops.put(key, value, { lease: session })] };
      const { succeeded } = await this.#client.kv.runTxn(parts, options).catch((error: unknown) => {
        if (error instanceof EtcdError && error.code === "LeaseNotFound") session.release();
        throw error;
      });
      if (!succeeded) return;
      this.#written = value;
      this.#wasListed ||= key === this.key;
    }
    // The key has none of these leases now, so their revocation does not interrupt the listing.
    await Promise.all(this.#lostSessions.splice(0).map(closeOwnSession));
  }

  async #withdraw(): Promise<void> {
    const sessions = this.#lostSessions.splice(0);
    if (this.#session !== null) sessions.push(this.#session);
    this.#session = null;
    await Promise.all(sessions.map(closeOwnSession));
  }
}

/** `fetch` says only "fetch failed", and has the reason in `cause`. */
function reasonOf(error: unknown): string {
  const parts = error instanceof Error ? [error, error.cause] : [error];
  return parts
    .map((part) => (part instanceof Error ? part.message : part))
    .filter((part) => typeof part === "string" && part !== "")
    .join(": ")
    .slice(0, REASON_CHARACTERS_MAX);
}

/** Only the limits: a registration's `id` and `ttl` mean something else to `grant` and `put`. */
function limitsOf({ signal, timeoutMs }: CallOptions): CallOptions {
  return { ...(signal && { signal }), ...(timeoutMs !== undefined && { timeoutMs }) };
}
