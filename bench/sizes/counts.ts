/** Reads what counting.cjs has counted in a process. */
import { readFileSync, truncateSync } from "node:fs";
import path from "node:path";

/** Node's options for a process that counts into the file that `SKEIN_BENCH_COUNTS` names. */
export const COUNTING_ARGS = ["--require", path.join(import.meta.dirname, "counting.cjs")];

/** Bytes of new buffers, copied bytes and full garbage collections, each by call site. */
export type Counts = Record<"allocated" | "copied" | "collections", Map<string, number>>;

/** Returns the counts since the previous call, and empties the file. */
export function takeCounts(file: string): Counts {
  const counts: Counts = { allocated: new Map(), copied: new Map(), collections: new Map() };
  const lines = readFileSync(file, "utf8").split("\n").slice(0, -1);
  truncateSync(file);
  for (const line of lines) {
    const [kind, amount, site] = line.split("\t") as [keyof Counts, string, string];
    counts[kind].set(site, (counts[kind].get(site) ?? 0) + Number(amount));
  }
  return counts;
}

/** The sum over all call sites. */
export function totalOf(sites: ReadonlyMap<string, number>): number {
  return [...sites.values()].reduce((sum, amount) => sum + amount, 0);
}

/** Prints the `limit` largest call sites of each kind. Bytes are divided by `valueBytes`. */
export function printSites(counts: Counts, valueBytes: number, limit: number): void {
  for (const [kind, sites] of Object.entries(counts)) {
    for (const [site, amount] of [...sites].sort((a, b) => b[1] - a[1]).slice(0, limit)) {
      const figure = kind === "collections" ? amount : (amount / valueBytes).toFixed(2);
      if (Number(figure) > 0) console.log(`      ${kind} ${figure}  ${site}`);
    }
  }
}
