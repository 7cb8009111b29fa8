// Builds the state from the keys of one revision, and decides what becomes of damaged ones.
//
// Invariant: where damage is accepted, the keys that are left give a tree that can be served, and
// no batch is applied twice or after a gap.

import type { KeyValue } from "../../../client/index.ts";
import { FollowError } from "../../common/follow/failure.ts";
import { ZkMachine } from "../state/machine.ts";
import { parentPath } from "../state/paths.ts";
import { builtInRecords, type NodeRecord, nodeRecord } from "../state/tree.ts";
import { type Checkpoint, decodeDelta, decodeNode, decodeSession, decoding } from "./formats.ts";
import { firstCheckpoint, Key, type Position, recordIdOf } from "./formats.ts";
import { ZkDamageError, ZkDataError } from "./formats.ts";
import { type StoredBatch, ZkLog } from "./log.ts";

/**
 * Without a checkpoint, new zxids begin this far above those of the nodes. Clients have seen higher
 * ones than any node has, as those of sessions, or of later epochs of an imported ZooKeeper.
 */
const ZXID_MARGIN = 2 ** 40;
/** A stored zxid above this one is taken for damage, as it would leave too few for later writes. */
const ZXID_PLAUSIBLE_MAX = 2 ** 52;
/** The counter of a sequential node is a 32-bit integer with ten digits. */
const SUFFIX = { pattern: /\d{10}$/, max: 2 ** 31 - 2 } as const;

/** Accepts damage. It is told what was found, and what is done about it. */
export type OnDamage = (finding: string) => void;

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

/** Collects the keys of one revision, in ascending order. Its methods throw ZkDataError. */
export class PrefixImage {
  readonly #checkpoint: Checkpoint | null;
  readonly #machine: ZkMachine;
  /** The keys that a committed delta replaces. `delta/` sorts before all of them. */
  readonly #replaced = new Set<string>();
  readonly #records: NodeRecord[] = [];
  readonly #batches: StoredBatch[] = [];
  readonly #onDamage: OnDamage | undefined;
  #head = positionOf(undefined);
  #chunks = 0;
  /** True once a record has been decoded. Another program may use the same names for its keys. */
  #hasOwnKeys = false;

  /** `checkpoint` may be null only with `onDamage`. */
  constructor(checkpoint: Checkpoint | null, onDamage: OnDamage | undefined) {
    this.#checkpoint = checkpoint;
    this.#machine = new ZkMachine(checkpoint ?? {});
    this.#onDamage = onDamage;
  }

  /** Ignores a key that this program never writes, as those of a prefix inside this one. */
  add(kv: KeyValue): void {
    const key = kv.keyText();
    if (key === Key.import && this.#checkpoint === null) {
      throw new ZkDataError("an import was interrupted; run it again");
    }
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
    const checkpoint = this.#checkpoint;
    const machine = this.#machine;
    const head = this.#head;
    if (checkpoint === null) return { log: this.#finishWithoutCheckpoint() };
    this.#buildTree();
    if (this.#chunks < (checkpoint.delta?.chunks ?? 0)) {
      const loss = "the last writes to some nodes may be lost";
      this.#report("a key of the unfinished checkpoint is missing from `delta/`", loss);
    }
    if (machine.digest !== checkpoint.digest) {
      this.#report(
        "the nodes and sessions do not have the digest of their checkpoint",
        "they are kept as they are stored, so some may be missing or have other data",
      );
      this.#raiseCounters();
    }
    const log = new ZkLog(machine, checkpoint);
    const later = this.#batches.filter(({ revision }) => revision > checkpoint.revision);
    later.sort((a, b) => a.revision - b.revision);
    const last = later.at(-1) ?? { name: checkpoint.head, revision: checkpoint.revision };
    const isLast = last.name === head.head && last.revision === head.revision;
    if (isLast && checkpoint.batches + later.length === head.batches) {
      this.#replay(log, later);
      return { log };
    }
    if (this.#batches.length > 0 || head.head !== checkpoint.head) {
      const loss = "the writes since the last checkpoint are dropped";
      this.#report("the log does not have the batches that the key `head` counts", loss);
    }
    const base = log.zxidAt(Math.max(checkpoint.revision, head.revision));
    return { log, corrected: { ...checkpoint, ...head, base, origin: head.revision } };
  }

