// Compares the keys of nodes and sessions with the state in memory. Nothing else reads them until
// the next start, so a write of another program would otherwise stop the service much later.

import { bufferText } from "../../../base/text.ts";
import { asBuffer } from "../protocol/jute.ts";
import { type Checkpoint, Key, recordIdOf, type RecordId, recordKey } from "./formats.ts";
import { storedValue, TXN_BYTES } from "./formats.ts";
import type { StoreLink } from "./link.ts";
import type { ZkLog } from "./log.ts";

/** Comparing this many keys takes about a millisecond. */
const PAGE_KEYS = 256;
/** The keys of sessions and nodes lie between `Key.sessions` and this key. */
const RANGE_END = `${Key.tree}0`;

/** Goes through the keys again and again, one page for each step. */
export class ZkAudit {
  readonly #link: StoreLink;
  readonly #log: ZkLog;
  /** A record with a zxid below `zxidBound` has had its key since the pass began. */
  #pass: { from: Uint8Array | string; seen: Set<RecordId>; zxidBound: number } | null = null;
  #pageKeys = PAGE_KEYS;

  constructor(link: StoreLink, log: ZkLog) {
    this.#link = link;
    this.#log = log;
  }

  /**
   * Returns the keys that are wrong, missing or surplus, and adds them to the next checkpoint.
   * `checkpoint` must be the current one, and be finished. @throws EtcdError
   */
  async step(checkpoint: Checkpoint): Promise<string[]> {
    const link = this.#link;
    const log = this.#log;
    const pageKeys = this.#pageKeys;
    const { tree, sessions } = log.machine;
    const zxidBound = log.zxidAt(checkpoint.revision + 1);
    const pass = (this.#pass ??= { from: Key.sessions, seen: new Set(), zxidBound });
    const found: string[] = [];
    const report = (id: RecordId): void => {
      if (log.markChanged(id)) found.push(recordKey(id));
    };
    const page = link.store.kv.scan(pass.from, { rangeEnd: RANGE_END, pageKeys, ...link.limits() });
    let keys = 0;
    let bytes = 0;
    for await (const kv of page) {
      const id = recordIdOf(kv.keyText());
      if (id !== null) {
        // The tree's own string is remembered, so that the pass holds no second copy of each path.
        pass.seen.add(typeof id === "string" ? (tree.get(id)?.record.path ?? "") : id);
        if (bufferText(asBuffer(kv.value)) !== storedValue(log.machine, id)) report(id);
      }
      bytes += kv.value.length;
      if (++keys < pageKeys && bytes < TXN_BYTES) continue;
      pass.from = Buffer.concat([kv.key, Buffer.of(0)]);
      this.#pageKeys = Math.min(2 * keys, PAGE_KEYS);
      return found;
    }
    const expect = (id: RecordId, zxid: number): void => {
      if (zxid < pass.zxidBound && !pass.seen.has(id)) report(id);
    };
    for (const { id, fence } of sessions.values()) expect(id, fence);
    for (const { record } of tree.nodes()) expect(record.path, record.czxid);
    this.#pass = null;
    return found;
  }
}
