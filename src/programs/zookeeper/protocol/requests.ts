// Decodes requests. The layouts are those of ZooKeeper's protocol definition, zookeeper.jute.

import { type AclEntry, Op, OPEN_ACL, Perm } from "./codes.ts";
import { JuteError, JuteReader, JuteWriter } from "./jute.ts";

/** The first frame of a connection. `session` is 0 for a new session. */
export interface ConnectRequest {
  readonly lastZxid: number;
  readonly timeoutMs: number;
  readonly session: number;
  readonly password: string;
}

/** The first frame, with its layout. It is short from ClickHouse 18 and the C client 3.4. */
export interface Handshake extends ConnectRequest {
  /** True if the frame has no flag `readOnly`. Such a client refuses a reply with that flag. */
  readonly isShort: boolean;
}

/** Any of the four create requests. `ttlMs` is -1 if the request has no such field. */
export interface CreateRequest {
  readonly type: "create";
  readonly op: number;
  readonly path: string;
  readonly data: string | null;
  readonly acl: readonly AclEntry[];
  readonly mode: number;
  readonly ttlMs: number;
}

/** A version of -1 matches every version. */
interface Versioned {
  readonly path: string;
  readonly version: number;
}

/** A write to one node, or a check of one. Data has one character for each byte. */
export type Operation =
  | CreateRequest
  | (Versioned & { readonly type: "delete" | "check" })
  | (Versioned & { readonly type: "setData"; readonly data: string | null })
  | (Versioned & { readonly type: "setAcl"; readonly acl: readonly AclEntry[] });

/** A request that has its place in the order of all writes. */
export type WriteRequest =
  | Operation
  | { readonly type: "multi"; readonly operations: readonly Operation[] }
  | { readonly type: "sync"; readonly path: string }
  | { readonly type: "closeSession" };

/** A read of one node; `op` says which. */
export interface NodeRead {
  readonly type: "read";
  readonly op: number;
  readonly path: string;
  readonly watch: boolean;
}

/** The watches of a client that has reconnected, and has seen all changes up to `zxid`. */
export interface SetWatches {
  readonly type: "setWatches";
  readonly zxid: number;
  readonly data: readonly string[];
  readonly exist: readonly string[];
  readonly children: readonly string[];
  readonly persistent: readonly string[];
  readonly recursive: readonly string[];
}

/** A request that an instance answers from its memory. */
export type ReadRequest =
  | NodeRead
  | SetWatches
  | { readonly type: "multiRead"; readonly reads: readonly NodeRead[] }
  | { readonly type: "getEphemerals"; readonly prefix: string }
  | {
      readonly type: "addWatch" | "checkWatches" | "removeWatches";
      readonly path: string;
      readonly mode: number;
    }
  | { readonly type: "ping" | "whoAmI" | "reconfig" };

/** A request that concerns only the connection. */
export type ControlRequest =
  | { readonly type: "auth"; readonly scheme: string; readonly secret: string }
  | { readonly type: "sasl"; readonly token: string }
  | { readonly type: "unknown" };

const OPEN_BYTES = new JuteWriter().int(1).int(Perm.all).string("world").string("anyone").take();
const CREATES: readonly number[] = [Op.create, Op.create2, Op.createContainer, Op.createTtl];
const IN_MULTI: readonly number[] = [...CREATES, Op.delete, Op.setData, Op.check];
const IN_MULTI_READ: readonly number[] = [Op.getData, Op.getChildren];

/** Decodes the first frame of a connection. @throws JuteError */
export function decodeConnect(frame: Uint8Array): Handshake {
  const input = new JuteReader(frame);
  // The protocol has only one version.
  input.int();
  const lastZxid = input.long();
  const timeoutMs = input.int();
  const session = input.long();
  const password = input.data() ?? "";
  return { lastZxid, timeoutMs, session, password, isShort: input.isAtEnd };
}

