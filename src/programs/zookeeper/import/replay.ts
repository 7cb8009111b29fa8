// The nodes of a snapshot, and the replay of transactions on them. The records are those of
// ZooKeeper's protocol definition, zookeeper.jute.
//
// A snapshot is fuzzy: each node was written at another moment, while the server went on. So the
// replay checks nothing. A transaction holds the values that result from it, and overwrites the
// fields with them. At the end of the log, each field has the value of its last write.

import { Op, Perm } from "../protocol/codes.ts";
import { JuteReader } from "../protocol/jute.ts";
import { decodeAcl } from "../protocol/requests.ts";
import { type Acl, AclTable } from "../state/acl.ts";
import { parentPath } from "../state/paths.ts";
import { CONTAINER, type NodeRecord } from "../state/tree.ts";

/** The types of transaction that are no request of a client. */
const CREATE_SESSION = -10;
const DELETE_CONTAINER = 20;
/** A snapshot's table of ACLs leaves out the one with this number, which allows everything. */
const OPEN_ACL = -1;
/** The stored owner of a container, and the upper 24 bits of that of a TTL node. */
const CONTAINER_OWNER = 1n << 63n;
const TTL_OWNER = 0xff0000n;
const TTL_BITS = 40n;

type Fields = Omit<NodeRecord, "path" | "acl" | "owner">;

/** A node as ZooKeeper stores it. */
export type StoredNode = { -readonly [Name in keyof Fields]: Fields[Name] } & {
  /** Undefined if the ACL is newer than the snapshot's table; the log then has it. */
  acl: Acl | undefined;
  /** The owner of an ephemeral node, otherwise 0. */
  readonly session: bigint;
};

/** The start of each transaction. */
export interface TxnHeader {
  readonly session: bigint;
  readonly zxid: number;
  readonly timeMs: number;
  readonly type: number;
}

/** @throws JuteError */
export function decodeTxnHeader(input: JuteReader): TxnHeader {
  const session = exactLong(input);
  // The client's number for its request.
  input.int();
  return { session, zxid: input.long(), timeMs: input.long(), type: input.int() };
}

/** ZooKeeper's nodes by path. Before the end of the replay, a node may lack its parent. */
export class FuzzyTree {
  readonly nodes = new Map<string, StoredNode>();
  /** The newest write that the snapshot knows of. The replay must get at least this far. */
  readonly newestZxid: number = 0;
  readonly #acls = new AclTable();
  readonly #ephemerals = new Map<bigint, Set<string>>();

