// Measures the live bytes and the history of every key, from a bounded part of the history.
//
// The live keys are all read, a chunk at a time. `sampled-values.ts` may leave out most of their
// values. Old versions come from three places: the watches of `recent.ts`, samples of a chunk at
// older revisions, and reads of single keys that have many unread versions. `usage.ts` fills the
// gaps between them. A key that was created and deleted between two samples is missed.

import { isErrorNamed } from "../../wire/grpc/error-names.ts";
import { byKey } from "../../remote-store/scan.ts";
import type { ByteString, KeyRange } from "../../remote-store/store.ts";
import { pagesOf } from "./pages.ts";
import { countKeys, type Extent, readRecent, type Recent } from "./recent.ts";
import { sampledPages } from "./sampled-values.ts";
import { bytesOf, disjoint, onlyKey, paced, type Source, type Version } from "./source.ts";
import { type Coverage, type Space, SpaceTally } from "./tally.ts";
import { type Gap, gapsOf, type Usage, usageOf } from "./usage.ts";
import type { Writers } from "./writers.ts";

/** One request shows that a chunk has not changed. Otherwise the whole chunk is read again. */
const CHUNK_KEYS = 1000;
/** The budget of all samples, and that of all reads of single keys: a second or two each. */
export const BUDGET_BYTES = 128 * 2 ** 20;
/** Both budgets in a survey that samples the values, and is meant to be quick. */
const QUICK_BUDGET_BYTES = BUDGET_BYTES / 4;
/** The values of this many keys are all read, which takes a few seconds. */
export const EXACT_KEYS_MAX = 50_000;
/** What a request and a key count at least, so that a budget also bounds time and memory. */
const REQUEST_BYTES = 32 * 1024;
const KEY_BYTES = 1024;
/** Where the samples lie in the unwatched history, in sixteenths, the most useful first. */
const SAMPLES = [0, 16, 8, 4, 12, 2, 6, 10, 14, 1, 3, 5, 7, 9, 11, 13, 15].map((at) => at / 16);
/** A gap is worth a read if it has this many versions, or else this many bytes. */
const GAP_VERSIONS_MIN = 16;
const GAP_BYTES_MIN = 2 ** 20;
/** Each read halves the key's longest gap. */
const READS_PER_KEY = 4;

/** Which keys to survey. */
export interface SurveyOptions {
  /** The keys that the user may read; at least one range. */
  readonly ranges: readonly KeyRange[];
  /** The bytes in use of the database; Infinity if they are unknown. */
  readonly inUseBytes: number;
  /** Reads all live keys at one revision. A compaction of that revision then fails the survey. */
  readonly isPinned?: boolean;
  /** Reads only a sample of the values if there are many keys. */
  readonly maySample?: boolean;
  readonly onProgress: (keys: number, total: number) => void;
}

type OnKey = (key: ByteString, usage: Usage) => void;

/** The space by prefix and key, and the busiest writers. Rejects with the errors of `source`. */
export async function surveySpace(source: Source, options: SurveyOptions): Promise<Space> {
  const tally = new SpaceTally();
  const { coverage, writers } = await surveyKeys(source, options, (...key) => tally.add(...key));
  return tally.report(coverage, writers);
}

/** Calls `onKey` once for each live or deleted key that it finds, in ascending order. */
export async function surveyKeys(
  member: Source,
  options: SurveyOptions,
  onKey: OnKey,
): Promise<{ coverage: Coverage; writers: Writers }> {
  const source = paced(member);
  const ranges = disjoint(options.ranges);
  const { revision, oldestRevision } = await readableRevisions(source, ranges[0]!.start || "\0");
  const keys = await countKeys(source, ranges, 0);
  const extent = { ranges, revision, oldestRevision, keys, inUseBytes: options.inUseBytes };
  const recent = await readRecent(source, extent);
  const isSampled = options.maySample === true && keys > EXACT_KEYS_MAX;
  const budgetBytes = isSampled ? QUICK_BUDGET_BYTES : BUDGET_BYTES;
  const history = new HistoryReader(source, extent, recent, budgetBytes);
  const readPages = isSampled ? sampledPages : pagesOf;
  let done = 0;
  for (const range of ranges) {
    let start = range.start;
    let live: Version[] = [];
    for await (const page of readPages(source, range, options.isPinned ? revision : 0)) {
      if (live.length >= CHUNK_KEYS) {
        await history.measure({ start, end: page[0]!.key }, live, onKey);
        start = page[0]!.key;
        live = [];
      }
      live.push(...page);
      options.onProgress((done += page.length), keys);
    }
    await history.measure({ start, end: range.end }, live, onKey);
  }
  return { coverage: history.coverage(), writers: recent.writers };
}

/** Finds the last compaction by bisection. It needs no metric, and only the right to read `key`. */
async function readableRevisions(source: Source, key: ByteString) {
  const { revision } = await source.range(onlyKey(key), 0, 0);
  let low = 1;
  let high = revision;
  while (low < high) {
    const middle = Math.floor((low + high) / 2);
    if (await source.range(onlyKey(key), middle, 0).catch(unlessCompacted)) high = middle;
    else low = middle + 1;
  }
  return { revision, oldestRevision: low };
}

