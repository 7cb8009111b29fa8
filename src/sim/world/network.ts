import { Prng } from "../../base/prng.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Address, ByteSocket, Listener, Network } from "../../platform/network.ts";
import { SlabCopier } from "./slab-copier.ts";
import { VirtualSocket } from "./stream.ts";
import type { Link, MessageFaults } from "./stream.ts";
import type { Trace } from "./trace.ts";

/** Default for `connectTimeoutMs`. */
const CONNECT_TIMEOUT_MS = 5000;

/** The first port that is given when a program asks for port 0. */
const FIRST_FREE_PORT = 49_152;

/** Host names that stand for the caller's own host. */
const LOCAL: ReadonlySet<string> = new Set(["", "localhost", "127.0.0.1", "0.0.0.0", "::", "::1"]);

export interface VirtualSwitchOptions {
  readonly clock: Clock;
  readonly seed: number;
  /** Range of the random one-way latency. Default 0.1 to 0.5 ms. */
  readonly latencyMs?: { readonly min: number; readonly max: number };
  /** Timeout for connecting to an unreachable host. Default 5000 ms. */
  readonly connectTimeoutMs?: number;
  /**
   * Ports on which each `write` is a datagram that can be lost, duplicated or delayed. Only tests
   * listen on these ports; real members use streams.
   */
  readonly messagePorts?: ReadonlyMap<number, MessageFaults>;
  readonly trace?: Trace;
}

interface Listening {
  readonly host: string;
  readonly accept: (socket: ByteSocket) => void;
}

/** The network of a simulated world, with all its hosts. */
export class VirtualSwitch implements Link {
  readonly clock: Clock;
  readonly prng: Prng;
  readonly copier = new SlabCopier();
  latencyMs: { readonly min: number; readonly max: number };
  /** The bytes that all streams have sent. */
  sentBytes = 0;
  readonly #trace: Trace | undefined;
  readonly #listeners = new Map<string, Listening>();
  readonly #sockets = new Set<VirtualSocket>();
  /** By sender: the hosts that it cannot reach. */
  readonly #blocked = new Map<string, Set<string>>();
  /** By sender and receiver: the additional delay in ms. */
  readonly #slow = new Map<string, Map<string, number>>();
  /** By stalled host: the callbacks to run when it resumes. */
  readonly #stalled = new Map<string, (() => void)[]>();
  /** By host: how many processes have ended there. */
  readonly #crashes = new Map<string, number>();
  /** Errors cached by message: peers redial constantly, and capturing a stack trace is slow. */
  readonly #errors = new Map<string, Error>();
  readonly #messagePorts: ReadonlyMap<number, MessageFaults>;
  readonly #connectTimeoutMs: number;
  #nextPort = FIRST_FREE_PORT;
  /** The size of `#sockets` at which the closed ones are dropped. */
  #sweepSize = 0;

  constructor(options: VirtualSwitchOptions) {
    this.clock = options.clock;
    this.prng = new Prng(options.seed);
    this.latencyMs = options.latencyMs ?? { min: 0.1, max: 0.5 };
    this.#messagePorts = options.messagePorts ?? new Map<number, MessageFaults>();
    this.#connectTimeoutMs = options.connectTimeoutMs ?? CONNECT_TIMEOUT_MS;
    this.#trace = options.trace;
  }

  /** The network for one process on host `name`; each new process needs a new one. */
  host(name: string): VirtualNetwork {
    return new VirtualNetwork(this, name);
  }

  countSent(bytes: number): void {
    this.sentBytes += bytes;
  }

  delayMs(from: string, to: string): number {
    const { min, max } = this.latencyMs;
    const slowMs = this.#slow.size === 0 ? 0 : (this.#slow.get(from)?.get(to) ?? 0);
    return min + slowMs + this.prng.float() * (max - min + slowMs);
  }

  /** Makes packets from `from` to `to` take longer, by `moreMs` to twice that; 0 ends it. */
  slow(from: string, to: string, moreMs: number): void {
    this.#note(`slow ${from} ${to} ${moreMs}`);
    const links = this.#slow.get(from) ?? new Map<string, number>();
    if (moreMs === 0) links.delete(to);
    else links.set(to, moreMs);
    if (links.size === 0) this.#slow.delete(from);
    else this.#slow.set(from, links);
  }

  blocked(from: string, to: string): boolean {
    return this.#blocked.size > 0 && this.#blocked.get(from)?.has(to) === true;
  }

  stalled(host: string): boolean {
    return this.#stalled.size > 0 && this.#stalled.has(host);
  }

