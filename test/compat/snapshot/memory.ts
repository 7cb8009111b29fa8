import { createHash } from "node:crypto";
import path from "node:path";
import { memoryOf } from "../../../bench/proc.ts";
import { Client, ops } from "../../../src/client/index.ts";
import { startServer } from "../ctl/servers.ts";
import { expectEqual } from "../utl/started.ts";
import { SKEIN } from "../utl/tools.ts";

const MIB = 1024 * 1024;
const DATABASE_MIB = 256;
/** Enough for both caches of pages and the young heap to fill (64 MiB), and half as much again. */
const GROWTH_MIB_MAX = 96;
/** Each MiB of the database has values of these sizes: some share a page, some need many. */
const VALUE_BYTES: readonly number[] = [
  ...Array<number>(64).fill(1024),
  ...Array<number>(15).fill(64 * 1024),
];
/** Puts that the reader waits for, one by one: after the first piece, and after each stretch. */
const PUTS = { atFirst: 300, perStretch: 4 } as const;
const STRETCH_BYTES = 4 * MIB;

/**
 * Takes a snapshot of a large database with a reader that waits for writes, and requires that the
 * member's resident memory grows by a small part of it at most. Returns a summary.
 * @throws Error when it grows by more, or the snapshot is not whole.
 */
export async function measureMemory(dir: string): Promise<string> {
  const dataDir = path.join(dir, "large");
  await withSkein(dataDir, fill);
  // Another process: in memory that the filling has left free, growth would not show.
  return withSkein(dataDir, async (client, pid) => {
    const beforeMib = memoryOf(pid).rssMib;
    // Not the peak that the system keeps: that may be the one of the start.
    let mostMib = beforeMib;
    const look = (): void => void (mostMib = Math.max(mostMib, memoryOf(pid).rssMib));
    const mib = Math.floor((await readSlowly(client, look)) / MIB);
    const growthMib = Math.round(mostMib - beforeMib);
    const summary = `a snapshot of ${mib} MiB took ${growthMib} MiB of memory`;
    if (beforeMib > 0 && mib >= DATABASE_MIB && growthMib <= GROWTH_MIB_MAX) return summary;
    throw new Error(`${summary} above ${beforeMib}; the limit is ${GROWTH_MIB_MAX}`);
  });
}

async function withSkein<T>(
  dataDir: string,
  use: (client: Client, pid: number) => Promise<T>,
): Promise<T> {
  const server = await startServer(SKEIN, [], dataDir);
  const client = new Client({ endpoints: [server.endpoint], timeoutMs: 120_000 });
  try {
    return await use(client, server.pid!);
  } finally {
    client.close();
    await server.stop();
  }
}

async function fill(client: Client): Promise<void> {
  const values = VALUE_BYTES.map((bytes, at) => Buffer.alloc(bytes, at));
  for (let mib = 0; mib < DATABASE_MIB; mib += 1) {
    await client.kv
      .txn()
      .then(...values.map((value, at) => ops.put(`large ${mib} ${at}`, value)))
      .commit();
  }
}

/**
 * Calls `look` after each wait, and returns the number of bytes.
 * @throws Error when they do not match the digest at their end.
 */
async function readSlowly(client: Client, look: () => void): Promise<number> {
  const digest = createHash("sha256");
  let bytes = 0;
  let puts = 0;
  let last: Uint8Array = new Uint8Array(0);
  for await (const { blob } of client.maintenance.snapshot()) {
    digest.update(last);
    last = Buffer.from(blob);
    bytes += blob.length;
    const due = PUTS.atFirst + PUTS.perStretch * Math.floor(bytes / STRETCH_BYTES);
    if (puts === due) continue;
    for (; puts < due; puts += 1) await client.kv.put(`meanwhile ${puts}`, "written");
    look();
  }
  expectEqual("digest", Buffer.from(last).toString("hex"), digest.digest("hex"));
  return bytes;
}
