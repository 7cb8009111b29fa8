import { bufferText, byteText } from "../../../base/text.ts";

/** The estimated memory of a node, apart from its name. */
const NODE_BYTES = 200;
/** The memory for all nodes. Beyond it, keys are only counted, so any key space fits. */
const TREE_BYTES_MAX = 32 * 2 ** 20;

/** A number of keys, and the bytes of these keys and their values. */
export interface Totals {
  keys: number;
  bytes: number;
  /** The bytes of their old versions, and of deleted keys. */
  historyBytes: number;
}

/** A key, or a prefix that ends with the separator. */
export interface TreeNode extends Totals {
  /** The part of the key after the parent's, as a byte string. */
  readonly name: string;
  readonly children: TreeNode[];
  /** The keys of children that a limit has left out. */
  readonly omitted: Totals;
}

/** How keys are split, and how much of the tree is kept. */
export interface TreeShape {
  readonly prefix: Uint8Array;
  /** Not empty. */
  readonly separator: Uint8Array;
  readonly depth: number;
  readonly childrenMax: number;
}

function newNode(name: string): TreeNode {
  const omitted = { keys: 0, bytes: 0, historyBytes: 0 };
  return { name, keys: 0, bytes: 0, historyBytes: 0, children: [], omitted };
}

function count(sum: Totals, { keys, bytes, historyBytes }: Totals): void {
  sum.keys += keys;
  sum.bytes += bytes;
  sum.historyBytes += historyBytes;
}

function memoryOf({ name, children }: TreeNode): number {
  return children.reduce((sum, child) => sum + memoryOf(child), NODE_BYTES + name.length);
}

/**
 * Sums up keys by their path segments, and keeps the largest children of each node.
 *
 * Invariant: keys are added in ascending order, so a key belongs to the last child or to a new one.
 */
export class KeyTree {
  readonly #root: TreeNode;
  readonly #shape: TreeShape;
  #freeBytes = TREE_BYTES_MAX;

  constructor(shape: TreeShape) {
    this.#shape = shape;
    this.#root = newNode(byteText(shape.prefix));
  }

  /** `key` begins with the prefix. */
  add(key: Uint8Array, totals: Totals): void {
    const { prefix, separator, depth, childrenMax } = this.#shape;
    const text = Buffer.from(key.buffer, key.byteOffset, key.length);
    let node = this.#root;
    count(node, totals);
    for (let level = 0, start = prefix.length; level < depth && start < key.length; level++) {
      // A leading separator is part of the segment: `/a/b` has the segments `/a/` and `b`.
      const found = text.indexOf(separator, start + 1);
      const end = found < 0 ? key.length : found + separator.length;
      const name = bufferText(text, start, end);
      if (node.children.at(-1)?.name !== name) {
        if (this.#freeBytes <= 0) return count(node.omitted, totals);
        this.#complete(node.children.at(-1));
        if (node.children.length >= 2 * childrenMax) this.#keepLargest(node);
        this.#freeBytes -= NODE_BYTES + name.length;
        node.children.push(newNode(name));
      }
      node = node.children.at(-1)!;
      count(node, totals);
      start = end;
    }
  }

  /** The tree, with the largest children first. No key may be added afterwards. */
  finish(): TreeNode {
    this.#complete(this.#root);
    return this.#root;
  }

  /** Only the last child of a node can still be incomplete. */
  #complete(node: TreeNode | undefined): void {
    if (node === undefined) return;
    this.#complete(node.children.at(-1));
    this.#keepLargest(node);
  }

  #keepLargest({ children, omitted }: TreeNode): void {
    children.sort((a, b) => b.bytes + b.historyBytes - a.bytes - a.historyBytes);
    for (const child of children.splice(this.#shape.childrenMax)) {
      count(omitted, child);
      this.#freeBytes += memoryOf(child);
    }
  }
}
