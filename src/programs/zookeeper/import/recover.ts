// Chooses among the files of a stopped ZooKeeper, and checks that no write is missing from them.

import { basename } from "node:path";
import { JuteReader } from "../protocol/jute.ts";
import { openSnapshot, transactionsOf, type Warn, ZkImportError } from "./files.ts";
import { decodeTxnHeader, FuzzyTree, type StoredNode } from "./replay.ts";

/** The upper half of a zxid numbers the leaders. The lower half counts a leader's writes from 1. */
const ZXIDS_PER_LEADER = 2 ** 32;
/** The name has the last zxid before the snapshot began. */
const SNAPSHOT_NAME = /^snapshot\.([\da-f]+)(\.gz|\.snappy)?$/;
/** The name has the first zxid in the log. */
const LOG_NAME = /^log\.([\da-f]+)$/;
const REMEDY = "Copy the files again, or import those of another server of the ensemble";
const LOG_REMEDY = `If zoo.cfg has a dataLogDir, pass it as --log-dir. ${REMEDY}`;

/** The paths in the directory of the snapshots and in that of the logs, which may be the same. */
export interface DataFiles {
  readonly snapshots: readonly string[];
  readonly logs: readonly string[];
  read(path: string): Buffer;
}

/** The state after the last logged write. */
export interface Recovered {
  readonly nodes: ReadonlyMap<string, StoredNode>;
  readonly zxid: number;
  /** The Unix time of that write. */
  readonly timeMs: number;
}

interface DataFile {
  readonly path: string;
  readonly zxid: number;
}

/** A zxid as ZooKeeper prints it. */
export function zxidText(zxid: number): string {
  return `0x${zxid.toString(16)}`;
}

/**
 * Replays the logs on the newest snapshot. A server that is killed can leave that unfinished. An
 * older snapshot then takes its place, if the logs hold all writes between the two.
 * @throws ZkImportError if a file that is needed is damaged or missing.
 */
export function recover(files: DataFiles, warn: Warn): Recovered {
  const skipped: (DataFile & { readonly problem: string })[] = [];
  for (const snapshot of named(files.snapshots, SNAPSHOT_NAME).reverse()) {
    let tree: FuzzyTree;
    try {
      tree = new FuzzyTree(openSnapshot(snapshot.path, files.read(snapshot.path)));
    } catch (error) {
      skipped.push({ ...snapshot, problem: cannotRead(snapshot, error) });
      warn(`${cannotRead(snapshot, error)}; trying an older snapshot`);
      continue;
    }
    const unseen = new Set(skipped.map(({ zxid }) => zxid));
    const recovered = replay(tree, snapshot, files, { warn, unseen });
    if (unseen.size === 0) return recovered;
    break;
  }
  throw new ZkImportError(
    skipped.length > 0
      ? `${skipped[0].problem}, and the other files cannot replace it. ${REMEDY}`
      : "there is no snapshot. Name the dataDir of zoo.cfg, which has version-2/snapshot.*",
  );
}

/** Removes each zxid that the logs hold from `unseen`. */
function replay(
  tree: FuzzyTree,
  snapshot: DataFile,
  files: DataFiles,
  { warn, unseen }: { readonly warn: Warn; readonly unseen: Set<number> },
): Recovered {
  const logs = named(files.logs, LOG_NAME);
  let last = { zxid: 0, timeMs: 0 };
  for (const [at, log] of logs.entries()) {
    // The next log may be empty, so the log with the snapshot's own zxid is read too.
    if (at + 1 < logs.length && logs[at + 1].zxid <= snapshot.zxid) continue;
    try {
      for (const txn of transactionsOf(files.read(log.path), (text, doubt) =>
        warn(`${log.path} ${text}`, doubt),
      )) {
        const input = new JuteReader(txn);
        const header = decodeTxnHeader(input);
        if (Math.max(header.zxid, last.zxid) > snapshot.zxid) {
          checkFollows(Math.max(last.zxid, snapshot.zxid), header.zxid, log);
          tree.apply(header, input);
        }
        unseen.delete(header.zxid);
        last = header;
      }
    } catch (error) {
      if (error instanceof ZkImportError) throw error;
      throw new ZkImportError(`${cannotRead(log, error)}. ${REMEDY}`);
    }
    if (log.zxid > Math.max(last.zxid, snapshot.zxid))
      checkFollows(Math.max(last.zxid, snapshot.zxid), log.zxid, log);
  }
  if (last.zxid === 0) throw new ZkImportError(`there is no transaction log. ${LOG_REMEDY}`);
  for (const zxid of [snapshot.zxid, tree.newestZxid]) {
    // A new leader takes a snapshot before its first write.
    if (zxid <= last.zxid || zxid % ZXIDS_PER_LEADER === 0) continue;
    const ends = `the logs end at zxid ${zxidText(last.zxid)}`;
    throw new ZkImportError(`${ends}, but ${snapshot.path} has ${zxidText(zxid)}. ${LOG_REMEDY}`);
  }
  if (last.zxid <= snapshot.zxid)
    warn(
      `no log has a write after ${snapshot.path}; check that the newest log was copied`,
      "incomplete",
    );
  return { nodes: tree.nodes, zxid: Math.max(last.zxid, snapshot.zxid), timeMs: last.timeMs };
}

function checkFollows(last: number, next: number, log: DataFile): void {
  if (next === last + 1 || (next > last && next % ZXIDS_PER_LEADER === 1)) return;
  const finding = `after zxid ${zxidText(last)}, ${log.path} continues with ${zxidText(next)}`;
  throw new ZkImportError(`a log is missing or does not belong here: ${finding}. ${REMEDY}`);
}

function cannotRead({ path }: DataFile, error: unknown): string {
  return `cannot read ${path}: ${(error as Error).message}`;
}

/** The files whose names match, oldest first. */
function named(paths: readonly string[], pattern: RegExp): DataFile[] {
  return paths
    .map((path) => ({ path, zxid: Number(`0x${pattern.exec(basename(path))?.[1]}`) }))
    .filter(({ zxid }) => !Number.isNaN(zxid))
    .sort((a, b) => a.zxid - b.zxid);
}
