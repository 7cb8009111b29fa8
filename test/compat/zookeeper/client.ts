/** A ZooKeeper client that validates nothing, retries nothing, and shows every message. */
import assert from "node:assert/strict";
import net from "node:net";
import { Fields, frameOf, type Operation, pack, type Reply, type Request } from "./wire.ts";

/** The error of a request whose connection was closed, as in ZooKeeper's own clients. */
export const CONNECTION_LOSS = -4;
/** A server that is silent for this long hangs. */
const HANG_MS = 60_000;
const XID_EVENT = -1;
const STATE_CONNECTED = 3;
const FIXED_XIDS: Partial<Record<Operation, number>> = {
  ping: -2,
  auth: -4,
  setWatches: -8,
  setWatches2: -8,
};

/** What a client needs to go on with its session on another connection. */
export interface Session {
  id: bigint;
  password: string;
  /** 0 if the server has refused the session. */
  timeoutMs: number;
  lastZxid: bigint;
}

/** The first message of a connection. Without an `id` it asks for a new session. */
export function greeting(session: Partial<Session> = {}): Buffer {
  const { id = 0n, password = "\0".repeat(16), timeoutMs = 40_000, lastZxid = 0n } = session;
  return pack(pack(0, lastZxid, timeoutMs, id, Buffer.from(password, "latin1"), false));
}

/** Calls `onMessage` with each length-prefixed message of `socket`. */
export function readMessages(socket: net.Socket, onMessage: (message: Buffer) => void): void {
  let rest: Buffer = Buffer.alloc(0);
  socket.on("data", (chunk: Buffer) => {
    rest = Buffer.concat([rest, chunk]);
    while (rest.length >= 4 && rest.length >= 4 + rest.readUInt32BE()) {
      const end = 4 + rest.readUInt32BE();
      onMessage(rest.subarray(4, end));
      rest = rest.subarray(end);
    }
  });
}

/** One connection. Disposal drops it and leaves its session open. */
export class WireClient implements Disposable {
  readonly session: Session = { id: 0n, password: "", timeoutMs: 0, lastZxid: 0n };
  /** Sees replies and events in the order of their arrival. */
  onReply: (reply: Reply) => void = () => {};
  readonly #socket: net.Socket;
  readonly #pending: ({ xid: number; op: Operation } & PromiseWithResolvers<Reply>)[] = [];
  #xid = 0;

  private constructor(socket: net.Socket) {
    this.#socket = socket;
  }

  /** `to` is a local port or a socket. @throws Error if the server closes it without an answer. */
  static connect(to: number | net.Socket, session: Partial<Session> = {}): Promise<WireClient> {
    const socket = typeof to === "number" ? net.connect(to, "127.0.0.1").setNoDelay() : to;
    const client = new WireClient(socket);
    socket.setTimeout(HANG_MS, () => socket.destroy()).on("error", () => {});
    socket.write(greeting(session));
    return new Promise((resolve, reject) => {
      let isGreeted = false;
      readMessages(socket, (message) => {
        const fields = new Fields(message);
        if (isGreeted) return client.#receive(fields);
        isGreeted = true;
        fields.number();
        client.session.timeoutMs = fields.number();
        client.session.id = fields.long();
        client.session.password = fields.data() ?? "";
        client.session.lastZxid = session.lastZxid ?? 0n;
        resolve(client);
      });
      socket.on("close", () => {
        reject(new Error("the server closed the connection"));
        for (const each of client.#pending.splice(0))
          each.resolve({ op: each.op, error: CONNECTION_LOSS });
      });
    });
  }

  /** Requests of one tick share a packet. Rejects if a reply is malformed or out of order. */
  send(request: Request): Promise<Reply> {
    const { op } = request;
    if (this.#socket.destroyed) return Promise.resolve({ op, error: CONNECTION_LOSS });
    const call = { xid: FIXED_XIDS[op] ?? ++this.#xid, op, ...Promise.withResolvers<Reply>() };
    this.#pending.push(call);
    this.#socket.cork();
    this.#socket.write(frameOf(call.xid, request));
    process.nextTick(() => this.#socket.uncork());
    return call.promise;
  }

  /** Like `send`, but asserts that the request succeeds. */
  async ok(request: Request): Promise<Reply> {
    const reply = await this.send(request);
    assert.equal(reply.error, 0, `${request.op} ${request.path} failed with ${reply.error}`);
    return reply;
  }

  /** The data, Stat and ACL of `path` and all nodes below it, except ZooKeeper's own. */
  async dump(path = "/", nodes = new Map<string, Partial<Reply>>()): Promise<typeof nodes> {
    const [{ data, stat }, { acl }, { names }] = await Promise.all(
      (["getData", "getACL", "getChildren"] as const).map((op) => this.ok({ op, path })),
    );
    nodes.set(path, { data: data!, stat: stat!, acl: acl! });
    const children = names!.map((name) => `${path === "/" ? "" : path}/${name}`);
    await Promise.all(children.filter((p) => p !== "/zookeeper").map((p) => this.dump(p, nodes)));
    return nodes;
  }

  [Symbol.dispose](): void {
    this.#socket.destroy();
  }

  #receive(fields: Fields): void {
    try {
      const xid = fields.number();
      const zxid = fields.long();
      const error = fields.number();
      if (xid === XID_EVENT) {
        const number = fields.number();
        const state = fields.number();
        const path = fields.path();
        assert.equal(state, STATE_CONNECTED);
        return this.onReply({ op: "event", error, zxid, number, path });
      }
      // Real clients take the replies to pings and logins out of turn.
      const at = xid === -2 || xid === -4 ? this.#pending.findIndex((e) => e.xid === xid) : 0;
      const { op, xid: expected, resolve } = this.#pending[at];
      assert.equal(xid, expected, "a reply is out of order");
      const reply: Reply = { op, error, zxid, ...(error === 0 ? fields.body(op) : {}) };
      if (error === 0) assert.equal(fields.rest.length, 0, `the reply to ${op} is too long`);
      if (xid > 0 && zxid > 0n) {
        assert.ok(zxid >= this.session.lastZxid, `the zxid fell in the reply to ${op}`);
        this.session.lastZxid = zxid;
      }
      this.#pending.splice(at, 1);
      this.onReply(reply);
      resolve(reply);
    } catch (error) {
      for (const { reject } of this.#pending.splice(0)) reject(error);
      this.#socket.destroy();
    }
  }
}