  #finishWithoutCheckpoint(): ZkLog {
    const machine = this.#machine;
    if (!this.#hasOwnKeys) {
      throw new ZkDataError(
        "the prefix has no node. Check --prefix, or delete its keys to begin with an empty tree",
      );
    }
    this.#report(
      "the prefix has no checkpoint",
      "the stored nodes are kept, but nothing shows whether some are missing or were changed, " +
        "and --max-tree-bytes returns to its default",
    );
    this.#buildTree();
    this.#raiseCounters();
    if (this.#batches.length > 0) {
      // Applying a batch for a second time would invent writes.
      this.#report(
        `nothing shows which of the ${this.#batches.length} batches in the log the nodes have`,
        "the log is dropped, and so the writes of the last seconds before the damage may be lost",
      );
    }
    let zxid = 0;
    for (const { record } of machine.tree.nodes()) {
      const last = Math.max(record.czxid, record.mzxid, record.pzxid);
      if (last <= ZXID_PLAUSIBLE_MAX) zxid = Math.max(zxid, last);
    }
    return new ZkLog(machine, { ...firstCheckpoint(machine), base: zxid + ZXID_MARGIN });
  }

  /** Stops at a damaged batch, because the results of the later ones depend on it. */
  #replay(log: ZkLog, batches: readonly StoredBatch[]): void {
    for (const batch of batches) {
      try {
        Array.from(log.apply(batch));
      } catch (error) {
        const isDamage = error instanceof ZkDamageError;
        if (!(error instanceof FollowError) || (error instanceof ZkDataError && !isDamage))
          throw error;
        const finding = isDamage ? error.finding : error.message;
        return this.#report(finding, "its writes and all later ones are dropped");
      }
    }
  }

  #buildTree(): void {
    const { tree, sessions } = this.#machine;
    const builtIn = builtInRecords(tree.acls);
    const fill = (record: NodeRecord): void => {
      const filled = builtIn.find(({ path }) => path === record.path) ?? record;
      this.#report(
        `the node ${record.path} is missing`,
        `it is created without data, and with the ACL ${filled.acl.text}, which may allow more ` +
          "than its own did",
      );
      tree.add(filled);
    };
    const add = (record: NodeRecord): void => {
      const { path, acl } = record;
      const missing: string[] = [];
      for (let at = path; at !== "/" && !tree.get((at = parentPath(at)!));) missing.push(at);
      for (const each of missing.toReversed()) fill(nodeRecord({ path: each, data: null, acl }));
      tree.add(record);
    };
    this.#records.sort((a, b) => a.path.length - b.path.length);
    for (const record of this.#records) if (record.owner === 0) add(record);
    for (const record of builtIn) if (!tree.get(record.path)) fill(record);
    // With the longest paths first, an ephemeral node that has descendants is found in the tree.
    for (const record of this.#records.filter(({ owner }) => owner !== 0).toReversed()) {
      const { path, owner } = record;
      if (tree.get(path)) this.#report(`the node ${path} cannot be ephemeral`, "it loses its data");
      else if (sessions.has(owner)) add(record);
      else this.#report(`the session of the node ${path} is missing`, "the node is dropped");
    }
  }

  /** A parent that is older than its children would give out their sequential names again. */
  #raiseCounters(): void {
    const { tree } = this.#machine;
    for (const node of tree.nodes()) {
      const children = [...(node.children?.nodes ?? [])].map(({ record }) => record);
      let { creates, pzxid } = node.record;
      if (children.every(({ czxid }) => czxid <= pzxid)) continue;
      creates = Math.max(creates, children.length);
      for (const { path, czxid } of children) {
        const suffix = Number(SUFFIX.pattern.exec(path)?.[0]);
        if (suffix <= SUFFIX.max) creates = Math.max(creates, suffix + 1);
        pzxid = Math.max(pzxid, czxid);
      }
      tree.replace(node, { ...node.record, creates, pzxid });
    }
  }

  #addDelta(chunkKey: string, chunk: Uint8Array): void {
    // Without a checkpoint, a chunk is kept: committed or not, it has newer nodes than the keys.
    const delta = this.#checkpoint === null ? { name: "" } : this.#checkpoint.delta;
    if (delta === undefined) return;
    // An interrupted repair leaves chunks with another name.
    if (chunkKey.replace(/\d+$/, "") !== Key.delta + (delta.name ?? "")) return;
    this.#chunks++;
    for (const [key, value] of decodeDelta(chunk)) {
      if (this.#replaced.has(key)) continue;
      if (value !== null) this.#addRecord(key, value);
      this.#replaced.add(key);
    }
  }

  #addRecord(key: string, value: Uint8Array): void {
    const id = recordIdOf(key);
    if (typeof id === "string") this.#records.push(decodeNode(id, value, this.#machine.tree.acls));
    if (typeof id === "number") this.#machine.setSession(id, decodeSession(id, value));
    this.#hasOwnKeys ||= id !== null;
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
