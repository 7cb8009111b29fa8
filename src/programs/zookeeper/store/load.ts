// Builds the state from the keys at one revision. It needs no older revision, so the cluster may
// be compacted or backed up at any time.

import { compare, type KeyValue, ops } from "../../../client/index.ts";
import { toText } from "../../../client/key-value.ts";
import { type SessionRecord, ZkMachine } from "../state/machine.ts";
import { builtInRecords, type NodeRecord } from "../state/tree.ts";
import { type Checkpoint, damaged, decodeCheckpoint, decodeDelta, decodeNode } from "./formats.ts";
import { decoding, encodeNode, firstCheckpoint, Key, type Position } from "./formats.ts";
import { ZkDataError } from "./formats.ts";
import type { StoreLink } from "./link.ts";
import { type StoredBatch, ZkLog } from "./log.ts";

const NO_CHECKPOINT =
  "the prefix has keys, but no checkpoint. If an import was interrupted, run it again; if the " +
  "keys belong to another program, choose another --prefix";
const EMPTIED =
  "the prefix had data, and is empty now. Bring the keys back with `skeinctl undo` or from a " +
  "backup, or restart skein zookeeper to begin with an empty tree";

/** The state at `revision`. */
export interface Loaded {
  readonly log: ZkLog;
  readonly revision: number;
}

/**
 * Reads the whole prefix. With `mayCreate`, an empty prefix gets a new tree.
 * @throws ZkDataError if the keys cannot be served; EtcdError.
 */
export async function load(link: StoreLink, mayCreate: boolean): Promise<Loaded> {
  const { kv } = link.store;
  for (;;) {
    const first = await kv.range(Key.checkpoint, link.limits());
    const [stored] = first.kvs;
    const { revision } = first.header;
    const image = stored && new PrefixImage(decodeCheckpoint(stored.value));
    for await (const each of kv.scan("", { prefix: true, revision, ...link.limits() })) {
      if (!image) throw new ZkDataError(NO_CHECKPOINT);
      image.add(each);
    }
    if (!image) {
      if (!mayCreate) throw new ZkDataError(EMPTIED);
      await createTree(link);
      continue;
    }
    const result = image.finish();
    if (result instanceof ZkLog) return { log: result, revision };
    const isUnchanged = compare.modRevision(Key.checkpoint, "=", stored.modRevision);
    const success = [ops.put(Key.checkpoint, JSON.stringify(result))];
    await kv.runTxn({ compare: [isUnchanged], success }, link.limits());
  }
}

/** The position that the key `head` names. The key is absent before the first batch. */
export function positionOf(head: KeyValue | undefined): Position {
  return {
    head: head?.text() ?? "",
    revision: head?.modRevision ?? 0,
    batches: head?.version ?? 0,
  };
}

/** The batch in a key of `log/`. */
export function storedBatch(kv: KeyValue): StoredBatch {
  return { name: kv.keyText().slice(Key.log.length), revision: kv.modRevision, value: kv.value };
}

async function createTree(link: StoreLink): Promise<void> {
  const machine = new ZkMachine();
  const success = builtInRecords(machine.tree.acls).map((record) => {
    machine.tree.add(record);
    return ops.put(Key.tree + record.path, encodeNode(record));
  });
  success.push(ops.put(Key.checkpoint, JSON.stringify(firstCheckpoint(machine))));
  const isEmpty = compare.withRange(compare.version("\0", "=", 0), "\0");
  await link.store.kv.runTxn({ compare: [isEmpty], success }, link.limits());
}

/** Collects the keys of one revision, in ascending order. Its methods throw ZkDataError. */
class PrefixImage {
  readonly #checkpoint: Checkpoint;
  readonly #machine: ZkMachine;
  /** The keys that a committed delta replaces. `delta/` sorts before all of them. */
  readonly #replaced = new Set<string>();
  readonly #records: NodeRecord[] = [];
  readonly #batches: StoredBatch[] = [];
  #head = positionOf(undefined);

  constructor(checkpoint: Checkpoint) {
    this.#checkpoint = checkpoint;
    this.#machine = new ZkMachine(checkpoint);
  }

  add(kv: KeyValue): void {
    const key = kv.keyText();
    if (key === Key.checkpoint || key.startsWith(Key.instances)) return;
    decoding(key, () => {
      if (key === Key.head) this.#head = positionOf(kv);
      else if (key.startsWith(Key.log)) this.#batches.push(storedBatch(kv));
      else if (key.startsWith(Key.delta)) this.#addDelta(kv.value);
      else if (!this.#replaced.has(key)) this.#addRecord(key, kv.value);
    });
  }

  /**
   * Returns the state. A complete checkpoint that was copied, as by `skeinctl undo`, has other
   * revisions than it names. Then the result is the corrected checkpoint, which must be stored.
   */
  finish(): ZkLog | Checkpoint {
    const [checkpoint, machine, head] = [this.#checkpoint, this.#machine, this.#head];
    for (const record of this.#records.sort((a, b) => a.path.length - b.path.length)) {
      decoding(Key.tree + record.path, () => machine.tree.add(record));
    }
    if (machine.digest !== checkpoint.digest) {
      throw damaged("the nodes and sessions do not have the digest of their checkpoint");
    }
    const log = new ZkLog(machine, checkpoint);
    for (const batch of this.#batches.sort((a, b) => a.revision - b.revision)) {
      if (batch.revision <= checkpoint.revision) continue;
      decoding(Key.log + batch.name, () => [...log.apply(batch)]);
    }
    if (log.includes(head) && log.position.batches === head.batches) return log;
    if (this.#batches.length > 0 || head.head !== checkpoint.head) {
      throw damaged("the log does not have the batches that the key `head` counts");
    }
    const fall = log.zxidAt(checkpoint.revision) - log.zxidAt(head.revision);
    return { ...checkpoint, ...head, base: checkpoint.base + Math.max(fall, 0) };
  }

  #addDelta(chunk: Uint8Array): void {
    if (this.#checkpoint.delta === undefined) return;
    for (const [key, value] of decodeDelta(chunk)) {
      this.#replaced.add(key);
      if (value !== null) this.#addRecord(key, value);
    }
  }

  #addRecord(key: string, value: Uint8Array): void {
    if (key.startsWith(`${Key.tree}/`)) {
      this.#records.push(decodeNode(key.slice(Key.tree.length), value, this.#machine.tree.acls));
    } else if (key.startsWith(Key.sessions)) {
      const session = JSON.parse(toText(value)) as SessionRecord;
      this.#machine.setSession(session.id, session);
    } else throw new Error("this program has no such key");
  }
}
