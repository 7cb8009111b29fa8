import { hostOf } from "../../base/address.ts";
import type { Clock } from "../clock.ts";
import { FairShare, type Holding, type Party } from "./fair-share.ts";
import type { LimitLog } from "./limit-log.ts";

/** A handshake and a first request take fewer reads than this. */
const IN_USE_INPUTS = 4;

/** What the table uses of a connection. */
export interface ClientConnection {
  readonly remoteAddress: string;
  /** The user that has last proved its identity on the connection. */
  user: string | null;
  /** The value of `ClientTable.inputs` when the connection last had input. */
  readonly lastInput: number;
  /** How often it has had input. */
  readonly inputs: number;
  /** Closes the connection, and must call `ClientTable.remove`. */
  evict(): void;
}

/**
 * The client connections of a process, on all listeners. At the limit, a new connection replaces
 * one of the heaviest user and host: an old one that was never in use, or else the longest silent.
 */
export class ClientTable {
  connectionsMax: number;
  /** Counts input on all connections. It orders them by activity without a clock read. */
  inputs = 0;
  readonly #connections = new Set<ClientConnection>();
  readonly #byAddress = new Map<string, ClientConnection>();
  #share: FairShare | undefined;
  readonly #limitLog: LimitLog | undefined;

  constructor(connectionsMax: number, limitLog?: LimitLog) {
    this.#limitLog = limitLog;
    this.connectionsMax = connectionsMax;
  }

  get size(): number {
    return this.#connections.size;
  }

  /** Returns false if the connection must be closed instead. */
  add(connection: ClientConnection, clock: Clock): boolean {
    const excess = this.#connections.size - this.connectionsMax;
    if (excess >= 0) {
      this.#share ??= new FairShare(clock, () => this.#holdings());
      // All connections to a unix socket have the same address.
      const address = `${hostOf(connection.remoteAddress)}:new ${connection.lastInput}`;
      if (!this.#share.reclaim({ user: null, address }, 1, excess)) {
        this.#logLoser(connection);
        return false;
      }
    }
    this.#connections.add(connection);
    this.#byAddress.set(connection.remoteAddress, connection);
    return true;
  }

  /** Idempotent. */
  remove(connection: ClientConnection): void {
    const { remoteAddress } = connection;
    this.#connections.delete(connection);
    if (this.#byAddress.get(remoteAddress) === connection) this.#byAddress.delete(remoteAddress);
  }

  /** From now on, the connection with this remote address counts as one of `user`. */
  identify(address: string, user: string): void {
    const connection = this.#byAddress.get(address);
    if (connection !== undefined) connection.user = user;
  }

  /** The client of the connection with this remote address. */
  partyOf(address: string): Party {
    return { user: this.#byAddress.get(address)?.user ?? null, address };
  }

  #logLoser({ user, remoteAddress }: ClientConnection): void {
    this.#limitLog?.reached("too many connections", { user, address: remoteAddress });
  }

  #holdings(): Holding[] {
    const byAge = [...this.#connections].sort((a, b) => a.lastInput - b.lastInput);
    const unused = byAge.slice(0, byAge.length / 2).filter(({ inputs }) => inputs < IN_USE_INPUTS);
    unused.sort((a, b) => a.inputs - b.inputs);
    return [...new Set([...unused, ...byAge])].map((connection, at) => ({
      user: connection.user,
      // Connections to different listeners can have the same port, and must not add up.
      address: `${hostOf(connection.remoteAddress)}:${at}`,
      amount: 1,
      evict: () => {
        this.#logLoser(connection);
        connection.evict();
      },
    }));
  }
}
