/**
 * ZooKeeper's client messages, written from its jute definition. This file shares no code with
 * `src`, so that a mistake there cannot hide itself.
 */
import assert from "node:assert/strict";

/** One entry of an access control list. */
export interface AclEntry {
  readonly perms: number;
  readonly scheme: string;
  readonly id: string;
}

/** Everything is allowed to everyone. */
export const OPEN: readonly AclEntry[] = [{ perms: 31, scheme: "world", id: "anyone" }];

const CREATE = ["path", "data", "acl", "flags"] as const;
/** Each request's code, its fields, and the fields of its reply. */
const OPERATIONS = {
  create: [1, CREATE, ["path"]],
  delete: [2, ["path", "version"], []],
  exists: [3, ["path", "watch"], ["stat"]],
  getData: [4, ["path", "watch"], ["data", "stat"]],
  setData: [5, ["path", "data", "version"], ["stat"]],
  getACL: [6, ["path"], ["acl", "stat"]],
  setACL: [7, ["path", "acl", "version"], ["stat"]],
  getChildren: [8, ["path", "watch"], ["names"]],
  sync: [9, ["path"], ["path"]],
  ping: [11, [], []],
  getChildren2: [12, ["path", "watch"], ["names", "stat"]],
  check: [13, ["path", "version"], []],
  multi: [14, ["parts"], ["results"]],
  create2: [15, CREATE, ["path", "stat"]],
  checkWatches: [17, ["path", "flags"], []],
  removeWatches: [18, ["path", "flags"], []],
  createContainer: [19, CREATE, ["path", "stat"]],
  createTTL: [21, [...CREATE, "ttl"], ["path", "stat"]],
  multiRead: [22, ["parts"], ["results"]],
  auth: [100, ["flags", "scheme", "data"], []],
  setWatches: [101, ["zxid", "lists"], []],
  sasl: [102, ["data"], ["data"]],
  getEphemerals: [103, ["path"], ["names"]],
  getAllChildrenNumber: [104, ["path"], ["number"]],
  setWatches2: [105, ["zxid", "lists"], []],
  addWatch: [106, ["path", "flags"], ["number"]],
  whoAmI: [107, [], ["identities"]],
  close: [-11, [], []],
} as const;

/** The name of a request. */
export type Operation = keyof typeof OPERATIONS;

/** A request. An operation ignores the fields that it does not have; all have defaults. */
export interface Request {
  readonly op: Operation;
  readonly path?: string;
  /** One character is one byte. */
  readonly data?: string | null;
  readonly acl?: readonly AclEntry[];
  /** The kind of a node or of a watch. */
  readonly flags?: number;
  readonly ttl?: bigint;
  readonly version?: number;
  readonly watch?: boolean;
  readonly scheme?: string;
  readonly zxid?: bigint;
  readonly lists?: readonly (readonly string[])[];
  readonly parts?: readonly Request[];
}

/** A node's metadata. */
export type Stat = ReturnType<Fields["stat"]>;

/** A reply, a result within a `multi`, or an event. An event's type is in `number`. */
export interface Reply {
  op: Operation | "event" | "error";
  error: number;
  zxid?: bigint;
  path?: string;
  data?: string | null;
  stat?: Stat;
  acl?: AclEntry[];
  /** Sorted, because the protocol gives them no order. */
  names?: string[];
  number?: number;
  identities?: string[];
  results?: Reply[];
}

/** Encodes a number as an int, a bigint as a long, text and bytes with a length. */
export function pack(...values: (number | bigint | boolean | string | Buffer)[]): Buffer {
  const pieces = values.map((value) => {
    if (typeof value === "boolean") return Buffer.of(Number(value));
    const head = Buffer.allocUnsafe(typeof value === "bigint" ? 8 : 4);
    if (typeof value === "bigint") head.writeBigInt64BE(value);
    else if (typeof value === "number") head.writeInt32BE(value);
    else return Buffer.concat([pack(Buffer.byteLength(value)), Buffer.from(value)]);
    return head;
  });
  return Buffer.concat(pieces);
}

function bodyOf(request: Request): Buffer[] {
  const { data = "", acl = OPEN, lists = [], parts = [] } = request;
  const defaults = { path: "/", flags: 0, ttl: 0n, version: -1, watch: false, zxid: 0n };
  return OPERATIONS[request.op][1].flatMap((field) => {
    if (field === "data") return pack(data === null ? -1 : Buffer.from(data, "latin1"));
    if (field === "scheme") return pack(request.scheme ?? "digest");
    if (field === "acl")
      return [pack(acl.length), ...acl.map((e) => pack(e.perms, e.scheme, e.id))];
    if (field === "lists") return lists.map((list) => pack(list.length, ...list));
    if (field !== "parts") return pack(request[field] ?? defaults[field]);
    const each = parts.flatMap((part) => [
      pack(OPERATIONS[part.op][0], false, -1),
      ...bodyOf(part),
    ]);
    return [...each, pack(-1, true, -1)];
  });
}

/** A request with its length and its header. */
export function frameOf(xid: number, request: Request): Buffer {
  return pack(Buffer.concat([pack(xid, OPERATIONS[request.op][0]), ...bodyOf(request)]));
}

/** Reads the fields of one message. A read beyond its end fails an assertion. */
export class Fields {
  rest: Buffer;

  constructor(message: Buffer) {
    this.rest = message;
  }

  /** The rest of a successful reply to `op`. */
  body(op: Operation): Partial<Reply> {
    return Object.fromEntries(OPERATIONS[op][2].map((field) => [field, this[field]()]));
  }

  number(): number {
    return this.#take(4).readInt32BE();
  }

  long(): bigint {
    return this.#take(8).readBigInt64BE();
  }

  path(): string {
    return this.#take(this.number()).toString();
  }

  data(): string | null {
    const length = this.number();
    return length === -1 ? null : this.#take(length).toString("latin1");
  }

  names(): string[] {
    return this.#list(() => this.path()).sort();
  }

  identities(): string[] {
    return this.#list(() => `${this.path()}:${this.path()}`).sort();
  }

  acl(): AclEntry[] {
    return this.#list(() => ({ perms: this.number(), scheme: this.path(), id: this.path() }));
  }

  stat() {
    return {
      czxid: this.long(),
      mzxid: this.long(),
      ctime: this.long(),
      mtime: this.long(),
      version: this.number(),
      cversion: this.number(),
      aversion: this.number(),
      ephemeralOwner: this.long(),
      dataLength: this.number(),
      numChildren: this.number(),
      pzxid: this.long(),
    };
  }

  results(): Reply[] {
    const results: Reply[] = [];
    for (;;) {
      const code = this.number();
      const isDone = this.#take(1)[0];
      const error = this.number();
      if (isDone) return results;
      const op = (Object.keys(OPERATIONS) as Operation[]).find((o) => OPERATIONS[o][0] === code);
      assert.ok(op !== undefined || code === -1, `a result has the unknown type ${code}`);
      if (op === undefined) results.push({ op: "error", error, number: this.number() });
      else results.push({ op, error, ...this.body(op) });
    }
  }

  #list<T>(item: () => T): T[] {
    return Array.from({ length: this.number() }, item);
  }

  #take(length: number): Buffer {
    assert.ok(length >= 0 && length <= this.rest.length, "the message is too short");
    const bytes = this.rest.subarray(0, length);
    this.rest = this.rest.subarray(length);
    return bytes;
  }
}
