// The layer-4 proxy behind `skein gateway`: forwards each connection to one endpoint.
//
// With `--discovery-srv`:
// - The endpoints with the lowest priority value get the connections, in proportion to their
//   weights. If no discovered endpoint has a valid certificate, `--endpoints` is used.

import { joinHostPort } from "../../base/address.ts";
import { copyOf } from "../../base/span.ts";
import type { Clock, TimerHandle } from "../../platform/clock.ts";
import { type Logger, logRequestFault } from "../../platform/logger.ts";
import type { Counter } from "../../platform/metrics.ts";
import type { ByteSocket } from "../../platform/network.ts";
import type { ServiceRecord } from "../../platform/resolver.ts";
import type { PagePolicy } from "../../edge/http/origin.ts";
import { type Reservation, Reservations } from "../../platform/sched/reservations.ts";
import type { ProcessPlatform } from "../../platform/sched/resources.ts";
import { PageFilter } from "./page-filter.ts";
import type { ClientConnection, ClientTable } from "../../platform/sched/client-table.ts";

/** After one side has ended, the other has this long to read what is left and to end. */
const LINGER_MS = 30_000;
/** Beside weighted endpoints, those with weight 0 get this part of the connections (RFC 2782). */
const UNWEIGHTED_SHARE = 0.01;
/** Two sockets, and a reserve for connections that are about to replace others. */
const DESCRIPTORS_PER_PIPE = 2.25;

type World = Pick<
  ProcessPlatform,
  "clientConnectionsMax" | "memory" | "clock" | "network" | "random" | "logger" | "metrics"
>;

interface Endpoint extends Required<ServiceRecord> {
  isActive: boolean;
  timer: TimerHandle;
}

/** Spreads connections over endpoints. One that refuses is left out until a probe reaches it. */
export class TcpProxy {
  readonly #world: World;
  readonly #parts: PipeParts;
  readonly #endpoints: readonly Endpoint[];
  readonly #retryDelayMs: number;
  readonly #pipes = new Set<Pipe>();
  readonly #accepted: Counter;
  readonly #unserved: Counter;
  #turn = 0;
  #drained: (() => void) | null = null;

  constructor(
    world: World,
    endpoints: readonly ServiceRecord[],
    retryDelayMs: number,
    pages: PagePolicy,
  ) {
    const { clock, memory, clientConnectionsMax = Infinity } = world;
    const { clients } = memory;
    const pipesMax = Math.floor(clientConnectionsMax / DESCRIPTORS_PER_PIPE);
    clients.connectionsMax = Math.min(clients.connectionsMax, pipesMax);
    this.#parts = {
      clock,
      logger: world.logger,
      clients,
      pages,
      reservations: new Reservations(memory.account("connections"), clock),
    };
    this.#world = world;
    this.#retryDelayMs = retryDelayMs;
    const initial = { priority: 0, weight: 0, isActive: true, timer: 0 };
    this.#endpoints = endpoints.map((endpoint) => ({ ...initial, ...endpoint }));
    const { metrics } = world;
    const named = (name: string, help: string) => ({ name: `skein_gateway_${name}`, help });
    this.#accepted = metrics.counter(named("connections_total", "Accepted connections."));
    this.#unserved = metrics.counter(
      named("unserved_connections_total", "Connections that no endpoint took."),
    );
    const open = named("open_connections", "Connections that are open.");
    metrics.sampled({ ...open, type: "gauge" }, () => this.#pipes.size);
    const up = named("endpoint_active", "0 if the last attempt to connect failed, else 1.");
    metrics.collected({ ...up, type: "gauge", labels: ["endpoint"] }, (emit) => {
      for (const [name, [first]] of Map.groupBy(this.#endpoints, nameOf)) {
        emit(Number(first!.isActive), [name]);
      }
    });
  }

  /** Serves a newly accepted connection. */
  accept(client: ByteSocket): void {
    this.#accepted.add(1);
    const pipe = new Pipe(this.#parts, client, () => {
      this.#pipes.delete(pipe);
      if (this.#pipes.size === 0) this.#drained?.();
    });
    this.#pipes.add(pipe);
    pipe.guard(() => {
      if (this.#parts.clients.add(pipe, this.#world.clock)) this.#connect(pipe, this.#endpoints);
      else pipe.close();
    });
  }

  /** Dials all endpoints. Resolves with true as soon as one accepts. */
  canConnect(): Promise<boolean> {
    const dials = this.#endpoints.map(
      (endpoint) =>
        new Promise<boolean>((resolve, reject) => {
          this.#dial(endpoint, (socket) => {
            socket?.destroy();
            if (socket === null) reject(new Error(nameOf(endpoint)));
            else resolve(true);
          });
        }),
    );
    return Promise.any(dials).catch(() => false);
  }

  /** Calls `drained` when the last connection has closed. */
  shutdown(drained: () => void): void {
    this.#drained = drained;
    if (this.#pipes.size === 0) drained();
  }

  /** Closes all connections, and stops probing. */
  close(): void {
    for (const pipe of this.#pipes) pipe.close();
    for (const { timer } of this.#endpoints) this.#world.clock.cancelTimer(timer);
  }

  #connect(pipe: Pipe, untried: readonly Endpoint[]): void {
    if (!this.#pipes.has(pipe)) return;
    if (untried.length === 0) {
      this.#unserved.add(1);
      return pipe.close();
    }
    // Inactive endpoints come last. Otherwise a cluster restart would cost a whole retry delay.
    const active = untried.filter(({ isActive }) => isActive);
    const endpoint = this.#pick(active.length > 0 ? active : untried);
    this.#dial(endpoint, (socket) => {
      const others = untried.filter((each) => each !== endpoint);
      pipe.guard(() => (socket === null ? this.#connect(pipe, others) : pipe.join(socket)));
    });
  }

  /** Among the endpoints of the lowest priority value: by weight, or in turn if they have none. */
  #pick(candidates: readonly Endpoint[]): Endpoint {
    const best = Math.min(...candidates.map(({ priority }) => priority));
    const peers = candidates.filter(({ priority }) => priority === best);
    const unweighted = peers.filter(({ weight }) => weight === 0);
    const total = peers.reduce((sum, { weight }) => sum + weight, 0);
    const random = (): number => this.#world.random.uint32() / 2 ** 32;
    if (total === 0 || (unweighted.length > 0 && random() < UNWEIGHTED_SHARE)) {
      return unweighted[this.#turn++ % unweighted.length]!;
    }
    let left = random() * total;
    return peers.find(({ weight }) => (left -= weight) < 0)!;
  }

  /** Connects, and records whether that worked. A failure schedules the next probe. */
  #dial(endpoint: Endpoint, done: (socket: ByteSocket | null) => void): void {
    const { network, clock, logger } = this.#world;
    const address = nameOf(endpoint);
    const connected = (socket: ByteSocket): void => {
      if (!endpoint.isActive) logger.log("info", "activated endpoint", { address });
      endpoint.isActive = true;
      clock.cancelTimer(endpoint.timer);
      done(socket);
    };
    network.connect(
      { kind: "tcp", host: endpoint.host, port: endpoint.port },
      connected,
      (error) => {
        if (endpoint.isActive) {
          logger.log("warn", "deactivated endpoint", { address, error: error.message });
        }
        endpoint.isActive = false;
        clock.cancelTimer(endpoint.timer);
        endpoint.timer = clock.startTimer(this.#retryDelayMs, () => {
          this.#dial(endpoint, (socket) => socket?.destroy());
        });
        done(null);
      },
    );
  }
}

