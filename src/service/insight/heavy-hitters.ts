/** Items that survive a pruning. An item with over 1/256 of the samples is very likely kept. */
const KEPT = 256;
/** Fewer samples of an item say nothing about its rate: any item can be sampled by chance. */
const SAMPLES_MIN = 3;

/** The counters of one item. `reads` and `writes` are estimates: each sample adds its weight. */
export interface Counts {
  readonly item: string;
  samples: number;
  reads: number;
  writes: number;
  /** The remote address of the latest sample. */
  address: string;
}

/** One sampled request, which stands for `weight` requests. */
export interface Sample {
  readonly isWrite: boolean;
  readonly weight: number;
  readonly address: string;
}

const byRequests = (a: Counts, b: Counts): number => b.reads + b.writes - a.reads - a.writes;

/**
 * Finds the most frequent items of a stream in bounded memory. When the table is full, the less
 * frequent half is dropped, so counts can be too low but are not inflated by other items.
 *
 * Invariant: there are at most 2 * KEPT items.
 */
export class HeavyHitters {
  #items = new Map<string, Counts>();

  get size(): number {
    return this.#items.size;
  }

  add(item: string, { isWrite, weight, address }: Sample): void {
    let counts = this.#items.get(item);
    if (counts === undefined) {
      if (this.#items.size >= 2 * KEPT) this.#prune();
      counts = { item, samples: 0, reads: 0, writes: 0, address };
      this.#items.set(item, counts);
    }
    counts.samples += 1;
    counts.address = address;
    if (isWrite) counts.writes += weight;
    else counts.reads += weight;
  }

  /** The sums over `sketches`, oldest sketch first, of items with enough samples; largest first. */
  static merge(sketches: readonly HeavyHitters[]): Counts[] {
    const sums = new Map<string, Counts>();
    for (const sketch of sketches) {
      for (const counts of sketch.#items.values()) {
        const { samples = 0, reads = 0, writes = 0 } = sums.get(counts.item) ?? {};
        sums.set(counts.item, {
          ...counts,
          samples: samples + counts.samples,
          reads: reads + counts.reads,
          writes: writes + counts.writes,
        });
      }
    }
    const isExact = ({ samples, reads, writes }: Counts): boolean => samples === reads + writes;
    return [...sums.values()]
      .filter((counts) => counts.samples >= SAMPLES_MIN || isExact(counts))
      .sort(byRequests);
  }

  #prune(): void {
    const kept = [...this.#items.values()].sort(byRequests).slice(0, KEPT);
    this.#items = new Map(kept.map((counts) => [counts.item, counts]));
  }
}