  /** Reads the content of a snapshot. @throws JuteError */
  constructor(input: JuteReader) {
    // The sessions and their timeouts.
    input.vector(() => [input.long(), input.int()]);
    const acls = new Map(input.vector(() => [input.long(), this.#acls.of(decodeAcl(input))]));
    acls.set(OPEN_ACL, this.#acls.of([{ perms: Perm.all, scheme: "world", id: "anyone" }]));
    for (let path = input.string(); path !== "/"; path = input.string()) {
      const node = decodeStoredNode(input, acls);
      this.#add(path || "/", node);
      this.newestZxid = Math.max(this.newestZxid, node.mzxid, node.pzxid);
    }
    // After the first checksum, newer servers note how far they had come by then.
    input.long();
    input.string();
    if (!input.isAtEnd) this.newestZxid = Math.max(this.newestZxid, input.long());
  }

  /** Applies the transaction whose body is next in `input`. @throws Error if it is unknown. */
  apply(header: TxnHeader, input: JuteReader): void {
    switch (header.type) {
      case Op.create:
      case Op.create2:
      case Op.createContainer:
      case Op.createTtl:
        return this.#create(header, input);
      case Op.delete:
      case DELETE_CONTAINER:
        return this.#delete(input.string(), header.zxid);
      case Op.setData: {
        const path = input.string();
        const data = input.data();
        const version = input.int();
        return this.#update(path, { data, version, mzxid: header.zxid, mtime: header.timeMs });
      }
      case Op.setAcl: {
        const path = input.string();
        const acl = this.#acls.of(decodeAcl(input));
        return this.#update(path, { acl, aversion: input.int() });
      }
      case Op.multi: {
        const parts = input.vector(() => ({ type: input.int(), body: input.buffer()! }));
        // The log also has the operations that came before a failed one.
        if (parts.some(({ type }) => type === Op.error)) return;
        for (const { type, body } of parts) this.apply({ ...header, type }, new JuteReader(body));
        return;
      }
      case Op.closeSession:
        return this.#closeSession(header, input);
      case CREATE_SESSION:
      case Op.check:
      case Op.error:
      case Op.reconfig:
        return;
      default:
        throw new Error(`the transaction type ${header.type} is unknown`);
    }
  }

  #create({ type, zxid, timeMs, session }: TxnHeader, input: JuteReader): void {
    const path = input.string();
    const data = input.data();
    const acl = this.#acls.of(decodeAcl(input));
    const isEphemeral = (type === Op.create || type === Op.create2) && input.bool();
    this.#changeParent(path, zxid, input.int());
    const ttlMs = type === Op.createTtl ? input.long() : 0;
    this.#add(path, {
      data,
      acl,
      czxid: zxid,
      mzxid: zxid,
      ctime: timeMs,
      mtime: timeMs,
      version: 0,
      creates: 0,
      aversion: 0,
      session: isEphemeral ? session : 0n,
      ttlMs: type === Op.createContainer ? CONTAINER : ttlMs,
      pzxid: zxid,
    });
  }

  /**
   * Newer servers list the session's nodes, which the snapshot may already lack. If that list is
   * switched off, a digest takes its place, and cannot be read as paths.
   */
  #closeSession({ session, zxid }: TxnHeader, input: JuteReader): void {
    let listed: string[] = [];
    try {
      listed = input.vector(() => input.string()).filter((path) => path.startsWith("/"));
    } catch {
      // The record has no list.
    }
    const known = [...(this.#ephemerals.get(session) ?? [])];
    const owned = known.filter((path) => this.nodes.get(path)?.session === session);
    for (const path of [...listed, ...owned]) this.#delete(path, zxid);
    this.#ephemerals.delete(session);
  }

  #add(path: string, node: StoredNode): void {
    const { session } = node;
    this.nodes.set(path, node);
    if (session !== 0n)
      this.#ephemerals.set(session, (this.#ephemerals.get(session) ?? new Set()).add(path));
  }

  #delete(path: string, zxid: number): void {
    this.nodes.delete(path);
    this.#changeParent(path, zxid);
  }

  #changeParent(path: string, zxid: number, creates?: number): void {
    const parent = this.nodes.get(parentPath(path)!);
    if (parent === undefined) return;
    // The snapshot may be the only record of a deletion at the end of a session.
    parent.pzxid = Math.max(parent.pzxid, zxid);
    parent.creates = creates ?? parent.creates;
  }

  #update(path: string, fields: Partial<StoredNode>): void {
    const node = this.nodes.get(path);
    if (node !== undefined) Object.assign(node, fields);
  }
}

function decodeStoredNode(input: JuteReader, acls: ReadonlyMap<number, Acl>): StoredNode {
  return {
    data: input.data(),
    acl: acls.get(input.long()),
    czxid: input.long(),
    mzxid: input.long(),
    ctime: input.long(),
    mtime: input.long(),
    version: input.int(),
    creates: input.int(),
    aversion: input.int(),
    ...kindOf(exactLong(input)),
    pzxid: input.long(),
  };
}

function kindOf(owner: bigint): Pick<StoredNode, "session" | "ttlMs"> {
  if (owner === CONTAINER_OWNER) return { session: 0n, ttlMs: CONTAINER };
  if (owner >> TTL_BITS !== TTL_OWNER) return { session: owner, ttlMs: 0 };
  return { session: 0n, ttlMs: Number(owner - (TTL_OWNER << TTL_BITS)) };
}

/** ZooKeeper's session ids need all 64 bits. */
function exactLong(input: JuteReader): bigint {
  return (BigInt(input.int() >>> 0) << 32n) | BigInt(input.int() >>> 0);
}
