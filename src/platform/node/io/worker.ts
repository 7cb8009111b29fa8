// An I/O thread. It runs the same sockets and handshakes as a member without threads, and does what
// the main thread commands. An exception here ends the thread, and with it the process.

import { newRingBuffers } from "./ring-buffers.ts";
import { getHeapStatistics } from "node:v8";
import { runInNewContext } from "node:vm";
import { parentPort, workerData } from "node:worker_threads";
import type { Logger } from "../../logger.ts";
import type { Listener } from "../../network.ts";
import { NodeClock } from "../clock.ts";
import { NodeNetwork, type NodeSocket } from "../network.ts";
import { Credentials, readerOf } from "../tls/credentials.ts";
import type { HandshakeContext } from "../tls/handshake.ts";
import { LocalHandshaker } from "../tls/handshaker.ts";
import { Acceptor } from "./acceptor.ts";
import {
  type Command,
  Kind,
  messageReceiver,
  type NetworkName,
  type NetworkShare,
  type RecordSink,
  sendMessage,
  type ThreadInput,
} from "./protocol.ts";
import { afterQueuedWrites, Relay, type RelayContext } from "./relay.ts";
import { RingReader, type RingRecord, RingWriter } from "./ring.ts";
import { WakeSignal } from "./wake-signal.ts";
import { setImmediate } from "../../../base/node/real-time.ts";

/** Connection ids wrap around here, so that they stay small integers. */
const IDS = 2 ** 30;
/** V8's options are tuned for the main thread, and would let each thread keep 64 MiB of garbage. */
const GARBAGE_BYTES_MIN = 16 * 1024 * 1024;
/** The main thread logs each change of the TLS files once for all threads. */
const NO_LOG: Logger = { enabled: () => false, log: () => {}, with: () => NO_LOG };

class IoWorker implements RecordSink {
  readonly #clock = new NodeClock();
  readonly #dialler = new NodeNetwork();
  readonly #buffers = newRingBuffers();
  readonly #toMain: RingWriter;
  readonly #mainSignal: WakeSignal;
  readonly #networks: Record<NetworkName, { acceptor: Acceptor; context: RelayContext }>;
  readonly #relays = new Map<number, Relay>();
  readonly #listeners = new Map<number, Listener>();
  readonly #endpoints = new Map<number, { credentials: Credentials; tls: LocalHandshaker }>();
  #lastId = 0;
  #isWakeDue = false;
  #liveBytes = usedBytes();
  #collect: (() => void) | undefined;

  constructor({ toMain, mainSignal, networks }: ThreadInput) {
    this.#toMain = new RingWriter(toMain);
    this.#mainSignal = new WakeSignal(mainSignal);
    this.#networks = { peer: this.#join(networks.peer), client: this.#join(networks.client) };
  }

  /** Serves the main thread's records from now on. */
  serve(ring: RingReader, signal: WakeSignal): void {
    const receiveMessage = messageReceiver((command: Command) => this.#execute(command));
    const receive = (record: RingRecord): void => {
      if (record.kind === Kind.message) receiveMessage(record);
      else this.#relays.get(record.id)?.receive(record);
    };
    signal.listen(() => {
      if (ring.read(receive)) this.#mainSignal.raise();
    });
  }

  /**
   * Blocks while the ring is full, which leaves further input to the system's buffers. This cannot
   * deadlock, because the main thread never waits for an I/O thread.
   */
  send(kind: number, id: number, amount = 0, payload?: Uint8Array): void {
    while (!this.#toMain.write(kind, id, amount, payload)) {
      this.#mainSignal.raise();
      this.#toMain.waitForSpace();
    }
    // One wake-up serves all sockets that were ready in this iteration.
    if (!this.#isWakeDue) setImmediate(this.#wakeMain);
    this.#isWakeDue = true;
  }

  readonly #wakeMain = (): void => {
    this.#isWakeDue = false;
    this.#mainSignal.raise();
  };

  #join(share: NetworkShare): { acceptor: Acceptor; context: RelayContext } {
    const context: RelayContext = {
      clock: this.#clock,
      sink: this,
      buffers: this.#buffers,
      readAheadBytes: 0,
      forget: (id) => void this.#relays.delete(id),
    };
    const acceptor = new Acceptor(share, (listener, socket) => {
      const id = this.#add(context, socket);
      sendMessage(this, { type: "accepted", listener, id, remoteAddress: socket.remoteAddress });
    });
    return { acceptor, context };
  }

