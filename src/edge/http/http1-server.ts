/** The HTTP/1.1 server of client and metrics listeners: limits that span connections. */
import type { Clock, TimerHandle } from "../../platform/clock.ts";
import type { HttpHandler } from "../../platform/http.ts";
import type { ByteSocket, SocketHandler } from "../../platform/network.ts";
import type { ClientTable } from "../../platform/sched/client-table.ts";
import { heaviestFirst } from "../../platform/sched/fair-share.ts";
import type { LimitLog } from "../../platform/sched/limit-log.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import type { Resources } from "../../platform/sched/resources.ts";
import type { Scheduler, StepOutcome } from "../../platform/sched/scheduler.ts";
import { HttpDate } from "../../wire/http1/head.ts";
import { Http1Connection, type Http1Owner } from "./http1-connection.ts";

/** A connection is closed after this time without a request, ms (etcd's ReadHeaderTimeout). */
export const HTTP_IDLE_MS = 300_000;

/** The interval between checks for idle connections, ms. */
const SWEEP_MS = 30_000;

/** Load shedding frees memory down to this part of the cap, so that it runs rarely. */
const SHED_TO_FRACTION = 0.75;

/** Serves HTTP/1.1 on accepted sockets. The `http` account bounds its memory. */
export class Http1Server implements Http1Owner {
  readonly clock: Clock;
  readonly scheduler: Scheduler;
  readonly memory: MemoryAccount;
  readonly clients: ClientTable;
  readonly limitLog: LimitLog;
  readonly date = new HttpDate();
  isStopping = false;
  readonly #connections = new Set<Http1Connection>();
  readonly #allConnections: Set<Http1Connection>;
  #timer: TimerHandle | null = null;
  #drained: (() => void) | null = null;

  /** The servers of a process have one account, so they must also share `allConnections`. */
  constructor(
    { clock, scheduler, memory }: Resources & { readonly clock: Clock },
    allConnections = new Set<Http1Connection>(),
  ) {
    this.#allConnections = allConnections;
    this.clock = clock;
    this.scheduler = scheduler;
    this.memory = memory.account("http");
    this.clients = memory.clients;
    this.limitLog = memory.limitLog;
  }

  /** Number of open connections. */
  get connections(): number {
    return this.#connections.size;
  }

  /** Returns the receiver of the socket's events, or null if the server is stopping. */
  accept(socket: ByteSocket, handler: HttpHandler): SocketHandler | null {
    if (this.isStopping) return null;
    const connection = new Http1Connection(this, socket, handler);
    this.#connections.add(connection);
    this.#allConnections.add(connection);
    this.#timer ??= this.clock.startTimer(SWEEP_MS, this.#sweep);
    return connection;
  }

  /** Lets calls in flight finish. Calls `drained` when the last connection has closed. */
  shutdown(drained: () => void): void {
    this.isStopping = true;
    if (this.#connections.size === 0) return drained();
    this.#drained = drained;
    for (const connection of this.#connections) connection.shutdown();
  }

  /** Closes every connection at once. */
  close(): void {
    this.isStopping = true;
    for (const connection of this.#connections) connection.close();
  }

  forget(connection: Http1Connection): void {
    this.#connections.delete(connection);
    this.#allConnections.delete(connection);
    if (this.#connections.size > 0) return;
    if (this.#timer !== null) this.clock.cancelTimer(this.#timer);
    this.#timer = null;
    this.#drained?.();
  }

  shedLoad(): void {
    this.scheduler.add(this.#shedTask, "output");
  }

  /** Closes the connections of the clients that hold the most memory. */
  readonly #shedTask = {
    step: (): StepOutcome => {
      const { memory } = this;
      const connections = [...this.#allConnections];
      for (const connection of connections) connection.charge();
      if (memory.usedBytes <= memory.capBytes) return "done";
      const holdings = connections.map((connection) => ({
        ...this.clients.partyOf(connection.remoteAddress),
        amount: connection.chargedBytes,
        evict: () => connection.close(),
      }));
      for (const holding of heaviestFirst(holdings)) {
        if (memory.usedBytes <= memory.capBytes * SHED_TO_FRACTION) break;
        memory.logFull(holding);
        holding.evict();
      }
      return "done";
    },
  };

  readonly #sweep = (): void => {
    this.#timer = this.clock.startTimer(SWEEP_MS, this.#sweep);
    const oldestMs = this.clock.monotonicMs() - HTTP_IDLE_MS;
    for (const connection of this.#connections) {
      if (connection.idleSinceMs < oldestMs) connection.close();
      else connection.charge();
    }
  };
}
