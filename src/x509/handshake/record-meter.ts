// Bounds what the TLS records of established connections can cost a thread
// (docs/design/limits.md#tls-records).
//
// In one event-loop iteration, Node reads a socket up to 32 times, and OpenSSL processes all the
// records of each read. A record costs about the same whether it carries one byte, or none. The
// meter parses no record. It counts Node's events, and compares encrypted bytes with plaintext.
// It can stop a socket after the current read, which has about 16 KiB.
//
// Costs are counted in units of one small record, which takes about 3 µs.

import type { TLSSocket } from "node:tls";
import { bufferText } from "../../base/text.ts";
import { ChunkQueue } from "../../base/chunk-queue.ts";
import { Queue } from "../../base/queue.ts";
import type { Side } from "./certificate-filter.ts";
import { type Handle, handleOf } from "./handle.ts";
import {
  clearInterval,
  monotonicMs,
  setImmediate,
  setInterval,
  setTimeout,
} from "../../base/node/real-time.ts";

/** What a connection may cost in one event-loop iteration. Clients batch, and need far less. */
export const ITERATION_COST_MAX = 128;
/** The connections that exceeded that share this rate: about a third of a thread's time. */
const TURN_COST_PER_MS = 100;
/** One turn resumes connections until their last costs add up to this: one read of tiny records. */
const TURN_COST = 512;
/** After this much excess in one iteration, all connections stop until the next iteration. */
export const OVERLOAD_COST = 4096;
/** Counts start again only after this cost, so that a lone request needs no further iteration. */
const UNCOUNTED_COST = 32;

/** A key update derives three secrets. A session ticket or a renegotiation costs about as much. */
const MESSAGE_COST = 8;
/** The most such messages in a row, without plaintext between them. Go allows 16. */
export const IDLE_MESSAGES_MAX = 32;
/** One more is allowed after each such time, so that an idle connection can renew its keys. */
const IDLE_MESSAGE_MS = 50;

/** Encrypted bytes that give no plaintext cost one unit for each record that they can hold. */
const EMPTY_RECORD_BYTES = 22;
/** Encrypted bytes that may be on their way to plaintext: Node's largest read, and a record. */
const UNDECRYPTED_BYTES_MAX = 96 * 1024;
/** The most encrypted bytes without any event. The largest session ticket has half of this. */
export const SILENT_BYTES_MAX = 256 * 1024;
/** The interval at which connections are checked for input that caused no event. */
const SWEEP_MS = 250;

/** A connection with nearly empty records is reported once it was slowed for this cost. */
const REPORTED_COST = 2048;
/** Records count as nearly empty if they gave less plaintext than this for each unit of cost. */
const NEARLY_EMPTY_BYTES = 16;

/** The error with which a connection is closed. The text is Go's. */
export const NO_PROGRESS = "tls: too many non-advancing records";
/** The reason for which a connection is slowed. */
export const NEARLY_EMPTY = "tls: too many records with little or no data";

/** The reason for which a connection is closed when its client asks for another handshake. */
export const RENEGOTIATION = "tls: renegotiation is not supported";

/** Whether this error of a stream announces a renegotiation. The meter then closes the stream. */
export function isRenegotiation(error: Error): boolean {
  return (error as NodeJS.ErrnoException).code === "ERR_TLS_RENEGOTIATION_DISABLED";
}

/** What the meter did to a connection, and why. */
export interface RecordFlood {
  readonly action: "slowed" | "closed";
  readonly error: string;
}

export interface RecordMeterOptions {
  /** The side whose records are read. */
  readonly remote: Side;
  /** Slowed connections take turns by this name, which is the remote host. */
  readonly host: string;
  /** Called at most once for each action. */
  readonly onFlood: (flood: RecordFlood) => void;
}

/**
 * Meters a group of connections in one thread. Peers and clients have separate groups, so that a
 * client never delays a peer's turn. Without connections it has no timer.
 */
export class RecordMeter {
  /** Changes at the end of each event-loop iteration in which the connections were busy. */
  iteration = 0;
  readonly #connections = new Set<MeteredConnection>();
  /** The slowed connections by host, in the order of their turns. Invariant: no queue is empty. */
  readonly #slowed = new Map<string, Queue<MeteredConnection>>();
  #cost = 0;
  #excessCost = 0;
  #isOverloaded = false;
  #isTurnDue = false;
  #sweepTimer: NodeJS.Timeout | undefined;

