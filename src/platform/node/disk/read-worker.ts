// A thread of NodeReadDevice: reads blocks, so that the operating system caches them.

import { readSync } from "node:fs";
import { workerData } from "node:worker_threads";
import type { ReadWorkerInput } from "./read-device.ts";

function serve({ count, blocks, blockBytes }: ReadWorkerInput): void {
  const scratch = new Uint8Array(blockBytes);
  for (;;) {
    Atomics.wait(count, 0, 0);
    const length = Atomics.load(count, 0);
    // A notification can arrive after its batch is done.
    if (length === 0) continue;
    for (let at = 0; at < length; at += 1) {
      try {
        readSync(blocks[2 * at]!, scratch, 0, blockBytes, blocks[2 * at + 1]!);
      } catch {
        // The file was closed meanwhile, or the main thread's own read reports the error.
      }
    }
    Atomics.store(count, 0, 0);
    Atomics.notify(count, 0);
  }
}

serve(workerData as ReadWorkerInput);