/** Decodes the body of a request; null if `op` is no write. @throws JuteError */
export function decodeWrite(op: number, input: JuteReader): WriteRequest | null {
  switch (op) {
    case Op.multi:
      return {
        type: "multi",
        operations: decodeParts(input, IN_MULTI, (each) => decodeOperation(each, input)!),
      };
    case Op.sync:
      return { type: "sync", path: input.string() };
    case Op.closeSession:
      return { type: "closeSession" };
    case Op.check:
      // A check exists only as a part of a multi.
      return null;
    default:
      return decodeOperation(op, input);
  }
}

/** Decodes the body of a request; null if `op` is no read. @throws JuteError */
export function decodeRead(op: number, input: JuteReader): ReadRequest | null {
  switch (op) {
    case Op.exists:
    case Op.getData:
    case Op.getChildren:
    case Op.getChildren2:
      return decodeNodeRead(op, input);
    case Op.getAcl:
    case Op.getAllChildrenNumber:
      return { type: "read", op, path: input.string(), watch: false };
    case Op.multiRead:
      return { type: "multiRead", reads: decodeParts(input, IN_MULTI_READ, decodeNodeRead) };
    case Op.getEphemerals:
      return { type: "getEphemerals", prefix: input.string() };
    case Op.setWatches:
    case Op.setWatches2:
      return decodeSetWatches(op, input);
    case Op.addWatch:
      return { type: "addWatch", path: input.string(), mode: input.int() };
    case Op.checkWatches:
      return { type: "checkWatches", path: input.string(), mode: input.int() };
    case Op.removeWatches:
      return { type: "removeWatches", path: input.string(), mode: input.int() };
    case Op.ping:
      return { type: "ping" };
    case Op.whoAmI:
      return { type: "whoAmI" };
    case Op.reconfig:
      return { type: "reconfig" };
    default:
      return null;
  }
}

/** Decodes the body of a request that is neither a write nor a read. @throws JuteError */
export function decodeControl(op: number, input: JuteReader): ControlRequest {
  if (op === Op.sasl) return { type: "sasl", token: input.data() ?? "" };
  if (op !== Op.auth) return { type: "unknown" };
  // The first field is unused.
  input.int();
  return { type: "auth", scheme: input.string(), secret: input.string() };
}

/** Decodes a list of ACL entries. @throws JuteError */
export function decodeAcl(input: JuteReader): AclEntry[] {
  return input.vector(() => ({ perms: input.int(), scheme: input.string(), id: input.string() }));
}

function decodeOperation(op: number, input: JuteReader): Operation | null {
  switch (op) {
    case Op.delete:
      return { type: "delete", path: input.string(), version: input.int() };
    case Op.check:
      return { type: "check", path: input.string(), version: input.int() };
    case Op.setData:
      return { type: "setData", path: input.string(), data: input.data(), version: input.int() };
    case Op.setAcl:
      return { type: "setAcl", path: input.string(), acl: decodeAcl(input), version: input.int() };
    default:
      if (!CREATES.includes(op)) return null;
      return {
        type: "create",
        op,
        path: input.string(),
        data: input.data(),
        acl: input.skipIf(OPEN_BYTES) ? OPEN_ACL : decodeAcl(input),
        mode: input.int(),
        ttlMs: op === Op.createTtl ? input.long() : -1,
      };
  }
}

function decodeNodeRead(op: number, input: JuteReader): NodeRead {
  return { type: "read", op, path: input.string(), watch: input.bool() };
}

function decodeSetWatches(op: number, input: JuteReader): SetWatches {
  const paths = (): string[] => input.vector(() => input.string());
  return {
    type: "setWatches",
    zxid: input.long(),
    data: paths(),
    exist: paths(),
    children: paths(),
    persistent: op === Op.setWatches2 ? paths() : [],
    recursive: op === Op.setWatches2 ? paths() : [],
  };
}

function decodeParts<T>(
  input: JuteReader,
  allowed: readonly number[],
  decode: (op: number, input: JuteReader) => T,
): T[] {
  const parts: T[] = [];
  for (;;) {
    const op = input.int();
    const isDone = input.bool();
    // The header ends with an error code, which has no meaning in a request.
    input.int();
    if (isDone) return parts;
    if (!allowed.includes(op)) throw new JuteError(`a multi cannot have an operation ${op}`);
    parts.push(decode(op, input));
  }
}
