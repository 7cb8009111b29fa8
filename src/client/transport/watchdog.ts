/**
 * Works round members that are slow instead of dead.
 *
 * 1. A connection is suspect if a response on it is overdue, or if it ignores a keepalive.
 * 2. A suspect connection gets a probe, which is a cheap linearizable read. The probe tells a slow
 *    member from a costly request. A keepalive beside it tells a frozen member from a slow one.
 * 3. If the probe is late too, the connection is set aside until a probe is answered in time. Its
 *    calls move to another connection if they are safe to repeat. The other calls keep waiting.
 * 4. A costly call may be the reason why its member is slow, and would slow the next member down
 *    too. It stays for its expected delay, unless the member also ignores keepalives.
 * 5. If a member sends nothing at all for some seconds, its writes fail with an unknown outcome.
 *    They are never repeated, but their callers can go on with another member.
 * 6. A read replica is also suspect after any error, and is set aside if it refuses the probe. If
 *    it stays aside, it is dialled again. Watches return from the voters once a replica responds.
 * 7. A watch awaits nothing, and does not require a leader. So a connection with a watch is probed
 *    at an interval, which shows a member that is cut off.
 * 8. A watch that could not resume elsewhere stays on its connection, however long that is silent.
 *
 * Time is counted in ticks, so that a pause of the client's own process is not blamed on a member.
 */
import { type EtcdError, GrpcCode } from "../errors.ts";
import type { ClientPlatform, TimerHandle } from "../platform.ts";
import type { Connection } from "./connection.ts";
import type { Pool } from "./pool.ts";

/** The interval between checks. It is the resolution of all the limits below. */
const TICK_MS = 200;
/** A response or a probe is late after this. So a read moves within 0.8 s. */
const LATE_TICKS = 2;
/** An idle stream moves only if its member stays slow for this long, because there can be many. */
const IDLE_STREAM_TICKS = 1600 / TICK_MS;
/** Silence before a keepalive. It bounds how long an idle watch stays on a frozen member. */
const KEEPALIVE_TICKS = 2000 / TICK_MS;
/**
 * Writes fail after their member has been silent for this many ticks, if another member answers. By
 * then the cluster has usually replaced a frozen leader. If no other member answers, the writes
 * wait for `REDIAL_TICKS`.
 */
const FAIL_WRITES_TICKS = 3000 / TICK_MS;
/**
 * The lowest upload speed that the watchdog allows for: 0.5 Mbit/s. The time to upload the pending
 * requests does not count as silence, because a keepalive reaches the member only after them.
 */
const UPLOAD_BYTES_PER_TICK = 64 * TICK_MS;
/** Silence before the endpoint is dialled again. A load balancer may then choose another member. */
const REDIAL_TICKS = 6000 / TICK_MS;
/** Silence before the remaining calls fail. It is longer than the default timeout of a call. */
const CLOSE_TICKS = 40_000 / TICK_MS;
/**
 * A connection with a watch, and a read replica with any call, are probed at this interval. A watch
 * does not show that its member lags or is cut off.
 */
const LAG_CHECK_TICKS = 5000 / TICK_MS;
/** A read replica that stays aside this long is dialled again: its address may lead to others. */
const REDIAL_REPLICA_TICKS = 10_000 / TICK_MS;
/**
 * A watch at a voter tries to return to the read replicas at this interval. It is long, because the
 * replica may have to read history for the watch.
 */
const RETURN_TICKS = 10_000 / TICK_MS;
/** Each try lasts this long, because a watch first checks whether it can resume. */
const RETURN_TRY_TICKS = 800 / TICK_MS;
/** A response that stays overdue is reported again at this interval, in case a check has failed. */
const OVERDUE_TICKS = 2000 / TICK_MS;
/** A probe is sent again after this, in case the member has lost it in an election. */
const PROBE_TIMEOUT_MS = 2000;
/** Any other error, such as a refused token, still shows that the member answers. */
const PROBE_FAILURES: readonly number[] = [GrpcCode.unavailable, GrpcCode.deadlineExceeded];

