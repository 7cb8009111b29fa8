/** Makes files cold, so that a benchmark reads them from the disk. */
import { execFileSync } from "node:child_process";
import { readdirSync, rmSync, writeFileSync } from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

/** A small synced write that takes longer than this has met a stall of the machine. */
const STALL_MS = 50;
/** Linux reports free memory to its host every two seconds. This time covers two such pauses. */
const CALM_MS = 5000;
/** The benchmark goes on after this time, because a disk may simply be slow. */
const WAIT_MS_MAX = 120_000;
const PROBE_INTERVAL_MS = 10;

/**
 * Waits until the machine no longer stalls. A virtual machine may give freed memory back to its
 * host, which delays the writes of every process by hundreds of milliseconds. That would count
 * against the server that starts fastest.
 */
async function untilCalm(dir: string): Promise<void> {
  const probe = path.join(dir, "probe");
  const startMs = performance.now();
  let lastStallMs = startMs;
  let nowMs = startMs;
  while (nowMs - lastStallMs < CALM_MS && nowMs - startMs < WAIT_MS_MAX) {
    const beforeMs = nowMs;
    await sleep(PROBE_INTERVAL_MS);
    writeFileSync(probe, "probe", { flush: true });
    nowMs = performance.now();
    if (nowMs - beforeMs > PROBE_INTERVAL_MS + STALL_MS) lastStallMs = nowMs;
  }
  rmSync(probe);
  const seconds = Math.round((lastStallMs - startMs) / 1000);
  if (seconds > 0) console.log(`  The machine stalled repeatedly for ${seconds} s.`);
}

/** Drops the files below `dir` from the system's cache, except for mapped pages. */
export async function evict(dir: string): Promise<void> {
  execFileSync("sync", ["--file-system", dir]);
  for (const entry of readdirSync(dir, { recursive: true, withFileTypes: true })) {
    const args = [`if=${path.join(entry.parentPath, entry.name)}`, "iflag=nocache", "count=0"];
    if (entry.isFile()) execFileSync("dd", args, { stdio: "ignore" });
  }
  await untilCalm(path.dirname(dir));
}