  /** Meters a stream until it closes. Call this on its event "secure", if it has a `Handle`. */
  add(stream: TLSSocket, options: RecordMeterOptions): void {
    if (stream.destroyed) return;
    const connection = new MeteredConnection(this, stream, options);
    this.#connections.add(connection);
    this.#sweepTimer ??= setInterval(this.#sweep, SWEEP_MS).unref();
    stream.on("close", () => {
      this.#connections.delete(connection);
      if (this.#connections.size > 0) return;
      clearInterval(this.#sweepTimer);
      this.#sweepTimer = undefined;
    });
  }

  /** True while no connection may read, which lasts until the end of the iteration. */
  get isOverloaded(): boolean {
    return this.#isOverloaded;
  }

  /** Counts the work for a connection. `isExcess` is true beyond that connection's allowance. */
  count(cost: number, isExcess: boolean): void {
    const wasCounting = this.#cost >= UNCOUNTED_COST;
    this.#cost += cost;
    if (!wasCounting && this.#cost >= UNCOUNTED_COST) setImmediate(this.#endIteration);
    if (!isExcess || this.#isOverloaded) return;
    this.#excessCost += cost;
    // Stopping and resuming a connection costs about one unit, which must not outweigh the flood.
    if (this.#excessCost < OVERLOAD_COST + this.#connections.size) return;
    this.#isOverloaded = true;
    for (const connection of this.#connections) connection.stopReading();
  }

  /** Queues a connection that has stopped reading for its next turn. */
  slow(connection: MeteredConnection, host: string): void {
    const queue = this.#slowed.get(host) ?? new Queue();
    queue.push(connection);
    this.#slowed.set(host, queue);
    if (!this.#isTurnDue) setTimeout(this.#takeTurn, ITERATION_COST_MAX / TURN_COST_PER_MS);
    this.#isTurnDue = true;
  }

  readonly #endIteration = (): void => {
    this.iteration += 1;
    this.#cost = 0;
    this.#excessCost = 0;
    if (!this.#isOverloaded) return;
    this.#isOverloaded = false;
    for (const connection of this.#connections) connection.resumeReading();
  };

  readonly #takeTurn = (): void => {
    let cost = 0;
    for (const [host, queue] of this.#slowed) {
      const connection = queue.shift()!;
      this.#slowed.delete(host);
      if (queue.size > 0) this.#slowed.set(host, queue);
      cost += connection.takeTurn();
      if (cost >= TURN_COST) break;
    }
    // The pause after a turn holds even if no other connection is waiting yet.
    this.#isTurnDue = cost > 0 || this.#slowed.size > 0;
    if (this.#isTurnDue) setTimeout(this.#takeTurn, cost / TURN_COST_PER_MS);
  };

  readonly #sweep = (): void => {
    for (const connection of this.#connections) connection.sweep();
  };
}

/**
 * Stands between Node's handle and its readable stream, by overriding the stream's `push` and
 * `_read`. Plaintext that arrives while the connection is slowed or paused is merged here, because
 * the stream would keep an array for each record.
 */
class MeteredConnection {
  readonly #meter: RecordMeter;
  readonly #stream: TLSSocket;
  readonly #options: RecordMeterOptions;
  readonly #handle: Handle;
  readonly #push: TLSSocket["push"];
  readonly #read: TLSSocket["_read"];

  /** Plaintext that the stream has not got yet. Null if there is none. */
  #waiting: ChunkQueue | null = null;
  #wantsData = true;
  #isSlowed = false;
  #hasEnded = false;

  /** The cost in the iteration `#iteration`; or, while it is slowed, since that iteration. */
  #cost = 0;
  #iteration = -1;
  #totalCost = 0;
  /** The part of the total for which the connection has been slowed. */
  #slowedCost = 0;
  #isReported = false;
  #plainBytes = 0;
  /** The encrypted bytes beyond `#plainBytes` that have been counted, or that are free. */
  #countedBytes: number;
  /** The encrypted bytes at the last event. */
  #advancedBytes: number;
  #idleMessages = 0;
  #lastMessageMs = 0;

  constructor(meter: RecordMeter, stream: TLSSocket, options: RecordMeterOptions) {
    this.#meter = meter;
    this.#stream = stream;
    this.#options = options;
    this.#handle = handleOf(stream)!;
    this.#advancedBytes = this.#handle._parent.bytesRead;
    this.#countedBytes = this.#advancedBytes + UNDECRYPTED_BYTES_MAX;
    this.#push = stream.push.bind(stream);
    this.#read = stream._read.bind(stream);
    stream.push = (chunk: Uint8Array | null) => this.#onPlaintext(chunk);
    stream._read = () => {
      this.#wantsData = true;
      this.resumeReading();
    };
    // OpenSSL logs the secret that follows each key update.
    const label = `${options.remote.toUpperCase()}_TRAFFIC_SECRET_N`;
    this.#handle.enableKeylogCallback();
    stream.on("keylog", (line) => {
      if (bufferText(line, 0, label.length) === label) this.#onMessage();
    });
    if (options.remote === "server") {
      // A server's request for a renegotiation is refused, and that ends like a handshake.
      stream.on("secure", () => this.#onMessage()).on("session", () => this.#onMessage());
    } else {
      // Without this, there is no event before OpenSSL has read a ClientHello of up to 128 KiB.
      stream.disableRenegotiation();
      stream.on("error", (error: Error) => isRenegotiation(error) && this.#onRenegotiation());
    }
  }

  /** Takes effect after the records of the current read. */
  stopReading(): void {
    if (this.#stream.destroyed) return;
    this.#handle.reading = false;
    this.#handle.readStop();
  }

  /** Passes on the waiting plaintext and reads again, unless something still forbids that. */
  resumeReading(): void {
    while (this.#mayPush && this.#waiting !== null) this.#pushWaiting();
    if (this.#mayPush && !this.#meter.isOverloaded) this.#read(0);
  }

  /** Ends the wait of a slowed connection. Returns the cost for which it has waited. */
  takeTurn(): number {
    const cost = this.#cost;
    this.#cost = 0;
    this.#isSlowed = false;
    this.resumeReading();
    return cost;
  }

  /** Finds input that causes no event, such as a long message in records of one byte. */
  sweep(): void {
    const { bytesRead } = this.#handle._parent;
    if (this.#stream.destroyed || bytesRead === this.#advancedBytes) return;
    // Node's HTTP/2 takes plaintext from the handle, without `push`.
    if (this.#stream.bytesRead > this.#plainBytes) {
      this.#plainBytes = this.#stream.bytesRead;
      this.#advancedBytes = bytesRead;
      this.#idleMessages = 0;
    }
    if (bytesRead - this.#advancedBytes > SILENT_BYTES_MAX) this.#close();
  }

  get #mayPush(): boolean {
    return this.#wantsData && !this.#isSlowed && !this.#hasEnded && !this.#stream.destroyed;
  }

  /** Returns false if Node must stop reading. */
  #onPlaintext(chunk: Uint8Array | null): boolean {
    if (chunk === null) {
      this.#hasEnded = true;
      while (this.#waiting !== null) this.#pushWaiting();
      return this.#push(null);
    }
    this.#plainBytes += chunk.length;
    this.#idleMessages = 0;
    this.#count(1);
    if (this.#mayPush && this.#waiting === null) return this.#pushNow(chunk);
    (this.#waiting ??= new ChunkQueue()).push(chunk);
    return false;
  }

  #pushWaiting(): void {
    const waiting = this.#waiting!;
    const chunk = waiting.shift()!;
    if (waiting.bytes === 0) this.#waiting = null;
    this.#pushNow(chunk);
  }

  #pushNow(chunk: Uint8Array): boolean {
    // The stream may call `_read` from inside `push`.
    this.#wantsData = false;
    if (this.#push(chunk)) this.#wantsData = true;
    return this.#wantsData;
  }

  /** As Go does, it closes the connection after the alert, which OpenSSL is about to send. */
  #onRenegotiation(): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.stopReading();
    this.#options.onFlood({ action: "closed", error: RENEGOTIATION });
    this.#meter.count(TURN_COST, true);
    setImmediate(() => this.#stream.destroy(new Error(RENEGOTIATION)));
  }

  /** Counts a message of TLS itself. */
  #onMessage(): void {
    const nowMs = monotonicMs();
    const forgiven = (nowMs - this.#lastMessageMs) / IDLE_MESSAGE_MS;
    this.#lastMessageMs = nowMs;
    this.#idleMessages = Math.max(0, this.#idleMessages - forgiven) + 1;
    if (this.#idleMessages > IDLE_MESSAGES_MAX) this.#close();
    this.#count(MESSAGE_COST);
  }

  /** Counts an event, and the records without an event that may have come before it. */
  #count(eventCost: number): void {
    const meter = this.#meter;
    const { bytesRead } = this.#handle._parent;
    const uncountedBytes = Math.max(0, bytesRead - this.#plainBytes - this.#countedBytes);
    const cost = eventCost + Math.floor(uncountedBytes / EMPTY_RECORD_BYTES);
    this.#countedBytes += uncountedBytes;
    this.#advancedBytes = bytesRead;
    if (this.#iteration !== meter.iteration && !this.#isSlowed) this.#cost = 0;
    this.#iteration = meter.iteration;
    this.#cost += cost;
    this.#totalCost += cost;
    const isExcess = this.#cost > ITERATION_COST_MAX;
    meter.count(cost, isExcess);
    if (isExcess && !this.#stream.destroyed) this.#slow(cost);
  }

  #slow(cost: number): void {
    this.#slowedCost += this.#isSlowed ? cost : this.#cost;
    const isNearlyEmpty = this.#plainBytes < this.#totalCost * NEARLY_EMPTY_BYTES;
    if (isNearlyEmpty && this.#slowedCost > REPORTED_COST && !this.#isReported) {
      this.#isReported = true;
      this.#options.onFlood({ action: "slowed", error: NEARLY_EMPTY });
    }
    if (this.#isSlowed) return;
    this.#isSlowed = true;
    this.stopReading();
    this.#meter.slow(this, this.#options.host);
  }

  #close(): void {
    if (this.#stream.destroyed) return;
    this.#options.onFlood({ action: "closed", error: NO_PROGRESS });
    this.#stream.destroy(new Error(NO_PROGRESS));
  }
}
