// Keeps the state up to date, and knows whether it is.

import { compare, EtcdError, ops } from "../../../client/index.ts";
import { HttpError } from "../../../edge/http/exchange.ts";
import type { Logger } from "../../../platform/logger.ts";
import { POLL_MS, RETRY_MS } from "../../../platform/sched/retry.ts";
import { describeBug, isBug } from "../../common/follow/failure.ts";
import { ATTEMPT_MS } from "../../common/follow/follower.ts";
import { FollowLoop } from "../../common/follow/loop.ts";
import { isRefused } from "../../common/tokens.ts";
import { CALL_TIMEOUT_MS, type FollowOptions, markHistory } from "./follower.ts";
import { raiseFloor, type StateChange, StateFollower } from "./follower.ts";
import { handoverPages, hasSameAnswers, isHandedOver, runningAgents } from "./handover.ts";
import { ConsulState } from "./state.ts";
import {
  clusterKey,
  HISTORY_MARK,
  HANDOVER,
  keyIn,
  nodeKey,
  RENEWALS,
  SESSIONS,
} from "./tables.ts";

/** An idle mirror confirms its state this often. */
const HEARTBEAT_MS = 1000;
/**
 * Without a confirmation for this long, the mirror is cut off. That outlasts an election, but the
 * holder of a lock hears of it before the lease of this agent can expire.
 */
const CUT_OFF_MS = 5000;
/** A new agent waits this long for a handover. The running agents try in turn, the oldest first. */
const HANDOVER_MS = 3000;
const HANDOVER_TURN_MS = 300;
/** What to do if the cluster refuses the agent's own user. */
export const RIGHTS_REMEDY =
  "give skein consul a --user that may read and write --prefix and --registry-prefix";
const EVERYTHING: StateChange = { entries: [], topics: null };

/** The newest known state. It stays readable while the cluster cannot be reached. */
export class ConsulMirror {
  /** Is replaced after a gap in the watch, so do not keep it across an `await`. */
  state = new ConsulState();
  /** Each is called after every change, and when the mirror becomes cut off. */
  readonly listeners = new Set<(change: StateChange) => void>();
  /** The end of the last outage, by `nowMs`. Nobody could renew anything during the outage. */
  reachableSinceMs = 0;
  /** True if the cluster has answered with other records, which will soon replace `state`. */
  isSuperseded = false;
  readonly #options: FollowOptions;
  readonly #waiters = new Set<() => void>();
  readonly #loop: FollowLoop;
  /** Confirmations are numbered: the last that was started, asked for, and completed. */
  readonly #rounds = { started: 0, wanted: 0, confirmed: 0 };
  #confirmedMs = -Infinity;
  #cutOffTimer = 0;
  #isHandingOver = false;
  #isStarting = true;
  #mayLackRenewals = false;
  #failure = outage("it has not answered yet");
  #hasFailed = false;

  constructor(options: FollowOptions, logger: Logger) {
    this.#options = options;
    this.#loop = new FollowLoop(options.client, logger);
  }

  /** The time since the state was last known to be current; Infinity if it never was. */
  get ageMs(): number {
    return this.#options.client.platform.monotonicMs() - this.#confirmedMs;
  }

  /** False until some member has sent all records. */
  get isLoaded(): boolean {
    return this.state.revision > 0;
  }

  /** True if a confirmation is overdue. This is the first sign of an outage. */
  get isLate(): boolean {
    return this.ageMs > HEARTBEAT_MS + ATTEMPT_MS;
  }

  /** Why the mirror is cut off; null if it is not. */
  get problem(): string | null {
    return this.ageMs < CUT_OFF_MS ? null : this.unavailable().message;
  }

