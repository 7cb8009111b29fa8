import {
  type CallOptions,
  type Client,
  EtcdError,
  prefixEnd,
  type RangeOptions,
  type RangeResult,
  type ResponseHeader,
} from "../../client/index.ts";
import { KeyScan } from "../../client/recipes/scan.ts";
import { V2KeyError } from "./errors.ts";
import { decodeNode, descendantsOf, keyOf, parentOf, ROOT, type TreeNode } from "./layout.ts";

/** The most keys in a page. On a busy member, each page takes some 100 ms. */
const PAGE_KEYS = 2048;
/** The most directories that are remembered, and the longest path of one. */
const REMEMBERED_MAX = 1024;

/** The revisions at which earlier requests have found directories, by path. */
export type KnownDirectories = Map<string, number>;

/** The rights and limits under which one request uses the cluster. */
export interface Access {
  readonly client: Client;
  readonly options: CallOptions;
}

/** What the tree has on the way from the root to a path. */
export interface Lookup {
  /** The node itself, or else its deepest ancestor that exists. */
  readonly deepest: TreeNode;
  /** The paths below `deepest` that do not exist, from the top; empty if the node exists. */
  readonly missing: readonly string[];
  /** True if `deepest` was not read. A transaction must then check that it is unchanged. */
  readonly isRemembered?: boolean;
}

/** The root, as long as it has no key. */
export const ROOT_NODE: TreeNode = {
  path: ROOT,
  isDirectory: true,
  value: "",
  createdIndex: 0,
  revision: 0,
  expiresMs: null,
  ttl: null,
  action: null,
};

/**
 * Reads the tree at one revision, which the first read fixes. Later reads reject with `Compacted`
 * if that revision is gone.
 */
export class Snapshot {
  readonly #access: Access;
  readonly #revisionMin: number;
  readonly #directories: KnownDirectories | undefined;
  #header: ResponseHeader | null = null;

  /**
   * A member's local state is used if it has reached `revisionMin`. Infinity: linearizable.
   * `lookupToCreate` uses and fills `directories`.
   */
  constructor(access: Access, revisionMin: number, directories?: KnownDirectories) {
    this.#directories = directories;
    this.#access = access;
    this.#revisionMin = revisionMin;
  }

  /** The header of the first read. */
  get header(): ResponseHeader {
    return this.#header!;
  }

  /** An error at the index of this snapshot. */
  error(kind: ConstructorParameters<typeof V2KeyError>[0], cause: string): V2KeyError {
    return new V2KeyError(kind, cause, this.header.revision);
  }

  /** One node; null if it does not exist. @throws KeyError if a v3 client has overwritten it. */
  async node(path: string): Promise<TreeNode | null> {
    const [kv] = (await this.#range(keyOf(path), {})).kvs;
    if (kv === undefined) return path === ROOT ? ROOT_NODE : null;
    const node = decodeNode(kv);
    if (node !== null) return node;
    throw this.error("internal", `the v3 key of ${path}/ is not a v2 node; delete it through v3`);
  }

  /**
   * Reads upwards until a node exists, so a user needs no right to the directories above that one.
   * With `mayStop`, the walk also ends at a directory that the user may not read.
   */
  async #lookup(path: string, mayStop = false): Promise<Lookup> {
    const missing: string[] = [];
    for (let at = path; ; at = parentOf(at)) {
      if (at === ROOT && missing.length > 0) return { deepest: ROOT_NODE, missing };
      try {
        const deepest = await this.node(at);
        if (deepest !== null) return { deepest, missing };
      } catch (error) {
        if (!mayStop || at === path || !hasCode(error, "PermissionDenied")) throw error;
        return { deepest: ROOT_NODE, missing };
      }
      missing.unshift(at);
    }
  }

  /** Like `#lookup`, but does not read a parent that is a known directory. */
  async lookupToCreate(path: string): Promise<Lookup> {
    const directories = this.#directories;
    const parent = parentOf(path);
    const revision = directories?.get(parent);
    if (revision !== undefined) {
      const node = await this.node(path);
      if (node !== null) return { deepest: node, missing: [] };
      const deepest = { ...ROOT_NODE, path: parent, revision };
      return { deepest, missing: [path], isRemembered: true };
    }
    const found = await this.#lookup(path);
    const { deepest } = found;
    if (deepest.isDirectory && deepest.path !== ROOT && deepest.path.length <= REMEMBERED_MAX) {
      if (directories?.size === REMEMBERED_MAX) directories.clear();
      directories?.set(deepest.path, deepest.revision);
    }
    return found;
  }

  /** The node at `path`. @throws KeyError 100 or 104 if there is none. */
  async existing(path: string): Promise<TreeNode> {
    const { deepest, missing } = await this.#lookup(path, true);
    if (missing.length === 0) return deepest;
    if (deepest.isDirectory) throw this.error("keyNotFound", missing[0]!);
    throw this.error("notDirectory", deepest.path);
  }

  /** Hidden nodes count. */
  async hasChildren(path: string): Promise<boolean> {
    const { key, rangeEnd } = descendantsOf(path);
    return (await this.#range(key, { rangeEnd, limit: 1, keysOnly: true })).kvs.length > 0;
  }

  /** The descendants of `path`, parents first. Skips subtrees that `enters` refuses. */
  async *descendants(path: string, enters: (node: TreeNode) => boolean): AsyncGenerator<TreeNode> {
    const { key, rangeEnd } = descendantsOf(path);
    const options = { ...this.#access.options, rangeEnd, pageKeys: PAGE_KEYS };
    const scan = new KeyScan((from, page) => this.#range(from, page), key, options);
    for await (const kv of scan) {
      const node = decodeNode(kv);
      if (node === null) continue;
      yield node;
      if (!enters(node)) scan.skipTo(prefixEnd(kv.key));
    }
  }

  async #range(key: Uint8Array, selector: RangeOptions): Promise<RangeResult> {
    const { client, options } = this.#access;
    const read = (serializable: boolean): Promise<RangeResult> => {
      const revision = this.#header?.revision ?? 0;
      return client.kv.range(key, { ...options, ...selector, revision, serializable });
    };
    if (this.#header !== null) {
      return read(true).catch((error: unknown) => {
        // Another member than the first may answer, and may lag behind it.
        if (hasCode(error, "FutureRev")) return read(false);
        throw error;
      });
    }
    let result = this.#revisionMin === Infinity ? null : await read(true);
    if (result === null || result.header.revision < this.#revisionMin) result = await read(false);
    this.#header = result.header;
    return result;
  }
}

/** True if `error` comes from the cluster and has one of these codes. */
export function hasCode(error: unknown, ...codes: string[]): boolean {
  return error instanceof EtcdError && codes.includes(error.code);
}
