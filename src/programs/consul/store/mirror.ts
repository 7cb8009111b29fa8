// Keeps the state up to date, and knows whether it is.

import { EtcdError } from "../../../client/index.ts";
import { pause } from "../../../client/transport/pause.ts";
import { HttpError } from "../../../edge/http/exchange.ts";
import { backoffMs, POLL_MS, RETRY_MS } from "../../../platform/sched/retry.ts";
import { isRefused } from "../../common/tokens.ts";
import { CALL_TIMEOUT_MS, type FollowOptions, startEpoch } from "./follower.ts";
import { type StateChange, StateFollower } from "./follower.ts";
import { ConsulState } from "./state.ts";
import { clusterKey, EPOCH } from "./tables.ts";

/** An idle mirror confirms its state this often. */
const HEARTBEAT_MS = 1000;
/** A read or a watch that makes no progress for this long is tried at another member. */
const ATTEMPT_MS = 1500;
/**
 * Without a confirmation for this long, the mirror is cut off. That outlasts an election, but the
 * holder of a lock hears of it before the lease of this agent can expire.
 */
const CUT_OFF_MS = 5000;
/** What to do if the cluster refuses the agent's own user. */
export const RIGHTS_REMEDY =
  "give skein consul a --user that may read and write --prefix and --registry-prefix";
const NO_PROGRESS =
  "the watch makes no progress; if --endpoints names etcd's gRPC proxy, name the members instead";
const EVERYTHING: StateChange = { entries: [], topics: null };

/** The newest known state. It stays readable while the cluster cannot be reached. */
export class ConsulMirror {
  /** Is replaced after a gap in the watch, so do not keep it across an `await`. */
  state = new ConsulState();
  /** Each is called after every change, and when the mirror becomes cut off. */
  readonly listeners = new Set<(change: StateChange) => void>();
  /** The end of the last outage, by `nowMs`. Nobody could renew anything during the outage. */
  reachableSinceMs = 0;
  readonly #options: FollowOptions;
  readonly #waiters = new Set<() => void>();
  #follower: StateFollower | null = null;
  /** Confirmations are numbered: the last that was started, asked for, and completed. */
  readonly #rounds = { started: 0, wanted: 0, confirmed: 0 };
  #confirmedMs = -Infinity;
  #cutOffTimer = 0;
  #failure = "it has not answered yet";

  constructor(options: FollowOptions) {
    this.#options = options;
    // A restore restarts all members, so one connection that stays open rules it out. Without
    // such a connection, a revision may belong to another history, and the watch must not resume.
    const connected = new Set<string>();
    options.client.on("connected", ({ endpoint }) => void connected.add(endpoint));
    options.client.on("disconnected", ({ endpoint }) => {
      if (!connected.delete(endpoint) || connected.size > 0) return;
      this.#follower?.stop(new Error("all connections to it were lost"));
    });
  }

  /** The time since the state was last known to be current; Infinity before it is loaded. */
  get ageMs(): number {
    return this.#options.client.platform.monotonicMs() - this.#confirmedMs;
  }

  /** Why the mirror is cut off; null if it is not. */
  get problem(): string | null {
    return this.ageMs < CUT_OFF_MS ? null : this.unavailable().message;
  }

  /** The error for a request that needs the current state. Clients know its first words. */
  unavailable(): HttpError {
    return new HttpError(500, `No cluster leader: cannot follow the cluster: ${this.#failure}`);
  }

