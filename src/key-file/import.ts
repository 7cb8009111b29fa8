// Compares the keys of a file with a cluster, and writes those that the cluster lacks.

import { type ByteString, isRefusal, type Kv, type Store } from "../remote-store/store.ts";
import { isErrorNamed } from "../wire/grpc/error-names.ts";
import type { Entry } from "./fields.ts";
import type { KeyFile } from "./open.ts";

/** The default of --max-txn-ops. A batch that the server finds too large is halved. */
const BATCH_KEYS_MAX = 128;
/** A third of the default of --max-request-bytes. */
const BATCH_BYTES_MAX = 512 * 1024;

/** A cluster. Each call is one transaction, and touches only the keys that it is given. */
export interface ImportTarget extends Pick<Store, "statusOf"> {
  /** The current state of each key; undefined if it is absent. */
  read(keys: readonly ByteString[]): Promise<readonly (Kv | undefined)[]>;
  /** Puts all entries. With `onlyIfAbsent`, it puts none and returns false if one exists. */
  write(entries: readonly Entry[], onlyIfAbsent: boolean): Promise<boolean>;
}

/** What happens to a key. With the last three, the cluster does not get the file's value. */
export type Outcome = "created" | "overwritten" | "unchanged" | "conflict" | "leased" | "tooLarge";

export interface ImportOptions {
  readonly target: ImportTarget;
  readonly overwrites: boolean;
  /** Writes leased keys as permanent ones. A lock or a registration would then never expire. */
  readonly includesLeased: boolean;
  readonly isDryRun: boolean;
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
  const { target, overwrites, isDryRun, signal } = options;
  const counts = { created: 0, overwritten: 0, unchanged: 0, conflict: 0, leased: 0, tooLarge: 0 };
  const result: ImportResult = { counts, uncertain: 0, error: null };

  /** Resolves with null, having written nothing, if another client has just created a key. */
  const attempt = async (batch: readonly Entry[]): Promise<readonly Outcome[] | null> => {
    signal.throwIfAborted();
    const current = await target.read(batch.map(({ key }) => key));
    const outcomes = batch.map((entry, at) => outcomeOf(entry, current[at], options));
    const writes = batch.filter((_, at) => ["created", "overwritten"].includes(outcomes[at]!));
    if (isDryRun || writes.length === 0) return outcomes;
    try {
      return (await target.write(writes, !overwrites)) ? outcomes : null;
    } catch (error) {
      if (!isTooLarge(error) && !isRefusal(target, error)) result.uncertain = writes.length;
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

function isTooLarge(error: unknown): boolean {
  return isErrorNamed(error, "TooManyOps", "RequestTooLarge", "MessageTooLarge");
}
