/** Reads any number of keys in pages. It uses only Range, which every version of etcd has. */
import { compareBytes } from "../../base/text.ts";
import { positive, toBytes } from "../arguments.ts";
import { EtcdError } from "../errors.ts";
import { selectKeys } from "../keys.ts";
import type { CallOptions } from "../transport/channel.ts";
import { callOptionsOf, type OptionTypes, SELECTOR_OPTIONS } from "../transport/options.ts";
import type { Bytes, KeySelector, KeyValue, RangeOptions, RangeResult } from "../types.ts";

/** A page of this size is decoded in a few milliseconds. */
const PAGE_BYTES = 1024 * 1024;
/** etcd counts all remaining keys for each page, so shorter pages make a long scan slow. */
const PAGE_KEYS = 10_000;
/** The first page is short, because the size of the values is not known yet. */
const FIRST_PAGE_KEYS = 256;
/** The number of keys in the first page of a `keysOnly` scan. */
const FIRST_PAGE_KEYS_ONLY = 1000;
/** The factor by which pages grow, and by which they shrink after a refusal. */
const PAGE_FACTOR = 8;

/** Which keys to scan, and in what pages. `timeoutMs` applies to each page. */
export interface ScanOptions
  extends KeySelector, Pick<RangeOptions, "revision" | "keysOnly" | "serializable">, CallOptions {
  /** The most keys in a page. Default: 10,000. */
  readonly pageKeys?: number;
  /**
   * The target size of a page. A page is at most twice as large, unless it has only one key.
   * Default: 1 MiB.
   */
  readonly pageBytes?: number;
}

const SCAN_OPTIONS: OptionTypes<Omit<ScanOptions, keyof CallOptions>> = {
  ...SELECTOR_OPTIONS,
  revision: "other",
  keysOnly: "boolean",
  serializable: "boolean",
  pageKeys: "other",
  pageBytes: "other",
};

type ReadRange = (key: Uint8Array, options: RangeOptions & CallOptions) => Promise<RangeResult>;

/** The keys of a range at one revision, in ascending order, for one `for await` loop. */
export class KeyScan implements AsyncIterable<KeyValue> {
  readonly #read: ReadRange;
  readonly #request: RangeOptions & CallOptions;
  readonly #pageBytes: number;
  readonly #pageKeys: number;
  readonly #keys = this.#readAll();
  /** Keys below this one are not wanted any more. */
  #from: Uint8Array;
  #revision: number;
  /** The number of keys that would make a page of `#pageBytes`, judged by the last response. */
  #fittingKeys = Infinity;

  constructor(read: ReadRange, key: Bytes, options: ScanOptions) {
    const call = callOptionsOf(options, SCAN_OPTIONS);
    const { key: from, rangeEnd } = selectKeys(key, options);
    this.#read = read;
    this.#request = {
      ...call,
      rangeEnd,
      keysOnly: options.keysOnly ?? false,
      serializable: options.serializable ?? false,
    };
    this.#pageBytes = positive(options.pageBytes ?? PAGE_BYTES, "pageBytes");
    this.#pageKeys = positive(options.pageKeys ?? PAGE_KEYS, "pageKeys");
    this.#from = from;
    this.#revision = options.revision ?? 0;
  }

  /**
   * The revision at which the scan reads, known once the first page has arrived. To see all later
   * changes, watch from `revision + 1`.
   */
  get revision(): number {
    return this.#revision;
  }

  /** Leaves out the remaining keys below `key`, without reading further pages of them. */
  skipTo(key: Bytes): void {
    const bytes = toBytes(key);
    if (compareBytes(bytes, this.#from) > 0) this.#from = bytes;
  }

  [Symbol.asyncIterator](): AsyncGenerator<KeyValue, void, undefined> {
    return this.#keys;
  }

  async *#readAll(): AsyncGenerator<KeyValue, void, undefined> {
    const firstKeys = this.#request.keysOnly ? FIRST_PAGE_KEYS_ONLY : FIRST_PAGE_KEYS;
    for (let usefulKeys = 0; ;) {
      const wantedKeys = Math.max(firstKeys, usefulKeys * PAGE_FACTOR);
      const { header, kvs, more } = await this.#readPage(wantedKeys);
      if (this.#revision <= 0) this.#revision = header.revision;
      for (const [at, kv] of kvs.entries()) {
        if (compareBytes(kv.key, this.#from) < 0) continue;
        // Pages stay short while the caller skips their ends.
        usefulKeys = at + 1;
        yield kv;
      }
      if (!more) return;
      this.skipTo(Uint8Array.from([...kvs.at(-1)!.key, 0]));
    }
  }

  /** Asks again for fewer keys while the response is too large for this scan or for the server. */
  async #readPage(wantedKeys: number): Promise<RangeResult> {
    for (;;) {
      const limit = Math.min(wantedKeys, this.#fittingKeys, this.#pageKeys);
      let refuser = "server";
      const admitsResponse = (bytes: number): boolean => {
        this.#fittingKeys = Math.max(Math.floor((limit * this.#pageBytes) / bytes), 1);
        if (limit > 1 && bytes > 2 * this.#pageBytes) refuser = "scan";
        else if (this.#request.admitsResponse?.(bytes) === false) refuser = "caller";
        else return true;
        return false;
      };
      try {
        const revision = this.#revision;
        return await this.#read(this.#from, { ...this.#request, revision, limit, admitsResponse });
      } catch (error) {
        if (refuser === "scan") continue;
        const isExhausted = error instanceof EtcdError && error.code === "ResourceExhausted";
        if (!isExhausted || refuser === "caller" || limit === 1) throw error;
        this.#fittingKeys = Math.ceil(limit / PAGE_FACTOR);
      }
    }
  }
}
