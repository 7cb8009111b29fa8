// The JSON of `/v2/keys`, with etcd's order of fields and Go's escapes.

import { lossyText } from "../../base/text.ts";
import type { V2KeyError } from "./errors.ts";
import { modifiedIndexOf, ROOT, type TreeEvent, type TreeNode } from "./layout.ts";
import type { Listing } from "./store.ts";
import { quoted, unicodeEscape } from "../common/pieces.ts";

/** Fields that are undefined are left out. */
interface JsonNode {
  key: string | undefined;
  value: string | undefined;
  dir: true | undefined;
  expiration: string | undefined;
  ttl: number | undefined;
  nodes: Iterable<JsonNode> | undefined;
  modifiedIndex: number | undefined;
  createdIndex: number | undefined;
}

const GO_ESCAPED = /[<>&\u2028\u2029]/g;
/** The bytes that Go escapes, and those that are not ASCII. */
const NEEDS_CHANGE = /[<>&\x80-\xff]/;
/** A longer string is encoded in pieces. */
const SHORT_STRING_BYTES = 2048;

/** One short line of JSON, as Go's encoder writes it. */
export function jsonLine(value: object): string {
  return `${JSON.stringify(value).replace(GO_ESCAPED, unicodeEscape)}\n`;
}

/** Like `jsonLine`, for a value of any size. Strings are byte strings, and iterables are arrays. */
function* linePieces(value: object): Generator<string> {
  const json = shortJson(value);
  if (json === null) yield* jsonPieces(value);
  yield `${json ?? ""}\n`;
}

/** Each piece passes through the generators of all its ancestors, so short values are one piece. */
function* jsonPieces(value: object | string): Generator<string> {
  if (typeof value === "string") return yield* quoted(lossyText(value), GO_ESCAPED);
  const isArray = Symbol.iterator in value;
  let separator = "";
  yield isArray ? "[" : "{";
  for (const item of isArray ? (value as Iterable<unknown>) : Object.entries(value)) {
    const each = isArray ? item : (item as [string, unknown])[1];
    if (each === undefined) continue;
    const label = isArray ? separator : `${separator}"${(item as [string, unknown])[0]}":`;
    const json = shortJson(each);
    yield label + (json ?? "");
    if (json === null) yield* jsonPieces(each as object | string);
    separator = ",";
  }
  yield isArray ? "]" : "}";
}

/** The JSON of a value; null if it contains an array or a long string. */
function shortJson(value: unknown): string | null {
  if (!isShort(value)) return null;
  // JSON adds and escapes only ASCII, so its bytes decode as those of each string would.
  const json = JSON.stringify(value);
  return NEEDS_CHANGE.test(json) ? lossyText(json).replace(GO_ESCAPED, unicodeEscape) : json;
}

function isShort(value: unknown): boolean {
  if (typeof value === "string") return value.length <= SHORT_STRING_BYTES;
  if (typeof value !== "object" || value === null) return true;
  return !(Symbol.iterator in value) && Object.values(value).every(isShort);
}

function jsonNode(node: TreeNode, nowMs: number, nodes?: Iterable<JsonNode>): JsonNode {
  const { path, isDirectory, expiresMs } = node;
  const isRoot = path === ROOT;
  const expiration = expiresMs === null ? undefined : new Date(expiresMs).toJSON();
  return {
    key: isRoot ? undefined : path,
    value: isDirectory ? undefined : node.value,
    dir: isDirectory || undefined,
    // Some clients parse only times with a fraction, so its zeros stay.
    expiration,
    ttl: expiresMs === null ? undefined : Math.ceil((expiresMs - nowMs) / 1000) || undefined,
    nodes,
    modifiedIndex: isRoot ? undefined : modifiedIndexOf(node),
    createdIndex: isRoot ? undefined : node.createdIndex,
  };
}

/** The response to a GET. */
export function listingJson({ node, children }: Listing, nowMs: number): Iterable<string> {
  const withChildren = (parent: TreeNode): JsonNode => {
    // The order of v3 keys differs from that of paths, because of their last slash.
    const sorted = children.get(parent.path)?.sort((a, b) => (a.path < b.path ? -1 : 1));
    return jsonNode(parent, nowMs, sorted && lazily(sorted));
  };
  function* lazily(nodes: readonly TreeNode[]): Generator<JsonNode> {
    for (const each of nodes) yield withChildren(each);
  }
  return linePieces({ action: "get", node: withChildren(node) });
}

/** The response to a write or a watch. A removal without `previous` is that of a directory. */
export function eventJson(event: TreeEvent, nowMs: number): Iterable<string> {
  const { action, index, path, node, previous } = event;
  const removed = {
    key: path,
    dir: previous?.isDirectory !== false || undefined,
    modifiedIndex: index,
    createdIndex: previous?.createdIndex,
  };
  return linePieces({
    action,
    node: node === null ? removed : { ...jsonNode(node, nowMs), modifiedIndex: index },
    prevNode: previous === null ? undefined : jsonNode(previous, nowMs),
  });
}

/** The body of an error response. */
export function errorJson({ errorCode, message, cause, index }: V2KeyError): Iterable<string> {
  return linePieces({ errorCode, message, cause: cause || undefined, index });
}
