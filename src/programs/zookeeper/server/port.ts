import type { ByteSocket } from "../../../platform/network.ts";
import { Reservations } from "../../../platform/sched/reservations.ts";
import { POLL_MS, pollUntil } from "../../../platform/sched/retry.ts";
import { ZkCounts } from "./channel.ts";
import { type ConnectionContext, ZkConnection } from "./connection.ts";
import { ZkGuesses } from "./guesses.ts";
import type { ZkService } from "./service.ts";
import type { ZkPlatform, ZkSettings } from "./settings.ts";
import { answerWord, type Health } from "./words.ts";

/** The client connections of a process, on all its listeners, and the limits that they share. */
export class ZkPort implements ConnectionContext {
  readonly platform: ZkPlatform;
  readonly settings: ZkSettings;
  readonly health: Health;
  readonly buffers: Reservations;
  readonly watchMemory: Reservations;
  readonly guesses = new ZkGuesses();
  readonly counts = new ZkCounts();
  readonly connections = new Set<ZkConnection>();
  /** The TCP ports that `conf` reports; -1 for none. */
  readonly numbers = { plain: -1, secure: -1 };
  readonly #countByHost = new Map<string, number>();
  #service: ZkService | null = null;

  constructor(platform: ZkPlatform, settings: ZkSettings, health: Health) {
    this.platform = platform;
    this.settings = settings;
    this.health = health;
    this.buffers = new Reservations(platform.memory.account("connections"), platform.clock);
    this.watchMemory = new Reservations(platform.memory.account("watchers"), platform.clock);
  }

  get service(): ZkService | null {
    return this.#service;
  }

  /** Takes over a new socket. */
  readonly accept = (socket: ByteSocket): void => {
    const { memory, clock, logger } = this.platform;
    const connection = new ZkConnection(this, socket);
    const { channel } = connection;
    const count = (this.#countByHost.get(channel.host) ?? 0) + 1;
    this.#countByHost.set(channel.host, count);
    this.connections.add(connection);
    socket.attach(channel);
    if (count > (this.settings.connectionsPerHostMax || Infinity)) {
      const remedy = "Raise --max-client-connections if the host needs more.";
      logger.log("warn", "a host has too many connections", { host: channel.host, remedy });
      channel.evict();
    } else if (!memory.clients.add(channel, clock)) channel.evict();
  };

  /** Closes the connections of the last instance, and gives new ones to `service`. */
  serve(service: ZkService | null): void {
    this.#service = service;
    for (const { session, channel } of this.connections) if (session !== null) channel.close();
  }

  /** Takes no more requests, and waits a limited time until the others are answered. */
  async drain(limitMs: number): Promise<void> {
    const { clock } = this.platform;
    const endMs = clock.monotonicMs() + limitMs;
    this.#service = null;
    for (const { channel } of this.connections) channel.finish();
    const isDone = (): boolean => this.connections.size === 0 || clock.monotonicMs() >= endMs;
    await new Promise<void>((resolve) => pollUntil(clock, POLL_MS.step, isDone, resolve));
    for (const { channel } of this.connections) channel.close();
  }

  answerWord(word: string): string | null {
    return answerWord(word, this);
  }

  onClosed(connection: ZkConnection): void {
    const { host } = connection.channel;
    const count = this.#countByHost.get(host)! - 1;
    if (count === 0) this.#countByHost.delete(host);
    else this.#countByHost.set(host, count);
    this.connections.delete(connection);
  }
}
