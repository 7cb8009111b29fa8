import { oneOf, wrongType } from "../arguments.ts";
import type { ClientPlatform } from "../platform.ts";

/** A change in the state of one endpoint; see `Client.on`. */
export interface ConnectionEvent {
  /**
   * - `connected`: the endpoint takes calls.
   * - `disconnected`: its connection has ended or cannot be opened. Reported once per outage.
   * - `slow`: it does not answer in time, and gets no calls while another endpoint does.
   *   A read replica is also set aside if it refuses reads.
   * - `recovered`: a slow endpoint answers in time again, on the same connection.
   */
  readonly type: "connected" | "disconnected" | "slow" | "recovered";
  /** As it was given in the client's options. */
  readonly endpoint: string;
  /** Why the endpoint is disconnected, or why a read replica refuses reads; else empty. */
  readonly reason: string;
}

/** An exception in a listener is an uncaught exception. */
export type ConnectionListener = (event: ConnectionEvent) => void;

/** The listeners of one client. */
export class ConnectionListeners {
  readonly #platform: ClientPlatform;
  readonly #byType: Record<ConnectionEvent["type"], Set<ConnectionListener>> = {
    connected: new Set(),
    disconnected: new Set(),
    slow: new Set(),
    recovered: new Set(),
  };

  constructor(platform: ClientPlatform) {
    this.#platform = platform;
  }

  add(type: ConnectionEvent["type"], listener: ConnectionListener): void {
    if (typeof listener !== "function") throw wrongType("listener", "a function", listener);
    oneOf(this.#byType, type, "event").add(listener);
  }

  remove(type: ConnectionEvent["type"], listener: ConnectionListener): void {
    oneOf(this.#byType, type, "event").delete(listener);
  }

  /** The listeners run later, so that they cannot interrupt the pool's work. */
  emit(event: ConnectionEvent): void {
    for (const listener of this.#byType[event.type]) this.#platform.defer(() => listener(event));
  }
}
