// How the v2 tree is stored in v3 keys; see docs/design/programs.md#the-v2-api. Paths and values
// are byte strings (Latin-1).
//
//   /skein/v2/keys/app/        dir - - -\n
//   /skein/v2/keys/app/host/   file update 7 1767225600000/30\n10.0.0.1
//   /skein/v2/removal          expire
//
// Delete denials depend on this layout too; see state/auth/v2-expiry.ts.
//
// Invariant: every ancestor of a node is a directory. The root needs no key.
// Invariant: one v2 write is one transaction, and its revision is the v2 index.

import { bufferText, byteBuffer, byteText } from "../../base/text.ts";
import { compare, type Condition, type KeyValue, prefixEnd } from "../../client/index.ts";

const KEYS = "/skein/v2/keys";
/** Written together with a deletion whose action is not `delete`. Its value is the action. */
export const REMOVAL_KEY = "/skein/v2/removal";
/** All keys of the v2 API. */
export const RESERVED_PREFIX = "/skein/v2/";
/** The path of the root. Other paths begin with a slash, and none ends with one. */
export const ROOT = "";
/** A transaction has at most 128 operations by default, and one write creates all parents. */
export const DEPTH_MAX = 100;

/** Longer than every header. */
const HEADER_BYTES_MAX = 80;
const HEADER = /^(dir|file) (set|create|update|compareAndSwap|-) (\d+|-) (?:(\d+)(?:\/(\d+))?|-)\n/;
/** Sorts between the two kinds of header, so a transaction can test the kind of a node. */
const BETWEEN_KINDS = "e";

/** A file or directory. */
export interface TreeNode {
  readonly path: string;
  readonly isDirectory: boolean;
  readonly value: string;
  readonly createdIndex: number;
  /** The revision of the last write to its key. */
  readonly revision: number;
  /** Unix ms; null for a permanent node. */
  readonly expiresMs: number | null;
  /** The TTL in seconds that ends at `expiresMs`. A v3 client may have left it out. */
  readonly ttl: number | null;
  /** The event that the last write causes; null if watchers do not hear of it. */
  readonly action: string | null;
}

/** A node to write. Without `createdIndex`, the write creates it. */
export type NewNode = Omit<TreeNode, "createdIndex" | "revision"> & {
  readonly createdIndex?: number;
};

/** A change, as a response or a watcher reports it. */
export interface TreeEvent {
  readonly action: string;
  readonly index: number;
  /** Null after a removal. */
  readonly node: TreeNode | null;
  readonly previous: TreeNode | null;
  readonly path: string;
}

/** The key of a node, which is also the prefix of exactly its subtree. */
export function keyOf(path: string): Uint8Array {
  return byteBuffer(`${KEYS}${path}/`);
}

/** The keys of all descendants of a node. */
export function descendantsOf(path: string): { key: Uint8Array; rangeEnd: Uint8Array } {
  const own = keyOf(path);
  return { key: Buffer.concat([own, Buffer.of(0)]), rangeEnd: prefixEnd(own) };
}

/** The path of the directory that contains `path`. */
export function parentOf(path: string): string {
  return path.slice(0, path.lastIndexOf("/"));
}

/** True if `path` has more than `DEPTH_MAX` elements. */
export function isTooDeep(path: string): boolean {
  return path.length > DEPTH_MAX && path.split("/", DEPTH_MAX + 2).length > DEPTH_MAX + 1;
}

/** True if `path` is a descendant of `ancestor`. */
export function isBelow(path: string, ancestor: string): boolean {
  return path.startsWith(ancestor) && path[ancestor.length] === "/";
}

/** As in etcd, a directory keeps its first index when its TTL changes. */
export function modifiedIndexOf(node: TreeNode): number {
  return node.isDirectory ? node.createdIndex : node.revision;
}

/** The v3 value of a node. */
export function encodeNode(node: NewNode): Uint8Array {
  const kind = node.isDirectory ? "dir" : "file";
  const expires = node.ttl === null ? (node.expiresMs ?? "-") : `${node.expiresMs}/${node.ttl}`;
  const fields = [kind, node.action ?? "-", node.createdIndex ?? "-", expires];
  return byteBuffer(`${fields.join(" ")}\n${node.value}`);
}

/** Null for a key that is not a node. Only a v3 client can write such a key. */
export function decodeNode(kv: KeyValue): TreeNode | null {
  const key = byteText(kv.key);
  const value = Buffer.from(kv.value.buffer, kv.value.byteOffset, kv.value.length);
  // The parts of a match keep its whole input in memory, so that must not include the value.
  const header = HEADER.exec(bufferText(value, 0, HEADER_BYTES_MAX));
  if (header === null || !isBelow(key, KEYS) || !key.endsWith("/") || key.includes("//")) {
    return null;
  }
  const [line, kind, action, created, expires, ttl] = header;
  const path = key.slice(KEYS.length, -1);
  if (isTooDeep(path)) return null;
  return {
    path,
    isDirectory: kind === "dir",
    value: bufferText(value, line.length),
    createdIndex: created === "-" ? kv.modRevision : Number(created),
    revision: kv.modRevision,
    expiresMs: expires === undefined || path === ROOT ? null : Number(expires),
    ttl: ttl === undefined || path === ROOT ? null : Number(ttl),
    action: action === "-" ? null : action!,
  };
}

/** Conditions on a node, for the transaction that depends on it. */
export const guard = {
  absent: (path: string): Condition => compare.createRevision(keyOf(path), "=", 0),
  unchanged: ({ path, revision }: TreeNode): Condition =>
    compare.modRevision(keyOf(path), "=", revision),
  /** The node still exists, as a file or as a directory like before. */
  sameKind: ({ path, isDirectory }: TreeNode): Condition =>
    compare.value(keyOf(path), isDirectory ? "<" : ">", BETWEEN_KINDS),
  empty(path: string): Condition {
    const { key, rangeEnd } = descendantsOf(path);
    return compare.withRange(compare.createRevision(key, "=", 0), rangeEnd);
  },
} as const;