  notify(host: string, callback: () => void): void {
    const crashes = this.#crashes.get(host);
    this.clock.startTimer(0, () => {
      if (this.#crashes.get(host) !== crashes) return;
      const later = this.#stalled.get(host);
      if (later === undefined) callback();
      else later.push(callback);
    });
  }

  /** Stops the process on `name` from reading its sockets until `resume`; they fill up. */
  stall(name: string): void {
    this.#note(`stall ${name}`);
    if (!this.#stalled.has(name)) this.#stalled.set(name, []);
  }

  /** Resumes the process and delivers its pending events. */
  resume(name: string): void {
    this.#note(`resume ${name}`);
    const waiting = this.#stalled.get(name) ?? [];
    this.#stalled.delete(name);
    for (const callback of waiting) this.notify(name, callback);
    for (const socket of this.#open()) if (socket.host === name) socket.pump();
  }

  /** Blocks traffic from `from` to `to`, in this direction only. Stream data is queued. */
  block(from: string, to: string): void {
    this.#note(`block ${from} ${to}`);
    const unreachable = this.#blocked.get(from);
    if (unreachable === undefined) this.#blocked.set(from, new Set([to]));
    else unreachable.add(to);
  }

  /** Reverses `block` and delivers the queued data. */
  unblock(from: string, to: string): void {
    this.#note(`unblock ${from} ${to}`);
    const unreachable = this.#blocked.get(from);
    unreachable?.delete(to);
    if (unreachable?.size === 0) this.#blocked.delete(from);
    for (const socket of this.#open()) if (socket.peerHost === from) socket.pump();
  }

  /** Cuts all connections between hosts of different groups. */
  partition(...groups: readonly (readonly string[])[]): void {
    for (const group of groups) {
      const others = groups.filter((other) => other !== group).flat();
      for (const from of group) for (const to of others) this.block(from, to);
    }
  }

  /** Unblocks all traffic and delivers the queued data. */
  heal(): void {
    this.#note("heal");
    this.#blocked.clear();
    for (const socket of this.#open()) socket.pump();
  }

  /** Breaks every connection between two hosts, as a firewall may do. */
  reset(a: string, b: string): void {
    this.#note(`reset ${a} ${b}`);
    for (const socket of this.#open()) {
      const ends = [socket.host, socket.peerHost];
      if (ends.includes(a) && ends.includes(b)) socket.close("ECONNRESET");
    }
  }

  /**
   * To be called when the process on the host has ended: it gets no more events, and its peers get
   * a reset.
   */
  crash(name: string): void {
    this.#note(`crash ${name}`);
    this.#crashes.set(name, (this.#crashes.get(name) ?? 0) + 1);
    this.#stalled.delete(name);
    for (const [key, { host }] of this.#listeners) if (host === name) this.#listeners.delete(key);
    for (const socket of this.#open()) {
      if (socket.host === name) socket.close("silent");
      else if (socket.peerHost === name) socket.close("ECONNRESET");
    }
  }

  /** Only for VirtualNetwork. */
  listen(host: string, address: Address, accept: (socket: ByteSocket) => void): Listener | Error {
    const bound =
      address.kind === "tcp" && address.port === 0
        ? { ...address, port: this.#nextPort++ }
        : address;
    const key = keyOf(host, bound);
    if (this.#listeners.has(key)) return new Error(`EADDRINUSE ${key}`);
    const listening: Listening = { host, accept };
    this.#listeners.set(key, listening);
    const close = (): void => {
      if (this.#listeners.get(key) === listening) this.#listeners.delete(key);
    };
    return { address: bound, close };
  }

  /** Only for VirtualNetwork. */
  connect(
    from: string,
    address: Address,
    done: { connected: (socket: ByteSocket) => void; failed: (error: Error) => void },
  ): void {
    const to = hostOf(from, address);
    const key = keyOf(to, address);
    this.#note(`connect ${from} ${key}`);
    const crashes = this.#crashes.get(from);
    const fail = (reason: string): void => {
      if (this.#crashes.get(from) === crashes) done.failed(this.#errorOf(`${reason} ${key}`));
    };
    if (this.blocked(from, to) || this.blocked(to, from)) {
      this.clock.startTimer(this.#connectTimeoutMs, () =>
        this.notify(from, () => fail("ETIMEDOUT")),
      );
      return;
    }
    this.clock.startTimer(this.delayMs(from, to), () => {
      const listening = this.#listeners.get(key);
      const backMs = this.delayMs(to, from);
      if (this.#crashes.get(from) !== crashes) return;
      if (listening === undefined) {
        this.clock.startTimer(backMs, () => this.notify(from, () => fail("ECONNREFUSED")));
        return;
      }
      const port = address.kind === "tcp" ? address.port : 0;
      const messageFaults = this.#messagePorts.get(port) ?? null;
      const client = new VirtualSocket(this, { host: from, remoteAddress: key }, messageFaults);
      const server = new VirtualSocket(this, { host: to, remoteAddress: from }, messageFaults);
      VirtualSocket.join(client, server);
      this.#sockets.add(client).add(server);
      // A long run without faults would otherwise keep every socket that it has ever had.
      if (this.#sockets.size >= this.#sweepSize) this.#sweepSize = 2 * this.#open().length;
      this.notify(to, () => listening.accept(server));
      this.clock.startTimer(backMs, () => {
        this.notify(from, () => {
          if (client.closed) fail("ECONNRESET");
          else done.connected(client);
        });
      });
    });
  }

  #errorOf(message: string): Error {
    const error = this.#errors.get(message) ?? new Error(message);
    this.#errors.set(message, error);
    return error;
  }

  #open(): VirtualSocket[] {
    for (const socket of this.#sockets) if (socket.closed) this.#sockets.delete(socket);
    return [...this.#sockets];
  }

  #note(line: string): void {
    this.#trace?.add(`net ${line}`);
  }
}

/**
 * The network as one process sees it. After `VirtualSwitch.crash` of its host it must not be used.
 */
export class VirtualNetwork implements Network {
  readonly #switch: VirtualSwitch;
  readonly #host: string;

  constructor(hub: VirtualSwitch, host: string) {
    this.#switch = hub;
    this.#host = host;
  }

  listen(
    address: Address,
    accept: (socket: ByteSocket) => void,
    ready: (result: Listener | Error) => void,
  ): void {
    const result = this.#switch.listen(this.#host, address, accept);
    this.#switch.clock.startTimer(0, () => ready(result));
  }

  connect(
    address: Address,
    connected: (socket: ByteSocket) => void,
    failed: (error: Error) => void,
  ): void {
    this.#switch.connect(this.#host, address, { connected, failed });
  }
}

function hostOf(own: string, address: Address): string {
  return address.kind === "unix" || LOCAL.has(address.host) ? own : address.host;
}

function keyOf(host: string, address: Address): string {
  return address.kind === "unix" ? `${host}!${address.path}` : `${host}:${address.port}`;
}