export interface WatchdogOptions {
  readonly platform: Pick<ClientPlatform, "startTimer" | "cancelTimer">;
  readonly pool: Pool;
  /** If false, a connection may be silent for any time. */
  readonly hasKeepalive: boolean;
  /** True if the user has configured pings. Their timeout then decides when writes fail. */
  readonly hasPings: boolean;
  /** Makes one attempt of a cheap linearizable read on this connection. Rejects with EtcdError. */
  readonly probe: (connection: Connection, timeoutMs: number) => Promise<unknown>;
  /** Why a read replica whose probe has ended with `error` can serve no read, or null. */
  readonly refusalOf?: (error: EtcdError) => string | null;
  /** Called when a response is overdue, or a call was given up without one. */
  readonly onOverdue?: (() => void) | undefined;
}

function hasWatch(connection: Connection): boolean {
  return [...connection.calls()].some(({ handler }) => handler.isResumable === true);
}

/** Checks the connections of a pool, for as long as any of them has a call or is in doubt. */
export class Watchdog {
  readonly #options: WatchdogOptions;
  /** The last probe of each connection, and the tick in which it began. */
  readonly #probes = new WeakMap<Connection, { readonly tick: number; isRunning: boolean }>();
  #tick = 0;
  #timer: TimerHandle = 0;

  constructor(options: WatchdogOptions) {
    this.#options = options;
  }

  /** To be called whenever a call starts. */
  wake(): void {
    const { platform, pool, hasKeepalive, onOverdue } = this.#options;
    if (!hasKeepalive && pool.size === 1 && onOverdue === undefined) return;
    this.#timer ||= platform.startTimer(TICK_MS, () => this.#checkAll());
  }

  close(): void {
    this.#options.platform.cancelTimer(this.#timer);
  }

  #checkAll(): void {
    const { pool, hasKeepalive, onOverdue } = this.#options;
    this.#timer = 0;
    this.#tick++;
    for (const connection of pool.connections()) {
      if (connection.liveCalls === 0 && !connection.isSuspect && !connection.isSlow) continue;
      this.wake();
      if (connection.isSuspect) onOverdue?.();
      if (hasKeepalive) this.#checkSilence(connection);
      for (const call of connection.calls()) {
        if (++call.quietTicks === LATE_TICKS && call.isAwaited) connection.isSuspect = true;
        if (call.isAwaited && call.quietTicks % OVERDUE_TICKS === LATE_TICKS) onOverdue?.();
      }
      if (this.#tick % LAG_CHECK_TICKS === 0 && hasWatch(connection)) connection.isSuspect = true;
      if (pool.size > 1) this.#checkProbe(connection);
      connection.isSuspect = false;
      connection.slowTicks = connection.isSlow ? connection.slowTicks + 1 : 0;
      if (connection.isSlow) this.#moveCalls(connection);
    }
    if (pool.hasReplicas) this.#checkReplicas();
  }

