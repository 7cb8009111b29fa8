import { TermHistory } from "../../../../src/consensus/group/term-history.ts";
import type { Disk } from "../../../../src/platform/disk.ts";
import { readHistory } from "../../../../src/replica/storage/history-file.ts";
import { openBolt } from "../../../../src/storage/bolt/tree/bolt-backend.ts";
import { readConsistentIndex } from "../../../../src/storage/schema/consistent-index.ts";
import { readWal, validSnapshots } from "../../../../src/storage/wal/wal.ts";

/**
 * Reads the files of a crashed member, and says which of them is ahead of the WAL, or needs entries
 * that the WAL has dropped. The member must not be in the middle of installing a Raft snapshot.
 */
export function problemsOfFiles(disk: Disk): string[] {
  const place = { disk, dir: "data/member/wal" };
  const start = validSnapshots(place).at(-1);
  if (start === undefined) return ["the WAL has no snapshot record to start from"];
  const { entries, lastEntryIndex, hardState } = readWal(place, start);
  const database = openBolt({ disk, path: "data/member/snap/db", onFailure: () => {} });
  const stored = readConsistentIndex(database);
  database.close();
  const snapFiles = disk.listSync("data/member/snap").filter((name) => name.endsWith(".snap"));
  const indexes = {
    "the database": stored.index,
    "the commit index": hardState?.commit ?? 0,
    "the history file": TermHistory.parse(readHistory(disk, "data")).lastElectedIndex,
    "a .snap file": Math.max(...snapFiles.map((name) => Number.parseInt(name.slice(17), 16))),
  };
  const problems = Object.entries(indexes)
    .filter(([, index]) => index > lastEntryIndex)
    .map(([name, index]) => `${name} is at ${index}, and the WAL ends at ${lastEntryIndex}`);
  const logged = [start, ...entries].find(({ index }) => index === stored.index);
  if (logged?.term !== stored.term) {
    problems.push(`the WAL lacks the database's entry ${stored.index} of term ${stored.term}`);
  }
  return problems;
}
