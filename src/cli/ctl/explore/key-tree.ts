import { byteText } from "../print/simple.ts";

/** The estimated memory of a node, apart from its name. */
const NODE_BYTES = 200;
/** The memory for all nodes. Beyond it, keys are only counted, so any key space fits. */
const TREE_BYTES_MAX = 32 * 2 ** 20;

/** A number of keys, and the bytes of these keys and their values. */
export interface Totals {
  keys: number;
  bytes: number;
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
  return { name, keys: 0, bytes: 0, children: [], omitted: { keys: 0, bytes: 0 } };
}

function count(totals: Totals, bytes: number): void {
  totals.keys += 1;
  totals.bytes += bytes;
}

/**
 * Sums up keys by their path segments.
 *
 * Invariant: keys are added in ascending order, so a key belongs to the last child or to a new one.
 */
export class KeyTree {
  readonly root: TreeNode;
  readonly #shape: TreeShape;
  #freeBytes = TREE_BYTES_MAX;

  constructor(shape: TreeShape) {
    this.#shape = shape;
    this.root = newNode(byteText(shape.prefix));
  }

  /** `key` begins with the prefix. */
  add(key: Uint8Array, valueBytes: number): void {
    const { prefix, separator, depth, childrenMax } = this.#shape;
    const text = Buffer.from(key.buffer, key.byteOffset, key.length);
    const bytes = key.length + valueBytes;
    let node = this.root;
    count(node, bytes);
    for (let level = 0, start = prefix.length; level < depth && start < key.length; level++) {
      // A leading separator is part of the segment: `/a/b` has the segments `/a/` and `b`.
      const found = text.indexOf(separator, start + 1);
      const end = found < 0 ? key.length : found + separator.length;
      const name = text.toString("latin1", start, end);
      if (node.children.at(-1)?.name !== name) {
        if (node.children.length >= childrenMax || this.#freeBytes <= 0) {
          return count(node.omitted, bytes);
        }
        this.#freeBytes -= NODE_BYTES + name.length;
        node.children.push(newNode(name));
      }
      node = node.children.at(-1)!;
      count(node, bytes);
      start = end;
    }
  }
}
