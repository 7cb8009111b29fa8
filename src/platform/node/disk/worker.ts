/**
 * The disk thread, which NodeDisk starts: runs the operations in the ring one after the other, with
 * blocking calls.
 */
import * as fs from "node:fs";
import { runInNewContext } from "node:vm";
import { parentPort, receiveMessageOnPort, workerData } from "node:worker_threads";
import { saveCompiledCode } from "../assets.ts";
import { allocate, posixCode, rename, syncDirectory, writeAll } from "./posix.ts";
import { Code, Control, RING_WORDS, timesPosition, timeWord } from "./ring.ts";
import type { BufferMessage, FailureMessage, WorkerInput } from "./ring.ts";
import { monotonicMs } from "../../../base/node/real-time.ts";

const MASK = RING_WORDS - 1;
/** Size of the forgotten buffers that is worth a collection of this thread's small heap. */
const FORGOTTEN_BYTES_MAX = 16 * 1024 * 1024;

class DiskThread {
  readonly #control: Int32Array;
  readonly #ring: Float64Array;
  readonly #times: Float64Array;
  readonly #errors: WorkerInput["errors"];
  readonly #buffers = new Map<number, Uint8Array>();
  #forgottenBytes = 0;
  #head = 0;
  #messages = 0;
  /** Operations of the current list that are done. */
  #step = 0;
  #failed = false;
  /** The times of the current list; see `DiskTimes`. */
  #totalMs = 0;
  #syncMs = 0;
  #lastSyncMs = 0;

  constructor(input: WorkerInput) {
    this.#control = new Int32Array(input.control);
    this.#ring = new Float64Array(input.ring);
    this.#times = new Float64Array(input.times);
    this.#errors = input.errors;
  }

  run(): void {
    for (;;) {
      const tail = Atomics.load(this.#control, Control.tail);
      if (tail === (this.#head | 0)) {
        if (this.#forgottenBytes >= FORGOTTEN_BYTES_MAX) this.#collectGarbage();
        Atomics.wait(this.#control, Control.tail, tail);
        continue;
      }
      this.#readMessages();
      while ((this.#head | 0) !== tail) {
        const code = this.#word();
        if (code === Code.stop) return;
        if (code === Code.end) this.#endList();
        else this.#perform(code);
        Atomics.store(this.#control, Control.head, this.#head | 0);
      }
    }
  }

  #word(): number {
    return this.#ring[this.#head++ & MASK];
  }

  #text(): string {
    let left = this.#word();
    let text = "";
    for (; left > 0; left--) text += String.fromCharCode(this.#word());
    return text;
  }

  #readMessages(): void {
    const sent = Atomics.load(this.#control, Control.messages);
    for (; this.#messages !== sent; this.#messages = (this.#messages + 1) | 0) {
      const received = receiveMessageOnPort(parentPort!) as { message: BufferMessage };
      const { id, buffer } = received.message;
      if (buffer === null) this.#forget(id);
      else this.#buffers.set(id, new Uint8Array(buffer));
    }
  }

  #forget(id: number): void {
    this.#forgottenBytes += this.#buffers.get(id)?.length ?? 0;
    this.#buffers.delete(id);
  }

  /**
   * A shared buffer is freed only after both threads have collected it, and this thread allocates
   * too little for V8 to do so soon. The server exposes `gc`; an embedding process may not.
   */
  #collectGarbage(): void {
    this.#forgottenBytes = 0;
    runInNewContext("globalThis.gc?.()");
  }

  /** Runs one operation, or skips it if an earlier one of the list has failed. */
  #perform(code: number): void {
    const run = this.#decode(code);
    if (this.#failed) return;
    Atomics.store(this.#control, Control.started, timeWord());
    const beganMs = monotonicMs();
    try {
      run();
      this.#step++;
    } catch (error) {
      this.#failed = true;
      const list = (Atomics.load(this.#control, Control.done) + 1) | 0;
      const failure: FailureMessage = { list, step: this.#step, code: posixCode(error) };
      this.#errors.postMessage(failure);
    }
    const tookMs = monotonicMs() - beganMs;
    this.#totalMs += tookMs;
    if (code === Code.sync || code === Code.syncDir) {
      this.#syncMs += tookMs;
      this.#lastSyncMs = tookMs;
    }
    Atomics.store(this.#control, Control.started, 0);
  }

  #decode(code: number): () => void {
    if (code === Code.rename) {
      const from = this.#text();
      const to = this.#text();
      return () => rename(from, to);
    }
    if (code === Code.unlink || code === Code.syncDir) {
      const path = this.#text();
      return code === Code.unlink ? () => fs.unlinkSync(path) : () => syncDirectory(path);
    }
    const fd = this.#word();
    if (code === Code.write) return this.#decodeWrite(fd);
    if (code === Code.sync) return () => fs.fdatasyncSync(fd);
    if (code === Code.close) return () => fs.closeSync(fd);
    const lengthBytes = this.#word();
    if (code === Code.truncate) return () => fs.ftruncateSync(fd, lengthBytes);
    if (code === Code.allocate) return () => allocate(fd, lengthBytes);
    throw new Error(`unknown operation ${code}`);
  }

  #decodeWrite(fd: number): () => void {
    const id = this.#word();
    const start = this.#word();
    const end = this.#word();
    const offset = this.#word();
    return () => {
      const bytes = this.#buffers.get(id);
      if (bytes === undefined) throw new Error(`unknown buffer ${id}`);
      writeAll(fd, bytes, { start, end, offset });
    };
  }

  #endList(): void {
    if (this.#failed) Atomics.add(this.#control, Control.failed, 1);
    this.#failed = false;
    this.#step = 0;
    const at = timesPosition(Atomics.load(this.#control, Control.done) + 1);
    this.#times[at] = this.#totalMs;
    this.#times[at + 1] = this.#syncMs;
    this.#times[at + 2] = this.#lastSyncMs;
    this.#totalMs = 0;
    this.#syncMs = 0;
    this.#lastSyncMs = 0;
    Atomics.add(this.#control, Control.done, 1);
    Atomics.notify(this.#control, Control.done);
  }
}

// This thread never returns to its event loop.
saveCompiledCode("running");
new DiskThread(workerData as WorkerInput).run();
