// A thread of NodeReadDevice: reads blocks, so that the operating system caches them.

import { readSync } from "node:fs";
import { workerData } from "node:worker_threads";
import type { ReadWorkerInput } from "./read-device.ts";

/** Adjacent blocks are read with one call, up to this size, so the device gets one request. */
const RUN_BYTES_MAX = 512 * 1024;

function serve({ count, blocks, blockBytes }: ReadWorkerInput): void {
  const scratch = new Uint8Array(RUN_BYTES_MAX);
  for (;;) {
    Atomics.wait(count, 0, 0);
    const length = Atomics.load(count, 0);
    // A notification can arrive after its batch is done.
    if (length === 0) continue;
    for (let at = 0; at < length;) {
      const fd = blocks[2 * at]!;
      const offset = blocks[2 * at + 1]!;
      let bytes = 0;
      const continuesRun = (): boolean =>
        blocks[2 * at] === fd && blocks[2 * at + 1] === offset + bytes;
      for (; at < length && bytes < RUN_BYTES_MAX && continuesRun(); at += 1) bytes += blockBytes;
      try {
        readSync(fd, scratch, 0, bytes, offset);
      } catch {
        // The file was closed meanwhile, or the main thread's own read reports the error.
      }
    }
    Atomics.store(count, 0, 0);
    Atomics.notify(count, 0);
  }
}

serve(workerData as ReadWorkerInput);
