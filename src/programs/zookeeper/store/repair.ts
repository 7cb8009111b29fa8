// Replaces the keys of a prefix by the state at an earlier revision, or by what is left of it.
//
// The differences are staged as a delta, and one transaction commits them. So an interrupted
// repair changes nothing, and the next janitor copies the delta like that of any checkpoint.

import { bufferText } from "../../../base/text.ts";
import { compare, EtcdError, type Op, ops } from "../../../client/index.ts";
import { asBuffer } from "../protocol/jute.ts";
import type { ZkMachine } from "../state/machine.ts";
import { type Checkpoint, decodeCheckpoint, encodeDelta, firstCheckpoint } from "./formats.ts";
import { Key, numberInKey, type RecordId, recordIdOf, recordKey } from "./formats.ts";
import { storedValue, ZkDataError } from "./formats.ts";
import type { StoreLink } from "./link.ts";
import { readImage } from "./load.ts";
import { ZkLog } from "./log.ts";

const SERVING = "an instance is serving the prefix; stop all instances, and try again after 5 s";
const COMPACTED =
  "that revision was compacted. Choose a later one, restore a backup, or give only " +
  "--accept-damage to keep the nodes that are stored now";
const EMPTY =
  "the prefix has no keys at that revision. Check --prefix, give a --to-revision before they " +
  "were deleted, or restart skein zookeeper to begin with an empty tree";

export interface RepairOptions {
  /** The revision whose state is kept; 0 for the current one. */
  readonly revision: number;
  /** If it is set, damage is accepted, and this function is told what is done about it. */
  readonly onDamage: ((finding: string) => void) | undefined;
}

/**
 * Returns the number of nodes, and the revision that still has the keys as they were. All sessions
 * will expire, and zxids keep rising. @throws ZkDataError, EtcdError
 */
export async function repair(link: StoreLink, options: RepairOptions) {
  const { kv } = link.store;
  const { kvs, header } = await kv.range(Key.instances, { prefix: true, ...link.limits() });
  if (kvs.some(({ lease }) => lease !== 0n)) throw new ZkDataError(SERVING);
  const { revision } = header;
  const image = await readImage(link, options.revision || revision, options.onDamage).catch(
    (error: unknown) => {
      const isCompacted = error instanceof EtcdError && error.code === "Compacted";
      throw isCompacted && options.revision !== 0 ? new ZkDataError(COMPACTED) : error;
    },
  );
  if (image === null) throw new ZkDataError(EMPTY);
  const { log } = image.finish();
  const { machine } = log;
  const guards = [Key.checkpoint, Key.head].map((key) =>
    compare.modRevision(key, "<", revision + 1),
  );
  const write = async (...success: Op[]): Promise<void> => {
    const { succeeded } = await kv.runTxn({ compare: guards, success }, link.limits());
    if (!succeeded) throw new ZkDataError(SERVING);
  };
  // The stored checkpoint may still need its own chunks, and another repair may be staging some.
  const name = `${revision}-${machine.digest >>> 0}/`;
  let chunks = 0;
  for (const chunk of encodeDelta(await differences(link, machine, revision))) {
    await write(ops.put(Key.delta + name + numberInKey(chunks++), chunk));
  }
  // A copy from another cluster may have zxids beyond the revisions of this one.
  const base = Math.max(
    log.zxidAt(Math.max(revision, log.position.revision) + 1),
    machine.zxid + 1,
    await nextStoredZxid(link, machine, revision),
  );
  const checkpoint: Checkpoint = {
    ...firstCheckpoint(machine),
    base,
    origin: revision + 1,
    restoredZxid: base,
    delta: { name, chunks, covered: {} },
  };
  await write(
    ops.delete(Key.log, { prefix: true }),
    ops.delete(Key.instances, { prefix: true }),
    ops.delete(Key.head),
    ops.put(Key.checkpoint, JSON.stringify(checkpoint)),
  );
  return { nodes: machine.tree.size, revision };
}

/** An earlier repair may have raised the zxids far beyond those of the state that is kept. */
async function nextStoredZxid(link: StoreLink, machine: ZkMachine, revision: number) {
  const [stored] = (await link.store.kv.range(Key.checkpoint, link.limits())).kvs;
  try {
    return stored ? new ZkLog(machine, decodeCheckpoint(stored.value)).zxidAt(revision + 1) : 0;
  } catch (error) {
    if (error instanceof ZkDataError) return 0;
    throw error;
  }
}

/** The writes that turn the keys at `revision` into those of `machine`. */
async function differences(
  link: StoreLink,
  machine: ZkMachine,
  revision: number,
): Promise<[string, string | null][]> {
  const ids = new Set<RecordId>(machine.sessions.keys());
  for (const { record } of machine.tree.nodes()) ids.add(record.path);
  for await (const kv of link.store.kv.scan("", { prefix: true, revision, ...link.limits() })) {
    const id = recordIdOf(kv.keyText());
    if (id === null) continue;
    if (bufferText(asBuffer(kv.value)) === storedValue(machine, id)) ids.delete(id);
    else ids.add(id);
  }
  return [...ids].map((id) => [recordKey(id), storedValue(machine, id)]);
}
