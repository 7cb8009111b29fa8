// The nodes in memory, with their indexes, their size and their digest. It checks no request.

import { crc32 } from "node:zlib";
import { assert } from "../../../base/assert.ts";
import { Perm, type Stat } from "../protocol/codes.ts";
import { type Acl, AclTable } from "./acl.ts";
import { BUILT_IN_PATHS, parentPath } from "./paths.ts";

/** The `ttlMs` of a container. */
export const CONTAINER = -1;
/** The memory of a node and its entries in the indexes, without path, data and ACL. */
const NODE_BYTES = 320;
/** An ACL that no other node shares takes about this much for each character of its text. */
const ACL_BYTES_PER_CHARACTER = 4;

/** All that is stored about a node. It is immutable, so a checkpoint need not copy it. */
export interface NodeRecord {
  readonly path: string;
  /** One character for each byte. Such a string takes 100 bytes less than a Buffer. */
  readonly data: string | null;
  readonly acl: Acl;
  readonly czxid: number;
  readonly mzxid: number;
  readonly pzxid: number;
  readonly ctime: number;
  readonly mtime: number;
  readonly version: number;
  readonly aversion: number;
  /** How many children were ever created, as a 32-bit integer: the next sequential suffix. */
  readonly creates: number;
  /** The session of an ephemeral node, otherwise 0. */
  readonly owner: number;
  /** Positive for a TTL node, `CONTAINER` for a container, otherwise 0. */
  readonly ttlMs: number;
}

/** A node in the tree. Only `ZkTree` changes it. */
export interface TreeNode {
  record: NodeRecord;
  readonly parent: TreeNode | null;
  /** Null while the node has no child. */
  children: Children | null;
  /** The checksum of path and data, so that a new child does not cost a pass over the data. */
  contentHash: number;
}

interface Children {
  readonly nodes: Set<TreeNode>;
  descendants: number;
  /** The total length of the children's paths beyond the path of their parent. */
  nameCharacters: number;
}

/** Invariant: `bytes` and `digest` depend only on the records, not on how they came about. */
export class ZkTree {
  readonly acls = new AclTable();
  /** The containers and the TTL nodes. */
  readonly perishable = new Set<TreeNode>();
  /** An estimate of the memory of all nodes. */
  bytes = 0;
  /** The 32-bit sum of the hashes of all records. */
  digest = 0;
  ephemeralCount = 0;
  readonly #nodes = new Map<string, TreeNode>();
  readonly #byOwner = new Map<number, Set<TreeNode>>();

  get size(): number {
    return this.#nodes.size;
  }

  get(path: string): TreeNode | undefined {
    return this.#nodes.get(path);
  }

  nodes(): Iterable<TreeNode> {
    return this.#nodes.values();
  }

