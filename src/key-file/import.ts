// Compares the keys of a file with a cluster, and writes those that the cluster lacks.

import {
  type ByteString,
  isRefusal,
  type KeyRevision,
  type Kv,
  type Store,
  type Write,
} from "../remote-store/store.ts";
import { isTooLarge, SizeLimit, writeIf } from "../remote-store/write.ts";
import type { Entry } from "./fields.ts";
import type { KeyFile } from "./open.ts";

/** The default of --max-txn-ops. A batch that the server finds too large is halved. */
const BATCH_KEYS_MAX = 128;
/** A third of the default of --max-request-bytes. */
const BATCH_BYTES_MAX = 512 * 1024;

/** A cluster. An import touches only the keys of its file. */
export interface ImportTarget {
  readonly store: Store;
  /** Each key at `revision`, where 0 is the newest, in one call; undefined if it is absent. */
  read(keys: readonly ByteString[], revision: number): Promise<readonly (Kv | undefined)[]>;
}

/** The import would no longer do what its preview has shown. */
export class OutdatedPreviewError extends Error {}

/** What happens to a key. With the last three, the cluster does not get the file's value. */
export type Outcome = "created" | "overwritten" | "unchanged" | "conflict" | "leased" | "tooLarge";

export interface ImportOptions {
  readonly target: ImportTarget;
  readonly overwrites: boolean;
  /** Writes leased keys as permanent ones. A lock or a registration would then never expire. */
  readonly includesLeased: boolean;
  readonly isDryRun: boolean;
  /**
   * The revision that a dry run reads. The import that follows it stops with OutdatedPreviewError
   * at a key that has another outcome by now, or whose newer value it would overwrite.
   */
  readonly previewRevision?: number;
  /** Stops the import before its next transaction. */
  readonly signal: AbortSignal;
  /** Called once for each key, when its outcome is certain. */
  onKey(entry: Entry, outcome: Outcome): void;
}

/** What an import has done, or in a dry run would do. */
export interface ImportResult {
  readonly counts: Record<Outcome, number>;
  /** The number of keys in a last transaction whose outcome is unknown. */
  uncertain: number;
  /** Why the import stopped before its end; null if it did not. */
  error: Error | null;
}

function outcomeOf(entry: Entry, current: Kv | undefined, options: ImportOptions): Outcome {
  if (entry.isLeased && !options.includesLeased) return "leased";
  if (current === undefined) return "created";
  // A key with a lease is going to expire, and an imported one is not.
  if (current.value === entry.value && current.lease === null) return "unchanged";
  return options.overwrites ? "overwritten" : "conflict";
}

/** The current state of the keys, or in a dry run that of the preview. */
async function readBatch(batch: readonly Entry[], options: ImportOptions) {
  const { target, isDryRun, previewRevision = 0 } = options;
  const keys = batch.map(({ key }) => key);
  const previewed = await target.read(keys, previewRevision);
  if (isDryRun || previewRevision === 0) return previewed;
  const current = await target.read(keys, 0);
  for (const [at, entry] of batch.entries()) {
    const outcome = outcomeOf(entry, current[at], options);
    const isNewer = current[at]?.modRevision !== previewed[at]?.modRevision;
    const differs = outcome !== outcomeOf(entry, previewed[at], options);
    if (differs || (isNewer && outcome === "overwritten")) throw new OutdatedPreviewError();
  }
  return current;
}

async function* batchesOf(file: KeyFile): AsyncGenerator<readonly Entry[]> {
  let batch: Entry[] = [];
  let bytes = 0;
  for await (const entry of file.entries()) {
    const size = 2 * entry.key.length + entry.value.length;
    if (batch.length === BATCH_KEYS_MAX || (batch.length > 0 && bytes + size > BATCH_BYTES_MAX)) {
      yield batch;
      batch = [];
      bytes = 0;
    }
    batch.push(entry);
    bytes += size;
  }
  if (batch.length > 0) yield batch;
}

/** Imports a file. It does not reject, because a failure can follow successful writes. */
export async function importKeys(file: KeyFile, options: ImportOptions): Promise<ImportResult> {
  const { overwrites, isDryRun, previewRevision, signal } = options;
  const { store } = options.target;
  const limit = new SizeLimit(store);
  const counts = { created: 0, overwritten: 0, unchanged: 0, conflict: 0, leased: 0, tooLarge: 0 };
  const result: ImportResult = { counts, uncertain: 0, error: null };

  /** Resolves with null, having written nothing, if another client has just written a key. */
  const attempt = async (batch: readonly Entry[]): Promise<readonly Outcome[] | null> => {
    signal.throwIfAborted();
    const current = await readBatch(batch, options);
    const outcomes = batch.map((entry, at) => outcomeOf(entry, current[at], options));
    const expected: KeyRevision[] = [];
    const writes: Write[] = [];
    for (const [at, { key, value }] of batch.entries()) {
      if (outcomes[at] !== "created" && outcomes[at] !== "overwritten") continue;
      if (await limit.allows(key, value)) {
        expected.push({ key, modRevision: current[at]?.modRevision ?? 0 });
        writes.push({ key, past: { value, lease: null } });
      } else outcomes[at] = "tooLarge";
    }
    if (isDryRun || writes.length === 0) return outcomes;
    const replacesAnything = overwrites && previewRevision === undefined;
    try {
      const { succeeded } = await writeIf(store, replacesAnything ? [] : expected, writes);
      return succeeded ? outcomes : null;
    } catch (error) {
      if (!isTooLarge(error) && !isRefusal(store, error)) result.uncertain = writes.length;
      throw error;
    }
  };

  const importBatch = async (batch: readonly Entry[]): Promise<void> => {
    let outcomes: readonly Outcome[] | null = null;
    try {
      while (outcomes === null) outcomes = await attempt(batch);
    } catch (error) {
      if (!isTooLarge(error)) throw error;
      if (batch.length > 1) {
        await importBatch(batch.slice(0, batch.length >> 1));
        return importBatch(batch.slice(batch.length >> 1));
      }
      outcomes = ["tooLarge"];
    }
    for (const [at, outcome] of outcomes.entries()) {
      counts[outcome]++;
      options.onKey(batch[at]!, outcome);
    }
  };

  try {
    for await (const batch of batchesOf(file)) await importBatch(batch);
  } catch (error) {
    result.error = error as Error;
  }
  return result;
}