  /** The error for a request that needs the current state. */
  unavailable(): HttpError {
    return new HttpError(500, this.#failure);
  }

  /** Waits until the state has every write that was complete before this call. @throws HttpError */
  async sync(): Promise<void> {
    const rounds = this.#rounds;
    const round = rounds.started + 1;
    if (rounds.wanted < round) {
      rounds.wanted = round;
      this.#wake();
    }
    const isCutOff = (this.isLoaded || !this.#isStarting) && this.problem !== null;
    const limitMs = isCutOff ? ATTEMPT_MS : CALL_TIMEOUT_MS;
    if (!(await this.#until(() => rounds.confirmed >= round, limitMs))) throw this.unavailable();
  }

  /** Waits for the first state, which may be stale, or until a time limit. */
  async firstState(): Promise<void> {
    await this.#until(() => this.isLoaded, CALL_TIMEOUT_MS);
    this.#isStarting = false;
    // A cluster that was only slow gets the time to confirm the state.
    if (this.isLoaded) await this.#until(() => this.problem === null, ATTEMPT_MS);
  }

  /** Waits a short time for the events of a write, so that stale reads and DNS show it too. */
  async expect(revision: number): Promise<void> {
    await this.#until(() => this.state.revision >= revision, ATTEMPT_MS);
  }

  /** Follows the cluster until the client is closed. */
  async run(onReload: (reason: string) => void): Promise<void> {
    await this.#loop.run({
      newLink: () => new StateFollower(this.#options),
      follow: (follower) => this.#follow(follower),
      onFailure: (reason) => {
        this.#hasFailed = true;
        this.#fail(reason);
        if (!isBug(reason)) onReload(explain(reason as Error));
      },
    });
    this.#options.client.platform.cancelTimer(this.#cutOffTimer);
  }

  #hasQuorum(): Promise<boolean> {
    const { client, prefixes } = this.#options;
    return client.kv.range(clusterKey(prefixes, HISTORY_MARK.dir), { timeoutMs: ATTEMPT_MS }).then(
      () => true,
      () => false,
    );
  }

  /** Reads the records of any one member, for DNS and stale reads. */
  async #loadStale(): Promise<void> {
    const follower = new StateFollower(this.#options);
    await follower.load(this.state, true).catch(follower.end);
    const reason: unknown = follower.signal.reason;
    if (reason instanceof EtcdError) return this.#fail(reason);
    follower.signal.throwIfAborted();
    this.state = follower.state;
    this.state.floor = this.state.revision;
    this.#tell(EVERYTHING);
    this.#wake();
  }

  async #follow(follower: StateFollower): Promise<void> {
    const { platform } = this.#options.client;
    const { signal, state } = follower;
    const rounds = this.#rounds;
    signal.addEventListener("abort", () => this.#wake());
    if (!this.isLoaded && (this.#hasFailed || !(await this.#hasQuorum()))) await this.#loadStale();
    await follower.load(this.state);
    signal.throwIfAborted();
    this.#mayLackRenewals ||= mayLackRenewals(this.state, state);
    const knowsIndexes = hasSameAnswers(this.state, state);
    this.isSuperseded = !knowsIndexes;
    if (knowsIndexes) state.addRemovals(this.state.removals());
    const marked = await markHistory(this.#options);
    follower.watch((change) => {
      if (this.state === state && change.entries.length > 0) this.#tell(change);
      if (this.state === state) void this.#handOver(follower);
      this.#wake();
    });
    if (!knowsIndexes) await this.#awaitHandover(follower, marked);
    while (!signal.aborted) {
      const round = ++rounds.started;
      const startMs = platform.monotonicMs();
      try {
        await follower.confirm();
      } catch (error) {
        if (!(error instanceof EtcdError)) throw error;
        this.#fail(error);
        await follower.sleep(isRefused(error) ? RETRY_MS.configuration : RETRY_MS.unavailable);
        continue;
      }
      rounds.confirmed = round;
      this.#publish(state, startMs);
      void this.#handOver(follower);
      await this.#until(() => rounds.wanted > round || signal.aborted, HEARTBEAT_MS);
    }
  }

  async #awaitHandover({ state, signal }: StateFollower, marked: number): Promise<void> {
    const own = nodeKey(this.#options.node);
    const hasOthers = runningAgents(state).some(({ Node }) => nodeKey(Node) !== own);
    const isDone = (): boolean => isHandedOver(state, marked) || signal.aborted;
    if (!hasOthers || !(await this.#until(isDone, HANDOVER_MS))) await raiseFloor(this.#options);
  }

  /** Answers a new history mark, unless an older agent does so first. Never rejects. */
  async #handOver({ state, signal, end }: StateFollower): Promise<void> {
    const { client, prefixes, node } = this.#options;
    const isDone = (): boolean =>
      isHandedOver(state, state.revisionOf(HISTORY_MARK.dir)) || signal.aborted;
    if (this.#isHandingOver || isDone()) return;
    this.#isHandingOver = true;
    try {
      const turn = runningAgents(state).findIndex(({ Node }) => Node === node);
      if (await this.#until(isDone, Math.max(turn, 0) * HANDOVER_TURN_MS)) return;
      const mark = JSON.stringify(state.get(HISTORY_MARK.dir)?.record ?? null);
      const conditions = [compare.value(clusterKey(prefixes, HISTORY_MARK.dir), "=", mark)];
      const pages = handoverPages(state);
      if (pages === null) await raiseFloor(this.#options);
      for (const page of pages ?? []) {
        const success = [ops.put(clusterKey(prefixes, HANDOVER.dir), JSON.stringify(page))];
        const limits = { signal, timeoutMs: CALL_TIMEOUT_MS };
        if (!(await client.kv.runTxn({ compare: conditions, success }, limits)).succeeded) return;
      }
      await this.#until(isDone, HANDOVER_TURN_MS);
    } catch (error) {
      // The next confirmation tries again, until the new agent gives up and raises the floor.
      if (isBug(error)) end(error);
    } finally {
      this.#isHandingOver = false;
    }
  }

  #publish(state: ConsulState, confirmedMs: number): void {
    const { client, nowMs } = this.#options;
    if (this.ageMs >= CUT_OFF_MS || this.#mayLackRenewals) this.reachableSinceMs = nowMs();
    this.#mayLackRenewals = false;
    this.#confirmedMs = confirmedMs;
    this.#failure = outage("it does not answer in time");
    client.platform.cancelTimer(this.#cutOffTimer);
    this.#cutOffTimer = client.platform.startTimer(CUT_OFF_MS + POLL_MS.leader, () =>
      this.#tell(EVERYTHING),
    );
    if (this.state !== state) {
      this.state = state;
      this.isSuperseded = false;
      this.#tell(EVERYTHING);
    }
    this.#wake();
  }

  #fail(reason: unknown): void {
    this.#failure = isBug(reason) ? describeBug(reason) : outage(explain(reason as Error));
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

/**
 * True if a restore may have left a session older than it is. A renewal that has only changed
 * counts as new by itself. Without a restore the TTLs must continue, because a load balancer may
 * cut the connections more often than a session expires.
 */
function mayLackRenewals(previous: ConsulState, loaded: ConsulState): boolean {
  if (loaded.revision < previous.revision) return true;
  return loaded.under(SESSIONS.dir).some(({ key }) => {
    const renewal = keyIn(RENEWALS, key.slice(SESSIONS.dir.length));
    return previous.get(renewal) !== undefined && loaded.get(renewal) === undefined;
  });
}

/** Consul's clients know the first words, and try again. */
function outage(cause: string): string {
  return `No cluster leader: cannot follow the cluster: ${cause}`;
}

function explain(error: Error): string {
  return isRefused(error) ? `${error.message}; ${RIGHTS_REMEDY}` : error.message;
}