  /** The ephemeral nodes of a session, in no particular order. */
  ownedBy(session: number): TreeNode[] {
    return [...(this.#byOwner.get(session) ?? [])];
  }

  countOwnedBy(session: number): number {
    return this.#byOwner.get(session)?.size ?? 0;
  }

  /** Adds a node whose parent exists. The parent's record stays as it is. */
  add(record: NodeRecord): TreeNode {
    const parent = record.path === "/" ? null : this.#nodes.get(parentPath(record.path)!);
    assert(parent !== undefined, "a node needs its parent");
    const node = { record, parent, children: null, contentHash: contentHashOf(record) };
    this.link(node);
    return node;
  }

  /** Puts a childless node into the tree; this reverses `remove`. */
  link(node: TreeNode): void {
    const { path, owner, ttlMs } = node.record;
    const { size } = this.#nodes;
    assert(this.#nodes.set(path, node).size > size, "a path has one node");
    if (node.parent !== null) {
      node.parent.children ??= { nodes: new Set(), descendants: 0, nameCharacters: 0 };
      node.parent.children.nodes.add(node);
    }
    if (owner !== 0) this.#byOwner.set(owner, (this.#byOwner.get(owner) ?? new Set()).add(node));
    if (ttlMs !== 0) this.perishable.add(node);
    countInAncestors(node, 1);
    this.#count(node, 1);
  }

  /** Removes a childless node. The parent's record stays as it is. */
  remove(node: TreeNode): void {
    const { parent, record } = node;
    assert(node.children === null && parent !== null, "only a leaf can be removed");
    this.#count(node, -1);
    countInAncestors(node, -1);
    this.#nodes.delete(record.path);
    this.perishable.delete(node);
    parent.children!.nodes.delete(node);
    if (parent.children!.nodes.size === 0) parent.children = null;
    const owned = this.#byOwner.get(record.owner);
    owned?.delete(node);
    if (owned?.size === 0) this.#byOwner.delete(record.owner);
  }

  /** Gives a node a record with the same path, owner and TTL. */
  replace(node: TreeNode, record: NodeRecord): void {
    this.#count(node, -1);
    if (record.data !== node.record.data) node.contentHash = contentHashOf(record);
    node.record = record;
    this.#count(node, 1);
  }

  #count(node: TreeNode, sign: 1 | -1): void {
    this.bytes += sign * bytesOf(node.record);
    this.digest = (this.digest + sign * hashOf(node)) | 0;
    if (node.record.owner !== 0) this.ephemeralCount += sign;
  }
}

/** Completes a record with the values of a node that has not changed since its creation. */
export function nodeRecord(
  fields: Pick<NodeRecord, "path" | "data" | "acl"> & Partial<NodeRecord>,
): NodeRecord {
  const { czxid = 0, ctime = 0 } = fields;
  return {
    path: fields.path,
    data: fields.data,
    acl: fields.acl,
    czxid,
    mzxid: fields.mzxid ?? czxid,
    pzxid: fields.pzxid ?? czxid,
    ctime,
    mtime: fields.mtime ?? ctime,
    version: fields.version ?? 0,
    aversion: fields.aversion ?? 0,
    creates: fields.creates ?? 0,
    owner: fields.owner ?? 0,
    ttlMs: fields.ttlMs ?? 0,
  };
}

/** The nodes of a new standalone ZooKeeper. */
export function builtInRecords(acls: AclTable): NodeRecord[] {
  return BUILT_IN_PATHS.map((path) => {
    const isConfig = path === "/zookeeper/config";
    const acl = acls.of([
      { perms: isConfig ? Perm.read : Perm.all, scheme: "world", id: "anyone" },
    ]);
    return nodeRecord({ path, data: "", acl, aversion: isConfig ? -1 : 0 });
  });
}

/** The Stat that a client gets for the node now. */
export function statOf({ record, children }: TreeNode): Stat {
  const numChildren = children?.nodes.size ?? 0;
  return {
    czxid: record.czxid,
    mzxid: record.mzxid,
    ctime: record.ctime,
    mtime: record.mtime,
    version: record.version,
    // It counts creations and deletions, and each child that is missing now was deleted.
    cversion: (2 * record.creates - numChildren) | 0,
    aversion: record.aversion,
    ephemeralOwner: record.owner,
    dataLength: record.data?.length ?? 0,
    numChildren,
    pzxid: record.pzxid,
  };
}

/** What a node counts against the limit of the tree. */
export function bytesOf({ path, data, acl }: NodeRecord): number {
  return NODE_BYTES + path.length + (data?.length ?? 0) + ACL_BYTES_PER_CHARACTER * acl.text.length;
}

/** Mixes a safe integer into a 32-bit hash. */
export function mix(hash: number, value: number): number {
  const low = Math.imul(hash ^ value, 0x9e3779b1);
  const high = Math.imul(low ^ (low >>> 15) ^ (value / 2 ** 32), 0x85ebca6b);
  return high ^ (high >>> 13);
}

function countInAncestors({ parent, record }: TreeNode, sign: 1 | -1): void {
  if (parent === null) return;
  parent.children!.nameCharacters += sign * (record.path.length - parent.record.path.length);
  for (let each: TreeNode | null = parent; each !== null; each = each.parent) {
    each.children!.descendants += sign;
  }
}

function contentHashOf({ path, data }: NodeRecord): number {
  return mix(crc32(path), data === null ? -1 : crc32(data));
}

function hashOf({ record, contentHash }: TreeNode): number {
  let hash = mix(mix(contentHash, record.acl.hash), record.creates);
  hash = mix(mix(mix(hash, record.czxid), record.mzxid), record.pzxid);
  hash = mix(mix(mix(hash, record.ctime), record.mtime), record.ttlMs);
  return mix(mix(mix(hash, record.version), record.aversion), record.owner);
}
