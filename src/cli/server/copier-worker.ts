// The copier thread: reads and checks the values of long lists.

import { readSync } from "node:fs";
import { parentPort } from "node:worker_threads";
import type { CopierInput } from "../../platform/node/disk/copier.ts";
import { useHardwareCrc } from "../../platform/node/hardware-crc.ts";
import { CopyJob, LEAF_BYTES_MAX, type ReadLeaf } from "../../storage/bolt/copy/copy-job.ts";

function serve(port: NonNullable<typeof parentPort>): void {
  const scratch = new Uint8Array(LEAF_BYTES_MAX);
  port.on("message", ({ fd, memory }: CopierInput) => {
    const read: ReadLeaf = (target, bytes, offset) => {
      try {
        readSync(fd, target, 0, bytes, offset);
      } catch {
        // The file was closed meanwhile, or the main thread's own read reports the error.
      }
    };
    new CopyJob(memory).run(read, scratch);
    port.postMessage(null);
  });
}

useHardwareCrc();
serve(parentPort!);
