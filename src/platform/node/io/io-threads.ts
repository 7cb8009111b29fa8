// Networks and TLS handshakes that run in I/O threads (docs/design/threads.md#io-threads).

import { MessageChannel } from "node:worker_threads";
import { assert } from "../../../base/assert.ts";
import type { MetricsRegistry } from "../../../base/metrics/registry.ts";
import type { Clock, TimerHandle } from "../../clock.ts";
import type { Logger } from "../../logger.ts";
import type { ByteSocket, Listener, Network } from "../../network.ts";
import type { HandshakeContext } from "../tls/handshake.ts";
import type { NewHandshaker } from "../tls/handshaker.ts";
import { canMoveSockets } from "./acceptor.ts";
import type { Command, NetworkName, NetworkShare, Report } from "./protocol.ts";
import { IO_THREAD_BYTES } from "./thread-count.ts";
import { ThreadHandshaker } from "./thread-handshaker.ts";
import { ThreadLink } from "./thread-link.ts";
import { WakeSignal } from "./wake-signal.ts";

/** The watchdog's interval. It counts checks and not time, as the whole process can be frozen. */
export const CHECK_MS = 1000;
/** A thread that has made no progress for this many checks is logged. */
export const SLOW_CHECKS = 3;
/** After this many it counts as hung. Its longest work, a garbage collection, is far shorter. */
export const HUNG_CHECKS = 15;

export interface IoThreadsOptions {
  /** At least 1. */
  readonly count: number;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Called once if a thread dies or hangs. Its sockets are lost, so the process must end. */
  readonly onFailure: (error: Error) => void;
}

/** The I/O threads of a process. They keep it alive until `close`. */
export class IoThreads {
  readonly links: readonly ThreadLink[];
  readonly #options: IoThreadsOptions;
  readonly #acceptors: Record<NetworkName, ThreadLink>;
  // What waits for reports, by the numbers that `#lastNumber` gives out.
  readonly #binds = new Map<number, (result: Listener | Error) => void>();
  readonly #listeners = new Map<number, (socket: ByteSocket) => void>();
  readonly #dials = new Map<number, (result: ByteSocket | Error) => void>();
  readonly #endpoints = new Map<number, HandshakeContext>();
  readonly #pings = new Map<number, () => void>();
  #lastNumber = 0;
  #dialCount = 0;
  #pollCount = 0;
  #timer: TimerHandle;
  #isOver = false;

