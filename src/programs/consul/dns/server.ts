// DNS over UDP and TCP. Queries are answered in the scheduler's time slices, by address in turn.
//
// With a wildcard as `--dns-addr`:
// - An answer leaves from the address that was asked only if a running interface has it. Any other
//   address, such as 127.0.0.2, must be named in the flag.

import dgram from "node:dgram";
import { once } from "node:events";
import { isIPv6 } from "node:net";
import { networkInterfaces } from "node:os";
import { hostOf } from "../../../base/address.ts";
import type { ByteSocket, SocketHandler } from "../../../platform/network.ts";
import { type ClientConnection, ClientTable } from "../../../platform/sched/client-table.ts";
import type { ProcessPlatform } from "../../../platform/sched/resources.ts";
import type { StepOutcome } from "../../../platform/sched/scheduler.ts";
import { QUERY_BYTES_MAX } from "./message.ts";

/** Each holds at most one read of input and two large responses, so all hold about 48 MiB. */
const CONNECTIONS_MAX = 256;
/** A connection is closed after this time without a complete query (RFC 7766 §6.2.3). */
const IDLE_MS = 10_000;
/** Datagrams that wait for a time slice. More are dropped, and sent again. */
const DATAGRAMS_MAX = 2048;
const DATAGRAMS_PER_HOST_MAX = 256;
/** Of the responses that one socket has not sent yet. */
const UNSENT_BYTES_MAX = 1024 * 1024;
/** A new address of the host, such as that of a container bridge, is served after this time. */
const ADDRESS_SCAN_MS = 2000;
const LENGTH_BYTES = 2;

type Respond = (query: Buffer, isTcp: boolean) => Buffer | null;
type World = Pick<ProcessPlatform, "clock" | "scheduler">;

/** The addresses of this host that a wildcard stands for. */
function addressesBehind(wildcard: string): string[] {
  try {
    return Object.entries(networkInterfaces()).flatMap(([name, all]) =>
      all!
        .filter(({ family }) => wildcard === "::" || family === "IPv4")
        .map(({ address, scopeid }) => (scopeid ? `${address}%${name}` : address)),
    );
  } catch {
    // A sandbox may forbid the listing. The wildcard's own socket still answers.
    return [];
  }
}

/**
 * Serves UDP at an IP address. Returns the function that stops it. @throws Error if it cannot bind.
 *
 * A client accepts a response only from the address that it has asked. Node does not report that
 * address, so a wildcard gets one more socket for each address of the host.
 */
export async function serveUdp(
  world: World,
  host: string,
  port: number,
  respond: Respond,
): Promise<() => void> {
  const isWildcard = host === "0.0.0.0" || host === "::";
  // On Linux, `reuseAddr` would let any other user bind the port too.
  const sharing = process.platform === "linux" ? "reusePort" : "reuseAddr";
  const receive = udpReceiver(world, respond);
  const sockets = new Map<string, dgram.Socket>();
  const close = (address: string): void => {
    sockets.get(address)?.close();
    sockets.delete(address);
  };
  const open = async (address: string): Promise<void> => {
    const socket = dgram.createSocket({
      type: isIPv6(address) ? "udp6" : "udp4",
      [sharing]: isWildcard,
    });
    sockets.set(address, socket);
    socket.on("message", (query, from) => receive(socket, query, from)).on("error", () => {});
    await once(socket.bind(port, address), "listening");
  };
  let timer = 0;
  const scan = async (): Promise<void> => {
    timer = world.clock.startTimer(ADDRESS_SCAN_MS, () => void scan());
    const wanted = new Set([host, ...addressesBehind(host)]);
    for (const address of sockets.keys()) if (!wanted.has(address)) close(address);
    const added = [...wanted].filter((address) => !sockets.has(address));
    // A new IPv6 address cannot be bound at first, so the next scan tries again.
    await Promise.all(added.map((address) => open(address).catch(() => close(address))));
  };
  await open(host);
  if (isWildcard) await scan();
  return () => {
    world.clock.cancelTimer(timer);
    for (const address of sockets.keys()) close(address);
  };
}

