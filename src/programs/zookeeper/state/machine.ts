// The replicated state machine. It reads no clock, flag or random number, so all instances that
// apply the same log have the same state. A change of any result needs a new `RULES_VERSION`.

import { crc32 } from "node:zlib";
import { assert } from "../../../base/assert.ts";
import { Code, Op } from "../protocol/codes.ts";
import type { Answer } from "../protocol/replies.ts";
import type { WriteRequest } from "../protocol/requests.ts";
import { type Author, type Change, ZkTransaction } from "./transaction.ts";
import { CONTAINER, mix, type TreeNode, ZkTree } from "./tree.ts";

/** The newest version of the rules and the stored formats that this program knows. */
export const RULES_VERSION = 1;
/** About a million small nodes, which also fit etcd's default quota of 2 GiB. */
export const TREE_BYTES_DEFAULT = 512 * 1024 * 1024;
/** Sessions take 50 MB then. They have a limit of their own, so that a full tree admits them. */
export const SESSIONS_MAX = 100_000;
/** A gap matters for one session timeout, in which far fewer instances start. */
const GAPS_MAX = 32;
/**
 * Zxids that rise by this much, which is 2^24 revisions, leave a gap too. An instance can go on
 * through the promotion of its standby, and then writes no `join`.
 */
const JUMP_MIN = 2 ** 36;

/** The settings that affect results. Only a log entry changes them. */
export interface Settings {
  readonly rules: number;
  readonly treeBytesMax: number;
}

/** The state besides nodes and sessions. */
export interface Summary extends Settings {
  /** The zxid of the last write. */
  readonly zxid: number;
  /** Pairs of zxids between which this history has none; see `ZkMachine.isForeign`. */
  readonly gaps: readonly (readonly [number, number])[];
  /** The zxid of the last `join` that has reported a restore. Older sessions cannot be resumed. */
  readonly restoredZxid: number;
}

/** A session, as it is stored. */
export interface SessionRecord {
  readonly id: number;
  readonly timeoutMs: number;
  readonly passwordHash: string;
  /** The instance at which the session was last opened or resumed. */
  readonly instance: string;
  /** The zxid of that event: a fencing token, which all entries for the session must have. */
  readonly fence: number;
}

/** A log entry that an instance makes by itself. */
export type Command =
  | ({ readonly type: "open" | "move" } & Omit<SessionRecord, "instance" | "fence">)
  | { readonly type: "expire"; readonly session: number; readonly fence: number }
  /** Deletes a container or a TTL node, unless it has changed since `zxid`. */
  | { readonly type: "reap"; readonly path: string; readonly zxid: number }
  | ({ readonly type: "settings" } & Partial<Settings>)
  /** The first entry of each instance. `isRestored`: its process remembers writes that are lost. */
  | { readonly type: "join"; readonly isRestored: boolean };

/** A log entry with the request of a client. */
export interface RequestEntry extends Author {
  readonly type: "request";
  readonly fence: number;
  readonly request: WriteRequest;
}

/** What the log adds to an entry: its zxid, and its writer with that writer's Unix time. */
export interface Stamp {
  readonly zxid: number;
  readonly timeMs: number;
  readonly instance: string;
}

/** What an entry has done. */
export interface Outcome {
  answer: Answer;
  readonly changes: readonly Change[];
  /** The session that was opened, moved or ended, or 0. */
  session: number;
  /** The exception that has failed the entry, which is a bug. */
  fault?: unknown;
}

/** The nodes, the sessions and the settings. */
export class ZkMachine {
  readonly tree = new ZkTree();
  readonly #sessions = new Map<number, SessionRecord>();
  #sessionsDigest = 0;
  #zxid: number;
  #settings: Settings;
  #gaps: Summary["gaps"];
  #restoredZxid: number;

  /** The new machine has no node, not even the root. */
  constructor(summary: Partial<Summary> = {}) {
    const { rules = RULES_VERSION, treeBytesMax = TREE_BYTES_DEFAULT } = summary;
    this.#zxid = summary.zxid ?? 0;
    this.#settings = { rules, treeBytesMax };
    this.#gaps = summary.gaps ?? [];
    this.#restoredZxid = summary.restoredZxid ?? 0;
  }

  get zxid(): number {
    return this.#zxid;
  }

  get settings(): Settings {
    return this.#settings;
  }

  get sessions(): ReadonlyMap<number, SessionRecord> {
    return this.#sessions;
  }

  get summary(): Summary {
    return {
      ...this.#settings,
      zxid: this.#zxid,
      gaps: this.#gaps,
      restoredZxid: this.#restoredZxid,
    };
  }

