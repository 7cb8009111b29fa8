// Both ends of the connections of an I/O thread, in one thread, so that a test can schedule them.

import { BufferPool } from "../../../base/buffer-pool.ts";
import assert from "node:assert/strict";
import type { SocketHandler } from "../../network.ts";
import { ThreadOutbox } from "../io/outbox.ts";
import { Kind, messageReceiver, type Report } from "../io/protocol.ts";
import { Relay, type RelayContext } from "../io/relay.ts";
import { ringMemory, RingReader, RingWriter } from "../io/ring.ts";
import { ThreadSocket } from "../io/thread-socket.ts";
import type { SystemSocket } from "../network.ts";

/** Every stream repeats a pattern of this length, which is prime so that a shift shows. */
const PERIOD = 251;
const PATTERN = Buffer.alloc(
  2 ** 22,
  Uint8Array.from({ length: PERIOD }, (_, at) => at),
);

function bytesAt(offset: number, length: number): Buffer {
  return PATTERN.subarray(offset % PERIOD, (offset % PERIOD) + length);
}

/** A socket that keeps the written buffers while it is stalled, and checks what it sends. */
class ScriptedSocket implements SystemSocket {
  readonly remoteAddress = "@";
  onWritten: (() => void) | null = null;
  handler!: SocketHandler;
  isStalled = false;
  isPaused = false;
  isEnded = false;
  sentBytes = 0;
  writes = 0;
  readBytes = 0;
  readonly #queue: Uint8Array[] = [];

  attach(handler: SocketHandler): void {
    this.handler = handler;
  }

  write(bytes: Uint8Array): boolean {
    assert.ok(!this.isEnded, "data follows the end");
    this.#queue.push(bytes);
    this.writes += 1;
    if (!this.isStalled) this.send(Infinity);
    return true;
  }

  /** The system takes `count` buffers. */
  send(count: number): void {
    for (const bytes of this.#queue.splice(0, count)) {
      assert.ok(bytesAt(this.sentBytes, bytes.length).equals(bytes), "wrong output");
      this.sentBytes += bytes.length;
    }
    this.onWritten?.();
  }

  /** Brings `count` reads of `length` bytes, but none while it is paused. */
  read(length: number, count = 1): void {
    for (let left = count; left > 0 && !this.isPaused; left--) {
      this.handler.onData(bytesAt(this.readBytes, length));
      this.readBytes += length;
    }
  }

  queuedBytes(): number {
    return this.#queue.reduce((sum, bytes) => sum + bytes.length, 0);
  }

  pause(): void {
    this.isPaused = true;
  }

  resume(): void {
    this.isPaused = false;
  }

  end(): void {
    this.isEnded = true;
  }

  destroyWhenSent(): void {
    this.send(Infinity);
    this.destroy();
  }

  destroy(): void {
    this.handler.onClose(null);
  }
}

/** A connection, with a handler that checks its input. */
class RigConnection implements SocketHandler {
  readonly system = new ScriptedSocket();
  readonly socket: ThreadSocket;
  readonly events: string[] = [];
  writtenBytes = 0;
  receivedBytes = 0;
  receivedChunks = 0;
  isBlocked = false;
  /** `queuedBytes()` at the last write or event, as a memory account would have it. */
  chargedBytes = 0;
  sentEvents = 0;
  #isPaused = false;

  constructor(socket: ThreadSocket) {
    this.socket = socket;
  }

  /** Writes the next bytes, and overwrites their buffer if that is allowed. */
  write(length: number): void {
    const bytes = Buffer.from(bytesAt(this.writtenBytes, length));
    this.writtenBytes += length;
    if (!this.socket.write(bytes)) this.isBlocked = true;
    this.chargedBytes = this.socket.queuedBytes();
    if (this.socket.hasCopiedAll() || this.socket.queuedBytes() === 0) bytes.fill(0);
  }

  setPaused(isPaused: boolean): void {
    if (isPaused) this.socket.pause();
    else this.socket.resume();
    this.#isPaused = isPaused;
  }

  onData(chunk: Uint8Array): void {
    assert.ok(!this.#isPaused && this.events.length === 0, "input at the wrong time");
    assert.ok(bytesAt(this.receivedBytes, chunk.length).equals(chunk), "wrong input");
    this.receivedBytes += chunk.length;
    this.receivedChunks += 1;
  }

  onDrain(): void {
    assert.ok(this.isBlocked && this.socket.queuedBytes() === 0, "a drain at the wrong time");
    this.isBlocked = false;
    this.chargedBytes = 0;
  }

  onSent(): void {
    assert.ok(!this.isBlocked && this.socket.queuedBytes() === 0, "onSent at the wrong time");
    this.sentEvents++;
    this.chargedBytes = 0;
  }

  onEnd(): void {
    this.events.push("end");
  }

  onClose(error: string | null): void {
    this.events.push(`close ${error}`);
  }
}

/** Two rings, and any number of connections over them. */
export class RelayRig {
  readonly #toMain = ringMemory(2 ** 18);
  readonly #threadReader: RingReader;
  readonly #threadWriter = new RingWriter(this.#toMain);
  readonly #mainReader = new RingReader(this.#toMain);
  readonly outbox: ThreadOutbox;
  readonly #relays = new Map<number, Relay>();
  readonly #sockets: ThreadSocket[] = [];
  readonly #callbacks: (() => void)[] = [];
  #activity = 0;
  readonly context: RelayContext = {
    clock: {
      defer: (callback) => void this.#callbacks.push(callback),
      startTimer: (_, callback) => this.#callbacks.push(callback),
    },
    sink: {
      send: (kind, id, amount = 0, payload = new Uint8Array(0)) => {
        this.#activity++;
        while (!this.#threadWriter.write(kind, id, amount, payload)) this.runMain();
      },
    },
    buffers: new BufferPool(),
    readAheadBytes: 0,
    forget: (id) => void this.#relays.delete(id),
  };

  /** By default the ring to the thread is so small that it is often full. */
  constructor(toThreadBytes = 2 ** 18) {
    const toThread = ringMemory(toThreadBytes);
    this.#threadReader = new RingReader(toThread);
    this.outbox = new ThreadOutbox(new RingWriter(toThread), () => this.#activity++);
  }

  open(): RigConnection {
    const id = this.#sockets.length;
    const connection = new RigConnection(
      new ThreadSocket(this.outbox, this.context.clock, id, "@"),
    );
    this.#sockets.push(connection.socket);
    this.#relays.set(id, new Relay(this.context, id, connection.system));
    connection.socket.attach(connection);
    this.runThread();
    return connection;
  }

  runThread(): void {
    this.#threadReader.read((record) => this.#relays.get(record.id)?.receive(record));
  }

  runMain(): void {
    const receiveMessage = messageReceiver((report: Report) => {
      if (report.type === "closed") this.#sockets[report.id]!.closed(report.error);
    });
    this.#mainReader.read((record) =>
      record.kind === Kind.message
        ? receiveMessage(record)
        : this.#sockets[record.id]!.receive(record),
    );
    this.outbox.retry();
  }

  /** Runs the timers and deferred callbacks of both sides. */
  runCallbacks(): void {
    for (const callback of this.#callbacks.splice(0)) callback();
  }

  /** Runs everything until nothing more happens. */
  settle(): void {
    do {
      this.#activity = 0;
      this.runThread();
      this.runMain();
      this.runCallbacks();
    } while (this.#activity + this.#callbacks.length > 0);
  }
}
