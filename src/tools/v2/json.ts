// The JSON of `/v2/keys`, with etcd's order of fields and Go's escapes.

import type { KeyError } from "./errors.ts";
import { modifiedIndexOf, parentOf, ROOT, type TreeEvent, type TreeNode } from "./layout.ts";
import type { Listing } from "./store.ts";

/** Fields that are undefined are left out. */
interface JsonNode {
  key: string | undefined;
  value: string | undefined;
  dir: true | undefined;
  expiration: string | undefined;
  ttl: number | undefined;
  nodes: JsonNode[] | undefined;
  modifiedIndex: number | undefined;
  createdIndex: number | undefined;
}

/** One line of JSON, as Go's encoder writes it. */
export function jsonLine(value: object): string {
  const escape = (sign: string): string => `\\u${sign.charCodeAt(0).toString(16).padStart(4, "0")}`;
  return `${JSON.stringify(value).replace(/[<>&\u2028\u2029]/g, escape)}\n`;
}

function utf8(bytes: string): string {
  return Buffer.from(bytes, "latin1").toString("utf8");
}

function jsonNode(node: TreeNode, nowMs: number): JsonNode {
  const { path, isDirectory, expiresMs } = node;
  const isRoot = path === ROOT;
  const expiration = expiresMs === null ? undefined : new Date(expiresMs).toJSON();
  return {
    key: isRoot ? undefined : utf8(path),
    value: isDirectory ? undefined : utf8(node.value),
    dir: isDirectory || undefined,
    // Some clients parse only times with a fraction, so its zeros stay.
    expiration,
    ttl: expiresMs === null ? undefined : Math.ceil((expiresMs - nowMs) / 1000) || undefined,
    nodes: undefined,
    modifiedIndex: isRoot ? undefined : modifiedIndexOf(node),
    createdIndex: isRoot ? undefined : node.createdIndex,
  };
}

/** The response to a GET. */
export function listingJson({ node, below }: Listing, nowMs: number): string {
  const top = jsonNode(node, nowMs);
  const directories = new Map([[node.path, top]]);
  // The order of v3 keys differs from that of paths, because of their last slash.
  for (const each of below.toSorted((a, b) => (a.path < b.path ? -1 : 1))) {
    const json = jsonNode(each, nowMs);
    const parent = directories.get(parentOf(each.path));
    if (parent !== undefined) (parent.nodes ??= []).push(json);
    if (each.isDirectory) directories.set(each.path, json);
  }
  return jsonLine({ action: "get", node: top });
}

/** The response to a write or a watch. A removal without `previous` is that of a directory. */
export function eventJson(event: TreeEvent, nowMs: number): string {
  const { action, index, path, node, previous } = event;
  const removed = {
    key: utf8(path),
    dir: previous?.isDirectory !== false || undefined,
    modifiedIndex: index,
    createdIndex: previous?.createdIndex,
  };
  return jsonLine({
    action,
    node: node === null ? removed : { ...jsonNode(node, nowMs), modifiedIndex: index },
    prevNode: previous === null ? undefined : jsonNode(previous, nowMs),
  });
}

/** The body of an error response. */
export function errorJson({ errorCode, message, cause, index }: KeyError): string {
  return jsonLine({ errorCode, message, cause: utf8(cause) || undefined, index });
}