/** Returns the function that answers or queues a datagram. All sockets share its limits. */
function udpReceiver({ scheduler }: World, respond: Respond) {
  const waiting = new Map<string, number>();
  let waitingCount = 0;
  const count = (address: string, change: number): void => {
    waitingCount += change;
    waiting.set(address, (waiting.get(address) ?? 0) + change);
    if (waiting.get(address) === 0) waiting.delete(address);
  };
  const answer = (socket: dgram.Socket, query: Buffer, from: dgram.RemoteInfo): void => {
    try {
      const response = socket.getSendQueueSize() < UNSENT_BYTES_MAX ? respond(query, false) : null;
      if (response !== null) socket.send(response, from.port, from.address);
    } catch {
      // The socket has been closed, or the sender has forged the port 0.
    }
  };
  return (socket: dgram.Socket, query: Buffer, from: dgram.RemoteInfo): void => {
    if (query.length > QUERY_BYTES_MAX) return;
    if (scheduler.hasTime("request") && !waiting.has(from.address))
      return answer(socket, query, from);
    if (waitingCount >= DATAGRAMS_MAX || waiting.get(from.address) === DATAGRAMS_PER_HOST_MAX)
      return;
    count(from.address, 1);
    const step = (): StepOutcome => {
      count(from.address, -1);
      answer(socket, query, from);
      return "done";
    };
    scheduler.add({ step }, "request", from.address);
  };
}

/** Returns the function that serves an accepted TCP connection. */
export function tcpAcceptor(world: World, respond: Respond): (socket: ByteSocket) => void {
  const table = new ClientTable(CONNECTIONS_MAX);
  return (socket) => {
    const connection = new DnsConnection(world, table, socket, respond);
    socket.attach(connection);
    if (!table.add(connection, world.clock)) connection.evict();
  };
}

/** Invariant: the socket is not read while a complete query waits for its answer. */
class DnsConnection implements SocketHandler, ClientConnection {
  readonly remoteAddress: string;
  user = null;
  lastInput: number;
  inputs = 0;
  readonly #world: World;
  readonly #table: ClientTable;
  readonly #socket: ByteSocket;
  readonly #respond: Respond;
  #input = Buffer.of();
  #hasEnded = false;
  #timer = 0;

  constructor(world: World, table: ClientTable, socket: ByteSocket, respond: Respond) {
    this.remoteAddress = socket.remoteAddress;
    this.lastInput = ++table.inputs;
    this.#world = world;
    this.#table = table;
    this.#socket = socket;
    this.#respond = respond;
    this.#restartTimer();
  }

  onData(chunk: Uint8Array): void {
    this.lastInput = ++this.#table.inputs;
    this.inputs += 1;
    this.#input = Buffer.concat([this.#input, chunk]);
    this.#socket.pause();
    this.onDrain();
  }

  onDrain(): void {
    this.#world.scheduler.add(this, "request", hostOf(this.remoteAddress));
  }

  onEnd(): void {
    this.#hasEnded = true;
    this.onDrain();
  }

  onClose(): void {
    this.#input = Buffer.of();
    this.#table.remove(this);
    this.#world.clock.cancelTimer(this.#timer);
  }

  evict(): void {
    this.onClose();
    this.#socket.destroy();
  }

  /** Answers one query. The task sleeps while it waits for its socket. */
  step(): StepOutcome {
    const input = this.#input;
    const end = LENGTH_BYTES + (input.length < LENGTH_BYTES ? 0 : input.readUInt16BE(0));
    if (input.length < end && end <= QUERY_BYTES_MAX) {
      if (this.#hasEnded) this.#socket.end();
      else this.#socket.resume();
      return this.#hasEnded ? "done" : "asleep";
    }
    const response =
      end > QUERY_BYTES_MAX ? null : this.#respond(input.subarray(LENGTH_BYTES, end), true);
    if (response === null) {
      this.evict();
      return "done";
    }
    this.#input = input.subarray(end);
    this.#restartTimer();
    const hasCapacity = this.#socket.write(
      Buffer.concat([Buffer.of(response.length >> 8, response.length & 0xff), response]),
    );
    return hasCapacity ? "again" : "asleep";
  }

  #restartTimer(): void {
    this.#world.clock.cancelTimer(this.#timer);
    this.#timer = this.#world.clock.startTimer(IDLE_MS, () => this.evict());
  }
}
