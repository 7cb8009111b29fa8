// Rebuilds a lost catalog from its copy and from the folders of the backups.

import { crc32c } from "../../base/crc32c.ts";
import { type Backup, type Catalog, changesFile, manifestFile, type Point } from "./catalog.ts";
import { DamagedBackupError, ifDamaged } from "./envelope.ts";
import { CATALOG_COPY, decodeBatches, type Repository } from "./repository.ts";
import { proofAfter } from "./watch/digests.ts";

/** Consecutive files of one run that no catalog lists. */
interface Tail {
  readonly runId: string;
  /** The run's files that are listed. */
  readonly listed: number;
  /** The index of the entry before the first one. */
  readonly after: number;
  /** The state after each file, by its place in the tail. A file within a large effect has none. */
  readonly ends: ReadonlyMap<number, Point>;
}

/**
 * The backups in a target, the oldest first, each as far as its files follow each other without a
 * gap. Nothing shows whether later files have been lost too.
 * @throws DamagedBackupError if the target has folders of backups, and nothing describes one.
 */
export async function recoverBackups(repository: Repository): Promise<Backup[]> {
  const copy = await repository.read(CATALOG_COPY).catch(ifDamaged);
  const known = copy === null ? [] : (JSON.parse(copy.toString()) as Catalog).backups;
  const backups: Backup[] = [];
  const folders = await repository.backupFolders();
  for (const id of folders) {
    const backup = known.find((each) => each.id === id) ?? (await readManifest(repository, id));
    if (backup !== null) backups.push(await extend(repository, backup));
  }
  if (copy === null && backups.length === 0 && folders.length > 0) {
    throw new DamagedBackupError(
      "the catalog, its copy and all manifests are lost; use a new target",
    );
  }
  return backups.sort((a, b) => a.start.completeMs - b.start.completeMs);
}

/**
 * `listed`, and the whole backups that it lacks, the oldest first. Someone may have put back an
 * older catalog, and retention would delete the newer backups as unfinished.
 */
export async function withUnlisted(
  repository: Repository,
  listed: readonly Backup[],
): Promise<Backup[]> {
  const backups = [...listed];
  for (const id of await repository.backupFolders()) {
    const found = listed.some((each) => each.id === id) ? null : await readManifest(repository, id);
    // Files are missing if the deletion of an expired backup was interrupted.
    if (found === null || (await repository.missingFiles(found)).length > 0) continue;
    const before = backups.findLastIndex(({ start }) => start.completeMs <= found.start.completeMs);
    backups.splice(before + 1, 0, await extend(repository, found));
  }
  return backups;
}

/** Null for an unfinished backup. A damaged manifest is an error, as retention would delete it. */
async function readManifest(repository: Repository, id: string): Promise<Backup | null> {
  const name = manifestFile({ id });
  if ((await repository.target.get(name)) === null) return null;
  const content = await repository.read(name).catch((error: unknown) => {
    if (!(error instanceof DamagedBackupError)) throw error;
    throw new DamagedBackupError(`${error.message}; move ${id} out of the target`);
  });
  return JSON.parse(content.toString()) as Backup;
}

/**
 * A process that crashed may have left a file that its successor stored again under another name.
 * So a run may begin in the middle of another, and the chain that gets furthest is chosen.
 */
async function extend(repository: Repository, backup: Backup): Promise<Backup> {
  const tails = await readTails(repository, backup);
  /** By the index at their end. */
  const chains = new Map<number, Pick<Backup, "runs" | "end">>([[backup.end.index, backup]]);
  let best = chains.get(backup.end.index)!;
  for (const { runId, listed, after, ends } of tails.sort((a, b) => a.after - b.after)) {
    const base = chains.get(after);
    if (base === undefined) continue;
    const earlier = base.runs.filter(({ id }) => id !== runId);
    for (const [at, { revision, ...end }] of ends) {
      const runs = [...earlier, { id: runId, files: listed + at + 1 }];
      const chain = { runs, end: { ...end, revision: Math.max(revision, base.end.revision) } };
      if (!chains.has(end.index)) chains.set(end.index, chain);
      if (end.index > best.end.index) best = chain;
    }
  }
  return { ...backup, runs: best.runs, end: best.end };
}

async function readTails(repository: Repository, backup: Backup): Promise<Tail[]> {
  const present = new Set(await repository.target.files(backup.id));
  const runIds = new Set(
    [...present].flatMap((name) => /\/changes-(\w+)-\d+$/.exec(name)?.[1] ?? []),
  );
  // Only the last of the listed runs can go on.
  for (const { id } of backup.runs.slice(0, -1)) runIds.delete(id);
  const tails: Tail[] = [];
  for (const runId of runIds) {
    const listed = backup.runs.find(({ id }) => id === runId)?.files ?? 0;
    const names: string[] = [];
    for (let at = listed + 1; present.has(changesFile(backup, runId, at)); at += 1)
      names.push(changesFile(backup, runId, at));
    tails.push({ runId, listed, ...(await readEnds(repository, backup, names)) });
  }
  return tails;
}

/** Stops before the first damaged file. */
async function readEnds(repository: Repository, backup: Backup, names: readonly string[]) {
  const ends = new Map<number, Point>();
  let after = -1;
  let revision = 0;
  let at = -1;
  let proof: Point["proof"];
  try {
    for await (const [, content] of repository.readEach(names)) {
      const batches = [...decodeBatches(content)].filter(({ entries }) => entries.length > 0);
      at += 1;
      if (batches.length === 0) continue;
      if (ends.size === 0) after = batches[0]!.entries[0]!.index - 1;
      for (const batch of batches) revision = Math.max(revision, batch.revision);
      const { entries, timeMs, completeMs } = batches.at(-1)!;
      const { index, term, data } = entries.at(-1)!;
      const end = { index, term, checksum: crc32c(data), revision, timeMs, completeMs };
      if (backup.isWatched) for (const batch of batches) proof = proofAfter(proof, batch.entries);
      ends.set(at, proof === undefined ? end : { ...end, checksum: 0, proof });
    }
  } catch (error) {
    ifDamaged(error);
  }
  return { after, ends };
}