  /** Waits until the state has every write that was complete before this call. @throws HttpError */
  async sync(): Promise<void> {
    const rounds = this.#rounds;
    const round = rounds.started + 1;
    if (rounds.wanted < round) {
      rounds.wanted = round;
      this.#wake();
    }
    const isCutOff = rounds.confirmed > 0 && this.problem !== null;
    const limitMs = isCutOff ? ATTEMPT_MS : CALL_TIMEOUT_MS;
    if (!(await this.#until(() => rounds.confirmed >= round, limitMs))) throw this.unavailable();
  }

  /** Waits a short time for the events of a write, so that stale reads and DNS show it too. */
  async expect(revision: number): Promise<void> {
    await this.#until(() => this.state.revision >= revision, ATTEMPT_MS);
  }

  /** Follows the cluster until the client is closed. */
  async run(onReload: (reason: string) => void): Promise<void> {
    const { platform, closed } = this.#options.client;
    closed.addEventListener("abort", () => this.#follower?.stop(closed.reason));
    for (let failures = 0; !closed.aborted; failures++) {
      const follower = (this.#follower = new StateFollower(this.#options));
      follower.signal.addEventListener("abort", () => this.#wake());
      await this.#follow(follower).catch((error: unknown) => follower.stop(error));
      this.#fail(follower.signal.reason as Error);
      if (!closed.aborted) onReload(this.#failure);
      if (this.state === follower.state) failures = 0;
      await pause(platform, backoffMs("connection", failures), closed);
    }
    platform.cancelTimer(this.#cutOffTimer);
  }

  async #follow(follower: StateFollower): Promise<void> {
    const { platform } = this.#options.client;
    const { signal, state } = follower;
    const rounds = this.#rounds;
    await follower.load(this.state);
    signal.throwIfAborted();
    await startEpoch(this.#options);
    follower.watch((change) => {
      if (this.state === state && change.entries.length > 0) this.#tell(change);
      this.#wake();
    });
    while (!signal.aborted) {
      const [round, startMs] = [++rounds.started, platform.monotonicMs()];
      try {
        await this.#catchUp(follower);
      } catch (error) {
        if (!(error instanceof EtcdError)) throw error;
        this.#fail(error);
        await pause(
          platform,
          isRefused(error) ? RETRY_MS.configuration : RETRY_MS.unavailable,
          signal,
        );
        continue;
      }
      rounds.confirmed = round;
      this.#publish(state, startMs);
      await this.#until(() => rounds.wanted > round || signal.aborted, HEARTBEAT_MS);
    }
  }

  /** Makes a linearizable read, and waits until the watches have reached its revision. */
  async #catchUp(follower: StateFollower): Promise<void> {
    const { client, prefixes } = this.#options;
    const { signal, state } = follower;
    const known = state.revision;
    const limits = { signal, timeoutMs: ATTEMPT_MS };
    const { header, kvs } = await client.kv.range(clusterKey(prefixes, EPOCH.dir), limits);
    const isDone = (): boolean => follower.commonRevision >= header.revision || signal.aborted;
    for (let waitMs: number = POLL_MS.leader; !isDone();) {
      const before = follower.commonRevision;
      client.requestWatchProgress();
      await this.#until(isDone, waitMs);
      if (follower.commonRevision > before) continue;
      waitMs *= 2;
      if (waitMs > 2 * CALL_TIMEOUT_MS) throw new Error(NO_PROGRESS);
      if (waitMs > ATTEMPT_MS / 2) follower.reopen(header.revision);
    }
    signal.throwIfAborted();
    // Behind a proxy, a restore closes no connection.
    const hasLaterEpoch = state.revisionOf(EPOCH.dir) > header.revision;
    const hasSameEpoch = kvs[0]?.text() === JSON.stringify(state.get(EPOCH.dir)?.record ?? null);
    if (header.revision < known || !(hasLaterEpoch || hasSameEpoch)) {
      throw new Error("it was restored or replaced");
    }
  }

  #publish(state: ConsulState, confirmedMs: number): void {
    const { client, nowMs } = this.#options;
    if (this.ageMs >= CUT_OFF_MS) this.reachableSinceMs = nowMs();
    this.#confirmedMs = confirmedMs;
    this.#failure = "it does not answer in time";
    client.platform.cancelTimer(this.#cutOffTimer);
    this.#cutOffTimer = client.platform.startTimer(CUT_OFF_MS + POLL_MS.leader, () =>
      this.#tell(EVERYTHING),
    );
    if (this.state !== state) {
      this.state = state;
      this.#tell(EVERYTHING);
    }
    this.#wake();
  }

  #fail(error: Error): void {
    this.#failure = isRefused(error) ? `${error.message}; ${RIGHTS_REMEDY}` : error.message;
  }

  #tell(change: StateChange): void {
    for (const listener of this.listeners) listener(change);
  }

  #wake(): void {
    for (const waiter of this.#waiters) waiter();
  }

  /** Resolves with true when `condition` holds after a `#wake`, or with false at the time limit. */
  async #until(condition: () => boolean, limitMs: number): Promise<boolean> {
    if (condition()) return true;
    const { platform } = this.#options.client;
    const { promise, resolve } = Promise.withResolvers<void>();
    const waiter = (): void => (condition() ? resolve() : undefined);
    const timer = platform.startTimer(limitMs, resolve);
    this.#waiters.add(waiter);
    await promise;
    this.#waiters.delete(waiter);
    platform.cancelTimer(timer);
    return condition();
  }
}
