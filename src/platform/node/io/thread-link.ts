import type { Worker } from "node:worker_threads";
import { startWorker } from "../assets.ts";
import { ThreadOutbox } from "./outbox.ts";
import {
  type Command,
  Kind,
  messageReceiver,
  type Report,
  sendMessage,
  type ThreadInput,
} from "./protocol.ts";
import { ringMemory, RingReader, type RingRecord, RingWriter } from "./ring.ts";
import { ThreadSocket } from "./thread-socket.ts";
import { WakeSignal } from "./wake-signal.ts";
import { setImmediate } from "../../../base/node/real-time.ts";

/** Each ring holds two full windows of a connection. */
const TO_THREAD_BYTES = 2 * 1024 * 1024;
const TO_MAIN_BYTES = 1024 * 1024;

const IMMEDIATES = { defer: (callback: () => void): void => setImmediate(callback) };

/** Starts an I/O thread, and is the main thread's end of its rings. */
export class ThreadLink {
  readonly name: string;
  readonly worker: Worker;
  /** The open connections by id. */
  readonly sockets = new Map<number, ThreadSocket>();
  readonly #signal = new WakeSignal();
  readonly #outbox: ThreadOutbox;
  readonly #toThread: RingWriter;
  readonly #ring: RingReader;
  readonly #receiveMessage: (record: RingRecord) => void;
  /** The thread's positions in its rings at the watchdog's last check. */
  #lastPositions = "";
  /** The watchdog's checks since those positions last changed. */
  #stuckChecks = 0;
  #isWakeDue = false;

  constructor(
    name: string,
    { mainSignal, networks }: Pick<ThreadInput, "mainSignal" | "networks">,
    onReport: (link: ThreadLink, report: Report) => void,
  ) {
    const toThread = ringMemory(TO_THREAD_BYTES);
    const toMain = ringMemory(TO_MAIN_BYTES);
    const threadSignal = this.#signal.memory;
    this.name = name;
    this.#toThread = new RingWriter(toThread);
    this.#outbox = new ThreadOutbox(this.#toThread, this.#wakeSoon);
    this.#ring = new RingReader(toMain);
    this.#receiveMessage = messageReceiver((report: Report) => onReport(this, report));
    this.worker = startWorker("src/platform/node/io/worker.ts", {
      name,
      workerData: { toThread, toMain, threadSignal, mainSignal, networks } satisfies ThreadInput,
      transferList: [...networks.peer.ports, ...networks.client.ports],
    });
  }

  send(command: Command): void {
    sendMessage(this.#outbox, command);
  }

  /** See `ThreadOutbox.isBehind`. */
  isBehind(): boolean {
    return this.#outbox.isBehind();
  }

  /**
   * Returns the number of checks in a row, up to this one, that have found no progress. A busy
   * thread may answer a ping very late, so every record that it takes or writes counts as progress.
   */
  checkProgress(): number {
    const positions = `${this.#toThread.readerPosition()} ${this.#ring.writerPosition()}`;
    this.#stuckChecks = positions === this.#lastPositions ? this.#stuckChecks + 1 : 0;
    this.#lastPositions = positions;
    return this.#stuckChecks;
  }

  /** Makes the socket for a connection that the thread has reported. */
  addSocket({ id, remoteAddress }: { id: number; remoteAddress: string }): ThreadSocket {
    const socket = new ThreadSocket(this.#outbox, IMMEDIATES, id, remoteAddress);
    this.sockets.set(id, socket);
    return socket;
  }

  /** Handles what the thread has sent, and sends what has waited for space. */
  poll(): void {
    this.#ring.read(this.#receive);
    this.#outbox.retry();
  }

  readonly #receive = (record: RingRecord): void => {
    if (record.kind === Kind.message) this.#receiveMessage(record);
    else this.sockets.get(record.id)?.receive(record);
  };

  /** One wake-up serves all records that the current callback of the event loop writes. */
  readonly #wakeSoon = (): void => {
    if (!this.#isWakeDue) void Promise.resolve().then(this.#wake);
    this.#isWakeDue = true;
  };

  readonly #wake = (): void => {
    this.#isWakeDue = false;
    this.#signal.raise();
  };
}
