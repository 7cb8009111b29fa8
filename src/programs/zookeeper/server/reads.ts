// Answers the requests that need no log entry, and sets their watches.

import { trimAscii } from "../../../base/text.ts";
import { Code, EventType, Op, Perm } from "../protocol/codes.ts";
import type { JuteWriter } from "../protocol/jute.ts";
import { beginReply, endParts, writeAnswer, writePart, writeStat } from "../protocol/replies.ts";
import type { NodeRead, ReadRequest, SetWatches } from "../protocol/requests.ts";
import { entriesOf, type ZkCaller } from "../state/acl.ts";
import type { ZkMachine } from "../state/machine.ts";
import { statOf, type TreeNode } from "../state/tree.ts";
import { Watch, type Watcher, type ZkWatches } from "./watches.ts";

/** A small request could ask for gigabytes. Java's client accepts 1 MiB by default. */
export const MULTI_READ_BYTES_MAX = 16 * 1024 * 1024;
/** The headers and the Stat of a reply. */
const REPLY_BYTES = 96;
/** The watches that each mode of `addWatch` stands for, and each of `removeWatches`. */
const ADDED = [Watch.persistent, Watch.recursive];
const REMOVED = [undefined, Watch.children, Watch.data, Watch.any, ...ADDED];

/** The reads of one connection. */
export class ZkReads {
  readonly #machine: ZkMachine;
  readonly #watches: ZkWatches;
  readonly #watcher: Watcher;
  readonly #session: number;
  readonly #out: JuteWriter;

  constructor(
    service: { readonly machine: ZkMachine; readonly watches: ZkWatches },
    watcher: Watcher,
    session: number,
    out: JuteWriter,
  ) {
    this.#machine = service.machine;
    this.#watches = service.watches;
    this.#watcher = watcher;
    this.#session = session;
    this.#out = out;
  }

  /** About how long the reply would be now. */
  replyBytes(request: ReadRequest, caller: ZkCaller): number {
    switch (request.type) {
      case "read": {
        const node = this.#find(request, caller);
        return REPLY_BYTES + (typeof node === "number" ? 0 : contentBytes(request.op, node));
      }
      case "multiRead": {
        const bytes = request.reads.reduce((sum, read) => sum + this.replyBytes(read, caller), 0);
        return Math.min(bytes, MULTI_READ_BYTES_MAX);
      }
      case "getEphemerals":
        return this.#ephemerals("").reduce((sum, path) => sum + 4 + path.length, REPLY_BYTES);
      default:
        return REPLY_BYTES + (request.type === "whoAmI" ? caller.text.length : 0);
    }
  }

  /** Writes the reply. `caller` has the identities that the request was sent with. */
  answer(xid: number, request: ReadRequest, caller: ZkCaller): void {
    const out = this.#out;
    const { zxid } = this.#machine;
    const result = this.#execute(request, caller);
    if (typeof result === "number") return writeAnswer(out, xid, zxid, result);
    const start = beginReply(out, xid, zxid, Code.ok);
    result();
    out.end(start);
  }

  /** Returns the code of a reply without a body, or a function that writes the body. */
  #execute(request: ReadRequest, caller: ZkCaller): number | (() => void) {
    const out = this.#out;
    switch (request.type) {
      case "read": {
        const node = this.#findAndWatch(request, caller);
        return typeof node === "number" ? node : () => writeContent(out, request.op, node, caller);
      }
      case "multiRead":
        if (this.replyBytes(request, caller) === MULTI_READ_BYTES_MAX) return Code.marshallingError;
        return this.#multiRead(request.reads, caller);
      case "getEphemerals":
        return () => out.vector(this.#ephemerals(request.prefix), (path) => out.string(path));
      case "whoAmI":
        return () =>
          out.vector(caller.identities, ({ scheme, id }) =>
            out.string(scheme).string(scheme === "digest" ? id.split(":")[0] : id),
          );
      case "setWatches":
        this.#setWatches(request, caller);
        return Code.ok;
      case "addWatch":
        if (!(request.mode in ADDED)) return Code.marshallingError;
        this.#watches.add(this.#watcher, request.path, ADDED[request.mode]);
        return () => out.int(Code.ok);
      case "checkWatches":
      case "removeWatches": {
        const { type, path, mode } = request;
        const kinds = REMOVED[mode];
        if (kinds === undefined) return Code.marshallingError;
        if ((this.#watches.kindsOf(this.#watcher, path) & kinds) === 0) return Code.noWatcher;
        if (type === "removeWatches") this.#watches.remove(this.#watcher, path, kinds);
        return Code.ok;
      }
      case "reconfig":
        return Code.reconfigDisabled;
      case "ping":
        return Code.ok;
    }
  }

  #find({ op, path }: NodeRead, caller: ZkCaller): TreeNode | number {
    if (op === Op.exists && path.includes("\0")) return Code.badArguments;
    const node = this.#machine.tree.get(path || "/");
    if (node === undefined) return Code.noNode;
    const perms = op === Op.getAcl ? Perm.read | Perm.admin : Perm.read;
    return caller.may(perms, node.record.acl) ? node : Code.noAuth;
  }

  #findAndWatch(read: NodeRead, caller: ZkCaller): TreeNode | number {
    const { op, path, watch } = read;
    const node = this.#find(read, caller);
    if (watch && (typeof node !== "number" || (node === Code.noNode && op === Op.exists))) {
      this.#watches.add(this.#watcher, path, listsChildren(op) ? Watch.children : Watch.data);
    }
    return node;
  }