  /** A 32-bit checksum of the state, which costs constant time. */
  get digest(): number {
    const { rules, treeBytesMax } = this.#settings;
    return [this.#sessionsDigest, this.#zxid, rules, treeBytesMax].reduce(mix, this.tree.digest);
  }

  /**
   * True if a client can have seen `zxid` only in another history. After a restore that raises the
   * revision, the lost zxids lie between the last restored write and the next entry.
   */
  isForeign(zxid: number): boolean {
    return zxid > this.#zxid || this.#gaps.some(([from, to]) => from < zxid && zxid < to);
  }

  /** Adds, replaces or removes a session without any check, as when a checkpoint is loaded. */
  setSession(id: number, record: SessionRecord | undefined): void {
    const change = sessionHash(record) - sessionHash(this.#sessions.get(id));
    this.#sessionsDigest = (this.#sessionsDigest + change) | 0;
    if (record === undefined) this.#sessions.delete(id);
    else this.#sessions.set(id, record);
  }

  /** Applies the next entry. An exception fails only this entry, or it would stop all instances. */
  apply(entry: Command | RequestEntry, stamp: Stamp): Outcome {
    assert(stamp.zxid > this.#zxid, "zxids must rise");
    if (entry.type === "join" || stamp.zxid - this.#zxid >= JUMP_MIN) {
      this.#gaps = [...this.#gaps, [this.#zxid, stamp.zxid] as const].slice(-GAPS_MAX);
      this.#zxid = stamp.zxid;
    }
    const txn = new ZkTransaction(this.tree, stamp.zxid, stamp.timeMs, this.#settings.treeBytesMax);
    const outcome: Outcome = { answer: Code.systemError, changes: txn.changes, session: 0 };
    try {
      outcome.answer = this.#execute(entry, stamp, txn, outcome);
    } catch (error) {
      txn.undo();
      outcome.fault = error;
    }
    return outcome;
  }

  /**
   * The entries that delete the containers and TTL nodes that are due at this Unix time. A TTL node
   * must also pass `isOld`.
   */
  *reapable(timeMs: number, isOld = (_node: TreeNode) => true): Generator<Command> {
    for (const node of this.tree.perishable) {
      if (!isDue(node, timeMs) || (node.record.ttlMs !== CONTAINER && !isOld(node))) continue;
      yield { type: "reap", path: node.record.path, zxid: lastZxid(node) };
    }
  }

  #execute(
    entry: Command | RequestEntry,
    stamp: Stamp,
    txn: ZkTransaction,
    outcome: Outcome,
  ): Answer {
    switch (entry.type) {
      case "request":
      case "expire":
        return this.#inSession(entry, stamp, txn, outcome);
      case "open":
        if (this.#sessions.has(entry.id)) return Code.nodeExists;
        if (this.#sessions.size >= SESSIONS_MAX) return Code.quotaExceeded;
        this.#zxid = stamp.zxid;
        return this.#attach(entry, stamp, outcome);
      case "move": {
        const session = this.#sessions.get(entry.id);
        if (session?.passwordHash !== entry.passwordHash) return Code.sessionExpired;
        if (session.fence < this.#restoredZxid) return Code.sessionExpired;
        return this.#attach(entry, stamp, outcome);
      }
      case "reap": {
        const node = this.tree.get(entry.path);
        if (node === undefined) return Code.noNode;
        if (lastZxid(node) !== entry.zxid || !isDue(node, stamp.timeMs)) return Code.badVersion;
        txn.remove(node);
        this.#zxid = stamp.zxid;
        return Code.ok;
      }
      case "settings":
        this.#settings = {
          rules: Math.max(entry.rules ?? 0, this.#settings.rules),
          treeBytesMax: entry.treeBytesMax ?? this.#settings.treeBytesMax,
        };
        return Code.ok;
      case "join":
        if (entry.isRestored) this.#restoredZxid = stamp.zxid;
        return Code.ok;
    }
  }

  #attach(
    { id, timeoutMs, passwordHash }: Omit<SessionRecord, "instance" | "fence">,
    { instance, zxid }: Stamp,
    outcome: Outcome,
  ): Answer {
    this.setSession(id, { id, timeoutMs, passwordHash, instance, fence: zxid });
    outcome.session = id;
    return Code.ok;
  }

  #inSession(
    entry: RequestEntry | (Command & { type: "expire" }),
    stamp: Stamp,
    txn: ZkTransaction,
    outcome: Outcome,
  ): Answer {
    const session = this.#sessions.get(entry.session);
    if (session === undefined) return Code.sessionExpired;
    if (session.fence !== entry.fence) return Code.sessionMoved;
    if (entry.type === "request") {
      const { request } = entry;
      if (request.type === "sync") return { op: Op.sync, path: request.path };
      // A write that fails takes a zxid too.
      this.#zxid = stamp.zxid;
      if (request.type === "multi") return txn.multi(request.operations, entry);
      if (request.type !== "closeSession") return txn.execute(request, entry);
    }
    // Sorting gives the events one order, also on an instance that has loaded a checkpoint.
    const owned = this.tree.ownedBy(session.id);
    owned.sort((a, b) => (a.record.path < b.record.path ? -1 : 1));
    for (const node of owned) txn.remove(node);
    this.setSession(session.id, undefined);
    this.#zxid = stamp.zxid;
    outcome.session = session.id;
    return Code.ok;
  }
}

function isDue({ record, children }: TreeNode, timeMs: number): boolean {
  if (children !== null || record.ttlMs === 0) return false;
  return record.ttlMs === CONTAINER ? record.creates !== 0 : timeMs - record.mtime > record.ttlMs;
}

function lastZxid({ record }: TreeNode): number {
  return Math.max(record.mzxid, record.pzxid);
}

function sessionHash(record: SessionRecord | undefined): number {
  if (record === undefined) return 0;
  const { id, timeoutMs, passwordHash, instance, fence } = record;
  return crc32([id, timeoutMs, passwordHash, instance, fence].join(" "));
}