  #checkReplicas(): void {
    const { pool } = this.#options;
    pool.rebalance();
    for (const connection of pool.connections()) {
      if (!connection.isReplica) {
        if (pool.hasResponsiveReplica) this.#returnWatches(connection);
      } else if (connection.slowTicks === REDIAL_REPLICA_TICKS) {
        connection.drain(connection.refusal ?? "the replica does not answer in time");
      } else if (connection.liveCalls > 0 && this.#tick % LAG_CHECK_TICKS === 0) {
        connection.isSuspect = true;
      }
    }
  }

  #returnWatches(voter: Connection): void {
    for (const call of voter.calls()) {
      if (call.handler.isResumable !== true) continue;
      if (++call.awayTicks < RETURN_TICKS) continue;
      if (call.awayTicks === RETURN_TICKS + RETURN_TRY_TICKS) call.awayTicks = 0;
      if (call.quietTicks * TICK_MS < call.expectedDelayMs) continue;
      if (call.handler.agreesToMove?.() === false) continue;
      voter.interrupt(call, "the watch returns to a read replica");
    }
  }

  #checkSilence(connection: Connection): void {
    const ticks = ++connection.silentTicks;
    const reason = (): string => `no answer for ${(ticks * TICK_MS) / 1000} s`;
    if (ticks === KEEPALIVE_TICKS) connection.sendKeepalive();
    else if (ticks === KEEPALIVE_TICKS + LATE_TICKS) connection.isSuspect = true;
    else if (ticks >= CLOSE_TICKS) this.#giveUp(connection, reason());
    else if (ticks === REDIAL_TICKS) {
      connection.isSlow = true;
      connection.drain(reason());
    }
    if (ticks >= FAIL_WRITES_TICKS && !this.#options.hasPings)
      this.#failWrites(connection, reason());
  }

  /**
   * Closes a silent connection. A watch stays unless it can resume at another member, because a
   * frozen member that wakes up still has it, even if its revision is compacted. If the member's
   * host is gone, TCP ends the connection, because the keepalive is never acknowledged.
   */
  #giveUp(connection: Connection, reason: string): void {
    const others = [...connection.calls()].filter(
      ({ handler, movable }) =>
        handler.isResumable !== true ||
        movable === null ||
        (this.#options.pool.hasResponsive(movable) && handler.agreesToMove?.() !== false),
    );
    if (others.length === connection.liveCalls) return connection.close(reason);
    for (const call of others) connection.interrupt(call, `${connection.endpoint.text}: ${reason}`);
  }

  #failWrites(connection: Connection, reason: string): void {
    const calls = [...connection.calls()];
    const bytes = calls.reduce((sum, call) => sum + (call.isAwaited ? call.requestBytes : 0), 0);
    const ticks = connection.silentTicks - Math.floor(bytes / UPLOAD_BYTES_PER_TICK);
    const message = `${connection.endpoint.text}: ${reason}; the outcome of the write is unknown`;
    for (const call of calls) {
      if (call.shortWrite === null) continue;
      const hasOther = connection.isSlow && this.#options.pool.hasResponsive(call.shortWrite);
      if (ticks >= (hasOther ? FAIL_WRITES_TICKS : REDIAL_TICKS))
        connection.interrupt(call, message);
    }
  }

  #checkProbe(connection: Connection): void {
    const last = this.#probes.get(connection);
    const isOld = last === undefined || this.#tick - last.tick >= LATE_TICKS;
    if (last?.isRunning === true) {
      if (!isOld) return;
      if (this.#tick - last.tick === LATE_TICKS) connection.isFrozen = connection.awaitsKeepalive;
      this.#options.pool.setSlow(connection, true);
    } else if (connection.ready && (connection.isSlow ? isOld : connection.isSuspect)) {
      void this.#probe(connection);
    }
  }

  async #probe(connection: Connection): Promise<void> {
    const { pool, refusalOf } = this.#options;
    const probe = { tick: this.#tick, isRunning: true };
    this.#probes.set(connection, probe);
    connection.sendKeepalive();
    const error = await this.#options.probe(connection, PROBE_TIMEOUT_MS).then(
      () => null,
      (reason: EtcdError) => reason,
    );
    probe.isRunning = false;
    if (connection.isReplica) connection.refusal = error && (refusalOf?.(error) ?? null);
    const hasFailed =
      error !== null && (connection.refusal !== null || PROBE_FAILURES.includes(error.grpcCode));
    pool.setSlow(connection, hasFailed || this.#tick - probe.tick >= LATE_TICKS);
  }

  #moveCalls(connection: Connection): void {
    const isSilent = connection.silentTicks >= KEEPALIVE_TICKS + LATE_TICKS;
    for (const call of connection.calls()) {
      if (!isSilent && call.quietTicks * TICK_MS < call.expectedDelayMs) continue;
      // The wait doubles with each move, so that a request that slows any member down still ends.
      if (call.movable === null || call.quietTicks < LATE_TICKS * 2 ** call.moves) continue;
      if (!call.isAwaited && connection.slowTicks < IDLE_STREAM_TICKS) continue;
      if (!this.#options.pool.hasResponsive(call.movable)) continue;
      if (call.handler.agreesToMove?.() === false) continue;
      call.moves++;
      connection.interrupt(call, `${connection.endpoint.text} does not answer in time`);
    }
  }
}