  #multiRead(reads: readonly NodeRead[], caller: ZkCaller): () => void {
    // ZooKeeper ignores the watch flags here.
    const nodes = reads.map((read) => this.#find(read, caller));
    return () => {
      for (const [at, node] of nodes.entries()) {
        const { op } = reads[at];
        writePart(this.#out, typeof node === "number" ? { op: Op.error, code: node } : { op });
        if (typeof node !== "number") writeContent(this.#out, op, node, caller);
      }
      endParts(this.#out);
    };
  }

  #ephemerals(prefix: string): string[] {
    const paths = this.#machine.tree.ownedBy(this.#session).map(({ record }) => record.path);
    return trimAscii(prefix) === "" ? paths : paths.filter((path) => path.startsWith(prefix));
  }

  /** Fires each one-shot watch whose change the client has missed, and sets all others again. */
  #setWatches(request: SetWatches, caller: ZkCaller): void {
    const { tree } = this.#machine;
    const watches = this.#watches;
    const watcher = this.#watcher;
    const restore = (path: string, kind: number, type: number, zxid: "mzxid" | "pzxid"): void => {
      const record = tree.get(path)?.record;
      if (record === undefined) watcher.notify(EventType.deleted, path, -1);
      else if (record[zxid] <= request.zxid) watches.add(watcher, path, kind);
      else if (caller.may(Perm.read, record.acl)) watcher.notify(type, path, -1);
    };
    for (const path of request.data) restore(path, Watch.data, EventType.dataChanged, "mzxid");
    for (const path of request.exist) {
      const node = tree.get(path);
      if (node === undefined) watches.add(watcher, path, Watch.data);
      else if (caller.may(Perm.read, node.record.acl)) watcher.notify(EventType.created, path, -1);
    }
    for (const path of request.children) {
      restore(path, Watch.children, EventType.childrenChanged, "pzxid");
    }
    for (const path of request.persistent) watches.add(watcher, path, Watch.persistent);
    for (const path of request.recursive) watches.add(watcher, path, Watch.recursive);
  }
}

function listsChildren(op: number): boolean {
  return op === Op.getChildren || op === Op.getChildren2;
}

function contentBytes(op: number, { record, children }: TreeNode): number {
  if (op === Op.getData) return record.data?.length ?? 0;
  if (op === Op.getAcl) return record.acl.text.length;
  return listsChildren(op) && children ? 4 * children.nodes.size + children.nameCharacters : 0;
}

function writeContent(out: JuteWriter, op: number, node: TreeNode, caller: ZkCaller): void {
  const { record, children } = node;
  if (op === Op.getAllChildrenNumber) return void out.int(children?.descendants ?? 0);
  if (op === Op.getData) out.data(record.data);
  else if (op === Op.getAcl) {
    // A digest can be attacked offline, so only an administrator of the node sees it.
    const masks = !caller.may(Perm.admin, record.acl);
    out.vector(entriesOf(record.acl), ({ perms, scheme, id }) => {
      const shown = masks && scheme === "digest" ? `${id.split(":")[0]}:x` : id;
      out.int(perms).string(scheme).string(shown);
    });
  } else if (listsChildren(op)) {
    const nameStart = node.parent === null ? 1 : record.path.length + 1;
    out.int(children?.nodes.size ?? 0);
    for (const child of children?.nodes ?? []) out.string(child.record.path.slice(nameStart));
  }
  if (op !== Op.getChildren) writeStat(out, statOf(node));
}
