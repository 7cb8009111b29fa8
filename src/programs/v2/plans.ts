// The rules of v2 writes. Each reads a snapshot, and either fails or plans one transaction.

import { type Condition, type Op, ops } from "../../client/index.ts";
import type { KeyRequest } from "./key-request.ts";
import { encodeNode, guard, keyOf, type NewNode, ROOT, type TreeNode } from "./layout.ts";
import type { Snapshot } from "./snapshot.ts";

/** The width of the names of in-order keys. */
const IN_ORDER_DIGITS = 20;

/** A write that is correct as long as its guards hold. */
export interface Plan {
  readonly path: string;
  readonly guards: readonly Condition[];
  readonly writes: readonly Op[];
  /** The node afterwards; null for a removal. */
  readonly node: NewNode | null;
}

/** Plans a PUT, POST or DELETE. `expiresMs` is the end of its TTL. @throws KeyError */
export async function planWrite(
  snapshot: Snapshot,
  request: KeyRequest,
  expiresMs: number | null,
): Promise<Plan> {
  const { action, path, dir, value } = request;
  if (request.method === "POST") return planAppend(snapshot, newNode(request, expiresMs));
  if (path === ROOT) {
    await snapshot.node(ROOT);
    if (action === "compareAndDelete") throw snapshot.error("notFile", ROOT);
    throw snapshot.error("rootReadOnly", "/");
  }
  if (action === "create") return planCreate(snapshot, newNode(request, expiresMs));
  if (action === "set" && !request.refresh)
    return planCreate(snapshot, newNode(request, expiresMs));
  const old = await snapshot.existing(path);
  if (action === "delete") return planDelete(snapshot, old, request);
  if (old.isDirectory && (action !== "update" || value !== "")) {
    throw snapshot.error("notFile", path);
  }
  checkCompare(snapshot, old, request);
  const guards = [guard.unchanged(old)];
  if (action === "compareAndDelete") {
    return { path, guards, writes: [ops.delete(keyOf(path))], node: null };
  }
  const kept = action === "set" ? { isDirectory: dir } : old;
  const node = {
    ...kept,
    path,
    expiresMs,
    ttl: request.ttl,
    action: request.refresh ? null : action,
  };
  return planPut(guards, [], {
    ...node,
    value: node.isDirectory ? "" : request.refresh ? old.value : value,
  });
}

function newNode(request: KeyRequest, expiresMs: number | null): NewNode {
  const { path, dir, ttl, action } = request;
  return { path, isDirectory: dir, value: dir ? "" : request.value, expiresMs, ttl, action };
}

function planPut(guards: Condition[], directories: readonly NewNode[], node: NewNode): Plan {
  const writes = [...directories, node].map((each) => ops.put(keyOf(each.path), encodeNode(each)));
  return { path: node.path, guards, writes, node };
}

function implicitDirectory(path: string): NewNode {
  return { path, isDirectory: true, value: "", expiresMs: null, ttl: null, action: null };
}

/** Creates a node with its missing parents. A `set` may also replace a file. */
async function planCreate(snapshot: Snapshot, node: NewNode): Promise<Plan> {
  const { deepest, missing, isRemembered } = await snapshot.lookupToCreate(node.path);
  if (missing.length === 0) {
    if (node.action === "create") throw snapshot.error("nodeExists", node.path);
    if (deepest.isDirectory) throw snapshot.error("notFile", node.path);
    return planPut([guard.sameKind(deepest)], [], node);
  }
  if (!deepest.isDirectory) throw snapshot.error("notDirectory", deepest.path);
  // By the tree's invariant, all of `missing` are absent while the first one is.
  const guards = [guard.absent(missing[0]!)];
  if (deepest.path !== ROOT) guards.push(guard.sameKind(deepest));
  if (isRemembered === true) guards.push(guard.unchanged(deepest));
  return planPut(guards, missing.slice(0, -1).map(implicitDirectory), node);
}

/**
 * Creates an in-order key. Its name is the next revision, which is its index unless another write
 * comes first. The transaction rewrites the directory's key, so that only one of the appends from
 * the same snapshot succeeds.
 *
 * Invariant: the names in a directory increase in commit order, and are not used twice.
 */
async function planAppend(snapshot: Snapshot, item: NewNode): Promise<Plan> {
  const directory = await snapshot.node(item.path);
  const name = String(snapshot.header.revision + 1).padStart(IN_ORDER_DIGITS, "0");
  const plan = await planCreate(snapshot, { ...item, path: `${item.path}/${name}` });
  if (directory === null) return plan;
  const rewrite = ops.put(keyOf(directory.path), encodeNode({ ...directory, action: null }));
  const guards = [...plan.guards, guard.unchanged(directory)];
  return { ...plan, guards, writes: [rewrite, ...plan.writes] };
}

async function planDelete(snapshot: Snapshot, old: TreeNode, request: KeyRequest): Promise<Plan> {
  const { path } = old;
  const guards = [guard.sameKind(old)];
  if (old.isDirectory && !request.recursive) {
    if (!request.dir) throw snapshot.error("notFile", path);
    if (await snapshot.hasChildren(path)) throw snapshot.error("directoryNotEmpty", path);
    guards.push(guard.empty(path));
  }
  const writes = [ops.delete(keyOf(path), { prefix: old.isDirectory })];
  return { path, guards, writes, node: null };
}

function checkCompare(snapshot: Snapshot, old: TreeNode, request: KeyRequest): void {
  const { prevValue, prevIndex } = request;
  const causes: string[] = [];
  if (prevValue !== "" && prevValue !== old.value) causes.push(`[${prevValue} != ${old.value}]`);
  if (prevIndex !== 0n && prevIndex !== BigInt(old.revision)) {
    causes.push(`[${prevIndex} != ${old.revision}]`);
  }
  if (causes.length > 0) throw snapshot.error("compareFailed", causes.join(" "));
}