  #add(context: RelayContext, socket: NodeSocket): number {
    do this.#lastId = (this.#lastId + 1) % IDS;
    while (this.#relays.has(this.#lastId));
    this.#relays.set(this.#lastId, new Relay(context, this.#lastId, socket));
    return this.#lastId;
  }

  #execute(command: Command): void {
    switch (command.type) {
      case "listen":
        return this.#listen(command);
      case "closeListener":
        this.#listeners.get(command.listener)?.close();
        return void this.#listeners.delete(command.listener);
      case "dial":
        return this.#dial(command);
      case "openTls":
        return this.#openTls(command);
      case "useFiles": {
        const { credentials } = this.#endpoints.get(command.endpoint)!;
        return void credentials.reload(NO_LOG, () => {}, readerOf(command.files));
      }
      case "secure":
        return this.#secure(command);
      case "ping":
        this.#collectGarbage();
        return afterQueuedWrites(this.#clock, () =>
          sendMessage(this, { type: "pong", ping: command.ping }),
        );
    }
  }

  #listen(command: Command & { type: "listen" }): void {
    const { listener } = command;
    this.#networks[command.network].acceptor.listen(command, (result) => {
      if (result instanceof Error)
        return sendMessage(this, { type: "listenFailed", listener, error: result.message });
      this.#listeners.set(listener, result);
      sendMessage(this, { type: "listening", listener, address: result.address });
    });
  }

  #dial({ dial, network, address }: Command & { type: "dial" }): void {
    const connected = (socket: NodeSocket): void => {
      // A dialled socket would start to read before it has a handler.
      socket.pause();
      const id = this.#add(this.#networks[network].context, socket);
      sendMessage(this, { type: "dialled", dial, id, remoteAddress: socket.remoteAddress });
    };
    const failed = ({ message }: Error): void =>
      sendMessage(this, { type: "dialFailed", dial, error: message });
    try {
      this.#dialler.connect(address, connected, failed);
    } catch (error) {
      // Node throws for a malformed address, which must fail only this dial.
      failed(error as Error);
    }
  }

  #openTls({ endpoint, options: shared, files }: Command & { type: "openTls" }): void {
    // The main thread limits the pending handshakes of all threads together.
    const options = { ...shared, pendingMax: () => Infinity };
    const credentials = new Credentials(options, readerOf(files));
    const context: HandshakeContext = {
      clock: this.#clock,
      options,
      credentials,
      onFlood: (remoteAddress, flood) =>
        sendMessage(this, { type: "flood", endpoint, remoteAddress, flood }),
    };
    // The main thread has reloaded the files before it asks for a handshake.
    const tls = new LocalHandshaker(context, (next) => next());
    this.#endpoints.set(endpoint, { credentials, tls });
  }

  #secure({ endpoint, id, side }: Command & { type: "secure" }): void {
    const { tls } = this.#endpoints.get(endpoint)!;
    this.#relays.get(id)!.secure((raw, done) => {
      if ("use" in side) tls.accept(raw, side.use, done);
      else tls.connect(raw, side.serverName, done);
    });
  }

  #collectGarbage(): void {
    const bytes = usedBytes();
    this.#liveBytes = Math.min(this.#liveBytes, bytes);
    if (bytes - this.#liveBytes < Math.max(GARBAGE_BYTES_MIN, this.#liveBytes)) return;
    // The server exposes this function to new contexts when it has started.
    this.#collect ??= runInNewContext("globalThis.gc") as (() => void) | undefined;
    this.#collect?.();
    this.#liveBytes = usedBytes();
  }
}

function usedBytes(): number {
  const { used_heap_size: heap, external_memory: external } = getHeapStatistics();
  return heap + external;
}

const input = workerData as ThreadInput;
new IoWorker(input).serve(new RingReader(input.toThread), new WakeSignal(input.threadSignal));
// Keeps the thread alive while it has no sockets.
parentPort!.on("message", () => {});