function nameOf({ host, port }: ServiceRecord): string {
  return joinHostPort(host, port);
}

/** What all pipes share. */
interface PipeParts {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly reservations: Reservations;
  readonly pages: PagePolicy;
  readonly clients: ClientTable;
}

/** Copies bytes both ways. A side is read only as fast as the other side takes the bytes. */
class Pipe implements ClientConnection {
  readonly remoteAddress: string;
  user = null;
  lastInput: number;
  inputs = 0;
  readonly #parts: PipeParts;
  readonly #reservation: Reservation;
  readonly #filter: PageFilter;
  /** The client, then the endpoint once it is connected. */
  readonly #sockets: ByteSocket[] = [];
  /** What the client sent before that; null stands for its end. */
  readonly #early: (Uint8Array | null)[] = [];
  #onClose: (() => void) | null;
  #closedSockets = 0;
  #timer: TimerHandle = 0;

  constructor(parts: PipeParts, client: ByteSocket, onClose: () => void) {
    this.#parts = parts;
    this.remoteAddress = client.remoteAddress;
    this.lastInput = ++parts.clients.inputs;
    this.#reservation = parts.reservations.open({ user: null, address: client.remoteAddress }, () =>
      this.close(),
    );
    this.#filter = new PageFilter(client, parts.pages);
    this.#onClose = onClose;
    this.#attach(client);
    client.pause();
  }

  /** Starts copying between the client and `endpoint`. */
  join(endpoint: ByteSocket): void {
    if (this.#onClose === null) return endpoint.destroy();
    this.#attach(endpoint);
    this.#sockets[0]!.resume();
    for (const chunk of this.#early.splice(0)) this.#pass(0, chunk);
  }

  close(): void {
    const onClose = this.#onClose;
    this.#onClose = null;
    this.#parts.clock.cancelTimer(this.#timer);
    for (const socket of this.#sockets) socket.destroy();
    this.#parts.reservations.close(this.#reservation);
    this.#parts.clients.remove(this);
    onClose?.();
  }

  evict(): void {
    this.close();
  }

  /** Runs work for this pipe. An exception is logged, and closes only this pipe. */
  guard(work: () => void): void {
    try {
      work();
    } catch (error) {
      logRequestFault(this.#parts.logger, error);
      this.close();
    }
  }

  #attach(socket: ByteSocket): void {
    const side = this.#sockets.push(socket) - 1;
    socket.attach({
      onData: (chunk) => this.guard(() => this.#receive(side, chunk)),
      onDrain: () => this.guard(() => this.#resume(1 - side)),
      onEnd: () => this.guard(() => this.#pass(side, null)),
      onClose: (error) => {
        if (error !== null || ++this.#closedSockets === this.#sockets.length) this.close();
      },
    });
  }

  #receive(side: number, chunk: Uint8Array): void {
    if (side === 0 && !this.#filter.passes(chunk)) return this.close();
    this.lastInput = ++this.#parts.clients.inputs;
    if (side === 0) this.inputs++;
    this.#pass(side, copyOf(chunk));
    this.#charge();
  }

  #resume(side: number): void {
    this.#sockets[side]?.resume();
    this.#charge();
  }

  #charge(): void {
    let bytes = this.#filter.bufferedBytes;
    for (const socket of this.#sockets) bytes += socket.queuedBytes();
    this.#parts.reservations.take(this.#reservation, bytes - this.#reservation.bytes, true);
  }

  #pass(side: number, chunk: Uint8Array | null): void {
    const other = this.#sockets[1 - side];
    if (other === undefined) this.#early.push(chunk);
    else if (chunk === null) {
      other.end();
      this.#timer ||= this.#parts.clock.startTimer(LINGER_MS, () => this.close());
    } else if (!other.write(chunk)) this.#sockets[side]!.pause();
  }
}