function unlessCompacted(error: Error): null {
  if (isErrorNamed(error, "Compacted")) return null;
  throw error;
}

/** Finds the old versions of one chunk after the other, within the budgets. */
class HistoryReader {
  readonly #source: Source;
  readonly #extent: Extent;
  readonly #afterRevision: number;
  readonly #budgetBytes: number;
  /** The watched versions of the chunks to come, in descending order. */
  readonly #watched: Version[];
  readonly #sampleRevisions: readonly number[];
  readonly #spent = { samples: 0, keys: 0 };
  #readBytes: number;
  #keysDone = 0;
  #hasAllSamples = true;
  #hasAllValues = true;

  constructor(source: Source, extent: Extent, recent: Recent, budgetBytes: number) {
    const { afterRevision, versions } = recent;
    const { oldestRevision: oldest, revision } = extent;
    this.#source = source;
    this.#extent = extent;
    this.#afterRevision = afterRevision;
    this.#budgetBytes = budgetBytes;
    this.#watched = versions.toSorted(byKey).reverse();
    this.#readBytes = bytesOf(versions);
    const revisions = SAMPLES.map((share) => oldest + Math.round(share * (afterRevision - oldest)));
    this.#sampleRevisions = [...new Set(revisions)].filter((each) => each > 1 && each < revision);
  }

  coverage(): Coverage {
    const { ranges, revision, oldestRevision } = this.#extent;
    return {
      revision,
      oldestRevision,
      readRevisions: revision - this.#afterRevision,
      readHistoryBytes: this.#readBytes,
      isExact: this.#afterRevision === oldestRevision && this.#hasAllSamples && this.#hasAllValues,
      hasAllKeys: ranges[0]!.start === "" && ranges[0]!.end === "",
    };
  }

  /** `live` has the current keys of `chunk`. */
  async measure(chunk: KeyRange, live: readonly Version[], onKey: OnKey): Promise<void> {
    const { oldestRevision, keys } = this.#extent;
    const seen = [...live];
    while (
      this.#watched.length > 0 &&
      (chunk.end === "" || this.#watched.at(-1)!.key < chunk.end)
    ) {
      seen.push(this.#watched.pop()!);
    }
    this.#keysDone += live.length;
    if (live.some(({ isEstimated }) => isEstimated)) this.#hasAllValues = false;
    // The first chunks must leave a share of the budget to the last ones.
    const allowance = this.#budgetBytes * Math.min(1, (this.#keysDone + 1) / (keys + 1));
    for (const revision of this.#sampleRevisions) {
      const isRead =
        this.#spent.samples < allowance &&
        (await this.#sample(chunk, revision, live, seen).catch(unlessCompacted));
      if (!isRead) this.#hasAllSamples = false;
    }
    let liveAt = 0;
    for (const [key, versions] of Map.groupBy(seen.sort(byKey), (each) => each.key)) {
      let gaps = gapsOf(versions, oldestRevision);
      for (let reads = 0; reads < READS_PER_KEY; reads++) {
        const gap = this.#gapToRead(gaps);
        if (gap === undefined) break;
        const page = await this.#read("keys", onlyKey(key), gap.revision, 1).catch(unlessCompacted);
        const known = gaps.length;
        versions.push(...(page?.versions ?? []));
        gaps = gapsOf(versions, oldestRevision);
        if (gaps.length === known) break;
      }
      onKey(key, usageOf(gaps, live[liveAt]?.key === key ? live[liveAt++] : undefined));
    }
  }

  /** Adds the chunk's versions at `revision` to `seen`. False if the budget ends before them. */
  async #sample(chunk: KeyRange, revision: number, live: readonly Version[], seen: Version[]) {
    const range: Source["range"] = (...request) => this.#read("samples", ...request);
    const unchanged = live.filter(({ modRevision }) => modRevision <= revision).length;
    if ((await range(chunk, revision, 0)).count === unchanged) return true;
    for await (const page of pagesOf({ range }, chunk, revision)) {
      seen.push(...page);
      if (this.#spent.samples >= this.#budgetBytes) return false;
    }
    return true;
  }

  /** The second half of the budget is kept for large gaps. */
  #gapToRead(gaps: readonly Gap[]): Gap | undefined {
    const longest = gaps.reduce((a, b) => (b.versions > a.versions ? b : a));
    const gap = gaps.find(({ isCertain }) => !isCertain) ?? longest;
    const isLarge = gap.versions * gap.next.bytes >= GAP_BYTES_MIN;
    const share = isLarge ? 1 : gap.versions >= GAP_VERSIONS_MIN ? 1 / 2 : 0;
    return this.#spent.keys < share * this.#budgetBytes ? gap : undefined;
  }

  async #read(budget: "samples" | "keys", keys: KeyRange, revision: number, limit: number) {
    this.#spent[budget] += REQUEST_BYTES;
    const page = await this.#source.range(keys, revision, limit);
    const bytes = bytesOf(page.versions);
    this.#spent[budget] += Math.max(bytes, KEY_BYTES * page.versions.length);
    this.#readBytes += bytes;
    return page;
  }
}
