// Writes an imported tree below a prefix. A marker key comes first, and the last transaction
// replaces it by the checkpoint, without which no instance starts. A second import takes over by
// writing the marker again; each transaction compares its revision, so the first one then stops.

import { byteBuffer } from "../../../base/text.ts";
import {
  type Client,
  compare,
  type Condition,
  EtcdError,
  type Op,
  ops,
} from "../../../client/index.ts";
import { selectKeys } from "../../../client/keys.ts";
import { encodeNode, Key, TXN_BYTES, TXN_OPS_MAX } from "../store/formats.ts";
import type { ImportedTree } from "./convert.ts";
import { ZkImportError } from "./files.ts";

const MARKER = { key: Key.import, value: "skein zookeeper import has not finished" } as const;

/**
 * Fills a prefix that is empty or holds an unfinished import. After a failure or an abort, it
 * removes what it has written, if the cluster still answers.
 * @throws ZkImportError, or the client's error if the first request fails.
 */
export async function writeTree(
  { kv }: Client,
  prefix: string,
  { records, checkpoint }: ImportedTree,
  signal: AbortSignal,
): Promise<void> {
  await checkNotNested(kv, prefix);
  const marker = prefix + MARKER.key;
  const runIf = (condition: Condition, success: Op[]) =>
    kv.runTxn({ compare: [condition], success });
  const clear = ops.delete(`${prefix}${Key.tree}/`, { prefix: true });
  const mark = ops.put(marker, MARKER.value);
  const { key, rangeEnd } = selectKeys(prefix, { prefix: true });
  let start = await runIf(compare.withRange(compare.version(key, "=", 0), rangeEnd), [mark]);
  if (!start.succeeded)
    start = await runIf(compare.value(marker, "=", MARKER.value), [clear, mark]);
  if (!start.succeeded) {
    throw new ZkImportError(
      `the prefix ${JSON.stringify(prefix)} is not empty. Choose another one with --prefix, ` +
        "and import before you start skein zookeeper on it",
    );
  }
  const isOurs = compare.modRevision(marker, "=", start.header.revision);
  const write = async (batch: Op[]): Promise<void> => {
    signal.throwIfAborted();
    if (!(await runIf(isOurs, batch)).succeeded) throw new Error("another import has taken over");
  };
  try {
    for (const batch of batchesOf(prefix, records)) await write(batch);
    await write([ops.delete(marker), ops.put(prefix + Key.checkpoint, JSON.stringify(checkpoint))]);
  } catch (error) {
    const undone = await runIf(isOurs, [clear, ops.delete(marker)]).catch(() => null);
    const state = undone?.succeeded
      ? "Nothing was imported"
      : "Run the import again: it replaces an unfinished import, and refuses a finished one";
    throw new ZkImportError(`${(error as Error).message}. ${state}`);
  }
}

/** The instances of an outer tree could take the new keys for their own. */
async function checkNotNested(kv: Client["kv"], prefix: string): Promise<void> {
  for (const { index } of prefix.slice(0, -1).matchAll(/\//g)) {
    const outer = prefix.slice(0, index + 1);
    const { count } = await kv.range(outer + Key.checkpoint).catch((error: unknown) => {
      // The user may have access to nothing but its own prefix.
      if (error instanceof EtcdError && error.code === "PermissionDenied") return { count: 0 };
      throw error;
    });
    if (count > 0) {
      throw new ZkImportError(
        `${JSON.stringify(outer)} already holds a tree. Choose a --prefix that is not inside it`,
      );
    }
  }
}

function* batchesOf(prefix: string, records: ImportedTree["records"]): Generator<Op[]> {
  const batch: Op[] = [];
  let bytes = 0;
  for (const record of records) {
    const key = Buffer.from(prefix + Key.tree + record.path);
    const value = byteBuffer(encodeNode(record));
    if (batch.length === TXN_OPS_MAX || bytes + key.length + value.length > TXN_BYTES) {
      yield batch.splice(0);
      bytes = 0;
    }
    batch.push(ops.put(key, value));
    bytes += key.length + value.length;
  }
  yield batch;
}
