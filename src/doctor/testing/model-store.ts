import { byKey } from "../../remote-store/scan.ts";
import type { KeyRange } from "../../remote-store/store.ts";
import { bytesOf, type Page, type Source, type Version } from "../space/source.ts";
import { addUsage, noUsage, type Usage } from "../space/usage.ts";

const has = ({ start, end }: KeyRange, key: string) => key >= start && (end === "" || key < end);

/** A store of sizes without values, which records what its requests would cost etcd. */
export class ModelStore {
  revision = 1;
  compacted = 0;
  readonly cost = {
    requests: 0,
    counted: 0,
    /** The keys and values of all answers to reads. */
    sentBytes: 0,
    /** etcd before 3.7 loads the values also for a list of keys. */
    pageBytesMax: 0,
    watches: 0,
    watchBytesMax: 0,
  };
  readonly #log: Version[] = [];
  readonly #latest = new Map<string, Version>();
  readonly #views = new Map<number, Version[]>();

  put(key: string, bytes: number, times = 1): this {
    for (let count = 0; count < times; count++) {
      const old = this.#latest.get(key);
      const modRevision = ++this.revision;
      const createRevision = old?.createRevision ?? modRevision;
      const version = { key, bytes, createRevision, modRevision, version: (old?.version ?? 0) + 1 };
      this.#latest.set(key, version);
      this.#log.push(version);
    }
    return this;
  }

  delete(key: string): this {
    if (!this.#latest.delete(key)) return this;
    this.#log.push({ key, bytes: 1, createRevision: 0, modRevision: ++this.revision, version: 0 });
    return this;
  }

  compact(): this {
    this.compacted = this.revision;
    return this;
  }

  /** The true usage of each key, in ascending order. */
  truth(): [string, Usage][] {
    const stored = [...this.#view(this.compacted), ...this.#since(this.compacted + 1)];
    return [...Map.groupBy(stored.sort(byKey), ({ key }) => key)].map(([key, versions]) => {
      const usage = noUsage();
      for (const each of versions) {
        const isLive = each === this.#latest.get(key);
        const part = isLive
          ? { keys: 1, liveBytes: each.bytes }
          : { oldVersions: 1, historyBytes: each.bytes };
        addUsage(usage, { ...noUsage(), ...part });
      }
      return [key, usage];
    });
  }

  readonly source: Source = {
    range: async (...request) => this.#sent(this.#read(...request)),
    list: async (...request) => {
      const page = this.#read(...request);
      const versions = page.versions.map((each) => ({ ...each, bytes: each.key.length }));
      return this.#sent({ ...page, versions });
    },
    get: async (keys, revision) => {
      const view = this.#view(revision || this.revision);
      const found = keys.flatMap((key) => view[rank(view, key)] ?? []);
      const versions = [...new Set(found)].filter(({ key }) => keys.includes(key));
      this.cost.requests += 1;
      return this.#sent({ versions, count: 0, revision }).versions;
    },
    watch: async (keys, revision, _signal, onChanges) => {
      const all = this.#since(revision);
      this.cost.watches += 1;
      this.cost.watchBytesMax = Math.max(this.cost.watchBytesMax, bytesOf(all));
      const changes = all
        .filter(({ key }) => has(keys, key))
        .map((each) => ({ ...each, value: () => "" }));
      onChanges(changes, this.revision);
    },
    nowMs: () => 0,
    sleep: () => Promise.resolve(),
  };

  #read({ start, end }: KeyRange, revision: number, limit: number): Page {
    if (revision > 0 && revision < this.compacted) {
      throw new Error("etcdserver: mvcc: required revision has been compacted");
    }
    const view = this.#view(revision || this.revision);
    const from = rank(view, start);
    const to = end === "" ? view.length : rank(view, end);
    const versions = view.slice(from, Math.min(to, from + limit));
    this.cost.requests += 1;
    this.cost.counted += to - from;
    this.cost.pageBytesMax = Math.max(this.cost.pageBytesMax, bytesOf(versions));
    return { versions, count: to - from, revision: this.revision };
  }

  #sent(page: Page): Page {
    this.cost.sentBytes += bytesOf(page.versions);
    return page;
  }

  #since(revision: number): Version[] {
    return this.#log.slice(Math.max(0, revision - 2));
  }

  #view(revision: number): Version[] {
    if (!this.#views.has(revision)) {
      const past = this.#log.slice(0, Math.max(0, revision - 1));
      const latest = new Map(past.map((each) => [each.key, each]));
      this.#views.set(
        revision,
        [...latest.values()].filter(({ version }) => version > 0).sort(byKey),
      );
    }
    return this.#views.get(revision)!;
  }
}

/** The number of keys below `key`. */
function rank(view: readonly Version[], key: string): number {
  let low = 0;
  let high = view.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (view[middle]!.key < key) low = middle + 1;
    else high = middle;
  }
  return low;
}