  /** Returns at once. Commands wait in the rings until the threads run. */
  constructor(options: IoThreadsOptions) {
    const { count, clock, logger } = options;
    const signal = new WakeSignal();
    const canMove = canMoveSockets();
    const peer = networkShares(count, 0, canMove);
    const client = networkShares(count, count - 1, canMove);
    this.#options = options;
    this.links = Array.from({ length: count }, (_, at) => {
      const networks = { peer: peer[at]!, client: client[at]! };
      return new ThreadLink(`io-${at}`, { mainSignal: signal.memory, networks }, this.#receive);
    });
    this.#acceptors = { peer: this.links[0]!, client: this.links[count - 1]! };
    for (const link of this.links) {
      link.worker.on("error", (error: Error) => this.#fail(link, `failed: ${error.stack}`));
      link.worker.on("exit", () => this.#fail(link, "has ended"));
    }
    signal.listen(() => {
      // Input that is handled first does not wait for a time slice, so the threads take turns.
      const first = this.#pollCount++;
      for (let at = 0; at < count; at++) this.links[(first + at) % count]!.poll();
    });
    this.#timer = clock.startTimer(CHECK_MS, this.#check);
    if (canMove || count === 1) return;
    logger.log("warn", "one I/O thread serves all clients, because this Node cannot move sockets", {
      remedy: "Use the latest release of Node 26, or the single executable.",
    });
  }

  /** The memory that the threads take beside their connections. */
  get reservedBytes(): number {
    return this.links.length * IO_THREAD_BYTES;
  }

  /** See `Platform.isNetworkBehind`. */
  readonly isBehind = (): boolean => this.links.some((link) => link.isBehind());

  /** A network that closes new connections at once while `max` accepted ones are open. */
  network(network: NetworkName, max = Infinity): Network {
    return {
      listen: (address, accept, ready) => {
        assert(address.tls === undefined, "a TLS listener must not fall back to plaintext");
        const listener = this.#register(this.#binds, ready);
        this.#listeners.set(listener, accept);
        // JSON has no Infinity.
        const finite = Math.min(max, Number.MAX_SAFE_INTEGER);
        this.#acceptors[network].send({ type: "listen", listener, network, address, max: finite });
      },
      connect: (address, connected, failed) => {
        assert(address.tls === undefined, "a TLS connection must not fall back to plaintext");
        const dial = this.#register(this.#dials, (result) =>
          result instanceof Error ? failed(result) : connected(result),
        );
        const link = this.links[this.#dialCount++ % this.links.length]!;
        link.send({ type: "dial", dial, network, address });
      },
    };
  }

  /** For `NodeTls`, whose endpoints then secure the sockets of these threads. */
  readonly newHandshaker: NewHandshaker = (context, reload) =>
    new ThreadHandshaker(
      context,
      reload,
      this.#register(this.#endpoints, context),
      this.#broadcast,
    );

  /** Registers the `skein_io_thread_*` metrics. */
  registerMetrics(metrics: MetricsRegistry): void {
    const labels = ["thread"];
    const open = { name: "skein_io_thread_connections", help: "Connections of an I/O thread." };
    metrics.collected({ ...open, type: "gauge", labels }, (emit) => {
      for (const { name, sockets } of this.links) emit(sockets.size, [name]);
    });
    const busy = {
      name: "skein_io_thread_busy_seconds_total",
      help: "Time in which an I/O thread was not waiting for events.",
    };
    metrics.collected({ ...busy, type: "counter", labels }, (emit) => {
      for (const { name, worker } of this.links)
        emit(worker.performance.eventLoopUtilization().active / 1000, [name]);
    });
  }

  /**
   * Resolves when the threads have carried out all calls so far. Without it, an exit would lose the
   * last replies and leave the files of unix sockets behind. The watchdog bounds the wait.
   */
  async flush(): Promise<void> {
    const pongOf = (link: ThreadLink): Promise<void> =>
      new Promise((resolve) => {
        link.send({ type: "ping", ping: this.#register(this.#pings, resolve) });
      });
    await Promise.all(this.links.map(pongOf));
  }

  /** Ends the threads. Their sockets close without any event. */
  async close(): Promise<void> {
    this.#isOver = true;
    this.#options.clock.cancelTimer(this.#timer);
    await Promise.all(this.links.map(({ worker }) => worker.terminate()));
  }

  #register<T>(table: Map<number, T>, value: NoInfer<T>): number {
    table.set(++this.#lastNumber, value);
    return this.#lastNumber;
  }

  readonly #broadcast = (command: Command): void => {
    for (const link of this.links) link.send(command);
  };

  readonly #receive = (link: ThreadLink, report: Report): void => {
    switch (report.type) {
      case "listening": {
        const { listener, address } = report;
        const close = (): void => {
          if (this.#listeners.delete(listener)) link.send({ type: "closeListener", listener });
        };
        return take(this.#binds, listener)({ address, close });
      }
      case "listenFailed":
        this.#listeners.delete(report.listener);
        return take(this.#binds, report.listener)(new Error(report.error));
      case "accepted": {
        const socket = link.addSocket(report);
        const accept = this.#listeners.get(report.listener);
        return accept === undefined ? socket.destroy() : accept(socket);
      }
      case "dialled":
        return take(this.#dials, report.dial)(link.addSocket(report));
      case "dialFailed":
        return take(this.#dials, report.dial)(new Error(report.error));
      case "secured": {
        const socket = link.sockets.get(report.id)!;
        if (report.tls !== undefined) socket.tls = report.tls;
        return socket.onHandshake?.(null);
      }
      case "rejected":
        return link.sockets.get(report.id)!.onHandshake?.(report.failure);
      case "closed":
        return take(link.sockets, report.id).closed(report.error);
      case "flood":
        return this.#endpoints.get(report.endpoint)!.onFlood(report.remoteAddress, report.flood);
      case "pong":
        return take(this.#pings, report.ping)();
    }
  };

  readonly #check = (): void => {
    const { clock, logger } = this.#options;
    this.#timer = clock.startTimer(CHECK_MS, this.#check);
    for (const link of this.links) {
      const checks = link.checkProgress();
      if (checks === SLOW_CHECKS)
        logger.log("warn", "an I/O thread does not answer", { thread: link.name });
      if (checks === HUNG_CHECKS)
        this.#fail(link, `has not answered for ${(checks * CHECK_MS) / 1000} s`);
    }
    void this.flush();
  };

  #fail({ name }: ThreadLink, what: string): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#options.onFailure(new Error(`the I/O thread ${name} ${what}`));
  }
}

/** Each thread's part in a network whose listeners are in the thread `acceptor`. */
function networkShares(count: number, acceptor: number, canMove: boolean): NetworkShare[] {
  const openCount = new SharedArrayBuffer(4);
  const shares = Array.from({ length: count }, (): NetworkShare => ({ openCount, ports: [] }));
  for (const share of canMove ? shares.toSpliced(acceptor, 1) : []) {
    const { port1, port2 } = new MessageChannel();
    shares[acceptor]!.ports.push(port1);
    share.ports.push(port2);
  }
  return shares;
}

function take<T>(table: Map<number, T>, key: number): T {
  const value = table.get(key);
  assert(value !== undefined, "an I/O thread has reported on something unknown");
  table.delete(key);
  return value;
}
