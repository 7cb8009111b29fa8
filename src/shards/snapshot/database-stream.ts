// Builds an ordinary etcd database page by page, without a file.

import { copyOfSpan, joinBytes } from "../../base/span.ts";
import type { StoredChange } from "../../proto/gen/shardpb.ts";
import { encodeRevision } from "../../state/mvcc/store/revision-key.ts";
import { type BackendReader, PLAIN_BUCKETS } from "../../storage/backend/backend.ts";
import { ElementFlag, META_PAGES, NO_PAGE } from "../../storage/bolt/pages/format.ts";
import { writeU32, writeU64 } from "../../storage/bolt/pages/format.ts";
import { type Meta, writeMeta } from "../../storage/bolt/pages/meta.ts";
import type { PageAllocator } from "../../storage/bolt/pages/page-builder.ts";
import { KEY_BUCKET } from "../../storage/bolt/pages/revision-key.ts";
import { pagedBucket } from "../../storage/bolt/tree/bucket-trees.ts";
import { TreeCopy } from "../../storage/restore/tree-copy.ts";
import type { Flow } from "../api/flows.ts";
import type { MergedHistory } from "./history.ts";

const PAGE_BYTES = 4096;
/** bbolt writes transaction n to the meta page n % 2. */
const TXID = 2;
/** Pairs and bytes between two calls of `emit`: about half a millisecond. */
const STEP_PAIRS = 200;
const STEP_BYTES = 128 * 1024;
/** What etcd keeps in the bucket `cluster`. The rest of it is the state of the groups. */
const CLUSTER_KEYS: ReadonlySet<string> = new Set(["clusterVersion", "downgrade"]);

/** Takes the next pages of the file, possibly none, and lets other work run. */
export type Emit = (pages: readonly Uint8Array[]) => Flow<void>;

/** The two pages with which the file begins. */
export function metaPages(meta: Meta): Uint8Array[] {
  return Array.from({ length: META_PAGES }, (_, id) => {
    const page = new Uint8Array(meta.pageBytes);
    writeMeta(page, id, { ...meta, txid: meta.txid - id });
    return page;
  });
}

/** Makes all pages after the meta pages, in order. The same input gives the same pages. */
export class DatabaseStream implements PageAllocator {
  readonly pageBytes = PAGE_BYTES;
  readonly #emit: Emit;
  #pages: Uint8Array[] = [];
  #endPage = META_PAGES;
  #step = { pairs: 0, bytes: 0 };

  constructor(emit: Emit) {
    this.#emit = emit;
  }

  /** Takes leases, users and the like from `control`, and the keys from `history`. */
  *write(control: BackendReader, history: MergedHistory): Flow<Meta> {
    const top = new TreeCopy(this);
    for (const name of [...PLAIN_BUCKETS, KEY_BUCKET as typeof KEY_BUCKET].sort()) {
      const tree = new TreeCopy(this);
      if (name === KEY_BUCKET) {
        for (let change; (change = yield* history.next()) !== null;) {
          yield* this.#add(tree, revisionKeyOf(change), change.value);
        }
      } else {
        for (const cursor = control.cursor(name); cursor.next();) {
          const key = copyOfSpan(cursor.key);
          if (name === "cluster" && !CLUSTER_KEYS.has(new TextDecoder().decode(key))) continue;
          yield* this.#add(tree, key, copyOfSpan(cursor.value));
        }
      }
      addPair(top, new TextEncoder().encode(name), pagedBucket(tree.finish()), ElementFlag.bucket);
    }
    const rootPage = top.finish();
    yield* this.#flush();
    const { pageBytes } = this;
    return { pageBytes, rootPage, freeListPage: NO_PAGE, endPage: this.#endPage, txid: TXID };
  }

  newPage(bytes: number): { readonly id: number; readonly page: Uint8Array } {
    const count = Math.ceil(bytes / PAGE_BYTES);
    const id = this.#endPage;
    const page = new Uint8Array(count * PAGE_BYTES);
    writeU64(page, 0, id);
    writeU32(page, 12, count - 1);
    this.#endPage += count;
    this.#pages.push(page);
    return { id, page };
  }

  *#add(tree: TreeCopy, key: Uint8Array, value: Uint8Array): Flow<void> {
    addPair(tree, key, value, ElementFlag.pair);
    const step = this.#step;
    step.pairs += 1;
    step.bytes += value.length;
    if (step.pairs >= STEP_PAIRS || step.bytes >= STEP_BYTES) yield* this.#flush();
  }

  *#flush(): Flow<void> {
    const pages = this.#pages;
    this.#pages = [];
    this.#step = { pairs: 0, bytes: 0 };
    yield* this.#emit(pages);
  }
}

/** The key of a change in etcd's bucket `key`. */
export function revisionKeyOf({ revision, sub, isTombstone }: StoredChange): Uint8Array {
  return encodeRevision(revision, sub, isTombstone);
}

function addPair(tree: TreeCopy, key: Uint8Array, value: Uint8Array, flags: number): void {
  const pair = joinBytes([key, value]);
  tree.add(pair, { keyStart: 0, keyEnd: key.length, end: pair.length, flags });
}
