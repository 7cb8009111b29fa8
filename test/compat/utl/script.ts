import { cpSync, mkdirSync, rmSync } from "node:fs";
import path from "node:path";
import { pairsOf } from "./directories.ts";
import type { MadeFiles } from "./make-files.ts";
import { expectEqual } from "./started.ts";
import { bboltCheck, type Tool } from "./tools.ts";

/** The output of these commands is each tool's own, so only the exit code is compared. */
const EXIT_ONLY = /^(completion|help|version)\b/;
const MIGRATE = "migrate --data-dir DIR/data --target-version";
const RESTORE = "snapshot restore DIR/snapshot --data-dir DIR/restored";
const PEER = "http://127.0.0.1:12380";

/** Command lines that both tools run in this order. `DIR` has `snapshot` and `data/`. */
export const LINES: readonly string[] = [
  ...["bash", "zsh", "fish", "powershell", "nope", "a b"].map((shell) => `completion ${shell}`),
  ...["help", "help snapshot restore", "help nope", "version"],
  "snapshot status DIR/snapshot --write-out json --timeout 30s",
  "hashkv DIR/snapshot --rev 0 -w fields",
  `${RESTORE} --wal-dir DIR/wal --name m1 --initial-cluster m1=${PEER} --initial-cluster-token t ` +
    `--initial-advertise-peer-urls ${PEER} --initial-memory-map-size 1048576 --skip-hash-check ` +
    "--bump-revision 1000 --mark-compacted",
  "snapshot status DIR/restored/member/snap/db",
  RESTORE,
  "migrate",
  "migrate --data-dir DIR/data",
  "migrate --data-dir DIR/missing --target-version 3.6",
  ...["3", "3.6.0", "x.6", "3.", "3.4", "2.9", "3.8", "4.0"].map((to) => `${MIGRATE} ${to}`),
  ...["3.7", "3.7", "3.6", "3.5", "3.5", "3.7", "3.5", "3.6"].map((to) => `${MIGRATE} ${to}`),
  ...["3.9 --force", "3.7", "3.5 --force", "3.7 --force"].map((to) => `${MIGRATE} ${to}`),
  "defrag --data-dir DIR/data",
];

/** Runs `LINES` on copies of `files` in `dir`, and returns what must be equal for both tools. */
async function play(tool: Tool, files: MadeFiles, dir: string): Promise<unknown[]> {
  rmSync(dir, { recursive: true, force: true });
  mkdirSync(dir);
  cpSync(files.atEnd, path.join(dir, "snapshot"));
  cpSync(files.dataDir, path.join(dir, "data"), { recursive: true });
  const db = path.join(dir, "data/member/snap/db");
  const results: unknown[] = [];
  for (const line of LINES) {
    const { exitCode, stdout, error } = await tool(
      line.split(" ").map((arg) => arg.replace("DIR", dir)),
    );
    // Each tool lays out the pages of the file that it restores in its own way.
    const shown = line.includes("DIR/restored/") ? stdout.replace(/[\d.]+ [kM]B/, "SIZE") : stdout;
    const texts = EXIT_ONLY.test(line) ? [] : [shown, error.split("\nUsage:")[0]];
    const meta = line.startsWith(MIGRATE)
      ? pairsOf(db).filter((pair) => pair.startsWith("meta "))
      : [];
    results.push([exitCode, ...texts, ...meta]);
  }
  bboltCheck(db);
  return [...results, pairsOf(db)];
}

/** @throws Error at the first line with different outputs, or a different database after it. */
export async function compareScript(
  ours: Tool,
  theirs: Tool,
  files: MadeFiles,
  dir: string,
): Promise<void> {
  const found = await play(ours, files, dir);
  const wanted = await play(theirs, files, dir);
  found.forEach((result, at) => expectEqual(LINES[at] ?? "the database", result, wanted[at]));
}
