// Builds the state from the keys at one revision. It needs no older revision, so the cluster may
// be compacted or backed up at any time.

import { compare, type KeyValue, ops } from "../../../client/index.ts";
import { toText } from "../../../client/key-value.ts";
import { type SessionRecord, ZkMachine } from "../state/machine.ts";
import { parentPath } from "../state/paths.ts";
import { builtInRecords, type NodeRecord, nodeRecord } from "../state/tree.ts";
import { type Checkpoint, decodeCheckpoint, decodeDelta, decodeNode } from "./formats.ts";
import { decoding, encodeNode, firstCheckpoint, GO_BACK, Key, type Position } from "./formats.ts";
import { recordIdOf, ZkDamageError, ZkDataError } from "./formats.ts";
import type { StoreLink } from "./link.ts";
import { type StoredBatch, ZkLog } from "./log.ts";

const NO_CHECKPOINT =
  "the prefix has keys, but no checkpoint. If an import was interrupted, run it again; if the " +
  `keys belong to another program, choose another --prefix; if it was deleted, run ${GO_BACK}`;
const EMPTIED =
  `the prefix had data, and is empty now. Run ${GO_BACK}, restore a backup, ` +
  "or restart skein zookeeper to begin with an empty tree";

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
    const { revision } = (await kv.range(Key.head, link.limits())).header;
    const image = await readImage(link, revision);
    if (image === null) {
      if (!mayCreate) throw new ZkDataError(EMPTIED);
      await createTree(link);
      continue;
    }
    const { log, corrected } = image.finish();
    if (corrected === undefined) return { log, revision };
    const isUnchanged = compare.modRevision(Key.checkpoint, "<", revision + 1);
    const success = [ops.put(Key.checkpoint, JSON.stringify(corrected))];
    await kv.runTxn({ compare: [isUnchanged], success }, link.limits());
  }
}

/**
 * Reads the keys at a revision; null if there are none. With `onDamage`, damage is reported to it
 * instead of being thrown. @throws ZkDataError, EtcdError
 */
export async function readImage(
  link: StoreLink,
  revision: number,
  onDamage?: (finding: string) => void,
): Promise<PrefixImage | null> {
  const { kv } = link.store;
  const [stored] = (await kv.range(Key.checkpoint, { revision, ...link.limits() })).kvs;
  const image = stored ? new PrefixImage(decodeCheckpoint(stored.value), onDamage) : null;
  for await (const each of kv.scan("", { prefix: true, revision, ...link.limits() })) {
    if (image === null) throw new ZkDataError(NO_CHECKPOINT);
    image.add(each);
  }
  return image;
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
  readonly #onDamage: ((finding: string) => void) | undefined;
  #head = positionOf(undefined);

  constructor(checkpoint: Checkpoint, onDamage: ((finding: string) => void) | undefined) {
    this.#checkpoint = checkpoint;
    this.#machine = new ZkMachine(checkpoint);
    this.#onDamage = onDamage;
  }

  /** Ignores a key that this program never writes, as those of a prefix inside this one. */
  add(kv: KeyValue): void {
    const key = kv.keyText();
    if (key === Key.head) this.#head = positionOf(kv);
    else if (key.startsWith(Key.log)) this.#batches.push(storedBatch(kv));
    else if (key.startsWith(Key.delta)) this.#decode(key, () => this.#addDelta(key, kv.value));
    else if (!this.#replaced.has(key)) this.#decode(key, () => this.#addRecord(key, kv.value));
  }

  /**
   * Returns the state. A complete checkpoint that was copied, as by `skeinctl undo`, has other
   * revisions than it names. Then `corrected` must be stored before the state is served.
   */
  finish(): { log: ZkLog; corrected?: Checkpoint } {
    const [checkpoint, machine, head] = [this.#checkpoint, this.#machine, this.#head];
    this.#buildTree();
    if (machine.digest !== checkpoint.digest) {
      this.#report(
        "the nodes and sessions do not have the digest of their checkpoint",
        "they are kept",
      );
    }
    const log = new ZkLog(machine, checkpoint);
    const later = this.#batches.filter(({ revision }) => revision > checkpoint.revision);
    later.sort((a, b) => a.revision - b.revision);
    const last = later.at(-1) ?? { name: checkpoint.head, revision: checkpoint.revision };
    const isLast = last.name === head.head && last.revision === head.revision;
    if (isLast && checkpoint.batches + later.length === head.batches) {
      for (const batch of later) this.#decode(Key.log + batch.name, () => [...log.apply(batch)]);
      return { log };
    }
    if (this.#batches.length > 0 || head.head !== checkpoint.head) {
      const loss = "the writes since the last checkpoint are dropped";
      this.#report("the log does not have the batches that the key `head` counts", loss);
    }
    const base = log.zxidAt(Math.max(checkpoint.revision, head.revision));
    return { log, corrected: { ...checkpoint, ...head, base, origin: head.revision } };
  }

  #buildTree(): void {
    const { tree, sessions } = this.#machine;
    const builtIn = builtInRecords(tree.acls);
    const fill = (record: NodeRecord): void => {
      this.#report(`the node ${record.path} is missing`, "it is created without data");
      tree.add(builtIn.find(({ path }) => path === record.path) ?? record);
    };
    for (const record of this.#records.sort((a, b) => a.path.length - b.path.length)) {
      const { path, acl, owner } = record;
      const missing: string[] = [];
      for (let at = path; at !== "/" && !tree.get((at = parentPath(at)!));) missing.push(at);
      for (const each of missing.toReversed()) fill(nodeRecord({ path: each, data: null, acl }));
      if (owner === 0 || sessions.has(owner)) tree.add(record);
      else this.#report(`the session of the node ${path} is missing`, "the node is dropped");
    }
    for (const record of builtIn) if (!tree.get(record.path)) fill(record);
  }

  #addDelta(chunkKey: string, chunk: Uint8Array): void {
    const { delta } = this.#checkpoint;
    if (delta === undefined) return;
    // An interrupted repair leaves chunks with another name.
    if (chunkKey.replace(/\d+$/, "") !== Key.delta + (delta.name ?? "")) return;
    for (const [key, value] of decodeDelta(chunk)) {
      this.#replaced.add(key);
      if (value !== null) this.#addRecord(key, value);
    }
  }

  #addRecord(key: string, value: Uint8Array): void {
    const id = recordIdOf(key);
    if (typeof id === "string") this.#records.push(decodeNode(id, value, this.#machine.tree.acls));
    if (typeof id !== "number") return;
    const session = JSON.parse(toText(value)) as SessionRecord;
    if (session.id !== id) throw new Error("it has another id");
    this.#machine.setSession(id, session);
  }

  #decode(key: string, decode: () => unknown): void {
    try {
      decoding(key, decode);
    } catch (error) {
      if (!(error instanceof ZkDamageError)) throw error;
      this.#report(error.finding, "it is dropped");
    }
  }

  #report(finding: string, treatment: string): void {
    if (this.#onDamage === undefined) throw new ZkDamageError(finding);
    this.#onDamage(`${finding}; ${treatment}`);
  }
}
