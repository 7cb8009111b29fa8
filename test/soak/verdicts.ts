/** The verdicts of the soak test. Each returns its problems, and none if the rule holds. */
import { hash } from "node:crypto";
import { isDeepStrictEqual } from "node:util";
import type { Change, History } from "../sim/history.ts";

/** A watch event or a stored key. `value` is a digest, because an hour's values are too large. */
export interface Entry extends Change {
  readonly revision: number;
  /** The creation revision, the version and the lease. */
  readonly details: string;
}

/** All keys at one revision, as a member or a restored backup has listed them. */
export interface Listing {
  readonly source: string;
  readonly revision: number;
  readonly digest: string;
}

/** A digest of a set of keys, in any order. */
export function digestOf(entries: Iterable<Entry>): string {
  const lineOf = ({ key, value, revision, details }: Entry): string =>
    [key, value, revision, details].join();
  return hash("sha1", Array.from(entries, lineOf).sort().join("\n"));
}

/** The events have every revision up to `last`, every acknowledged write, and nothing invented. */
export function lostWrites(history: History, events: readonly Entry[], last: number): string[] {
  if (history.acknowledged === 0) return ["no write was acknowledged"];
  const byRevision = Map.groupBy(events, ({ revision }) => revision);
  return history.check({ currentRevision: last, changesAt: (at) => byRevision.get(at) ?? [] });
}

/** All watchers have received the same events, each once and in the order of their revisions. */
export function lostEvents(watchers: readonly (readonly Entry[])[]): string[] {
  const first = watchers[0]!;
  const seen = new Set<string>();
  for (const [at, { key, revision }] of first.entries()) {
    if (seen.add(`${revision} ${key}`).size === at) return [`${key} at ${revision} came twice`];
    if (at > 0 && revision < first[at - 1]!.revision) return [`revision ${revision} came late`];
  }
  return watchers.flatMap((events, watcher) => {
    const longer = events.length > first.length ? events : first;
    const at = longer.findIndex((_, each) => !isDeepStrictEqual(events[each], first[each]));
    if (at < 0) return [];
    return `watchers 0 and ${watcher} received ${JSON.stringify([first[at], events[at]])}`;
  });
}

/** Each listing has exactly the keys that the events up to its revision leave behind. */
export function wrongListings(events: readonly Entry[], listings: readonly Listing[]): string[] {
  if (listings.length === 0) return ["nothing was listed"];
  const keys = new Map<string, Entry>();
  const sorted = listings.toSorted((a, b) => a.revision - b.revision);
  let next = 0;
  return sorted.flatMap(({ source, revision, digest }) => {
    while (next < events.length && events[next]!.revision <= revision) {
      const event = events[next++]!;
      if (event.value === null) keys.delete(event.key);
      else keys.set(event.key, event);
    }
    return digest === digestOf(keys.values()) ? [] : `${source} has wrong keys at ${revision}`;
  });
}

/** Resident memory in MiB, open file descriptors, or the size of a directory in MiB. */
export type Resource = "memory" | "descriptors" | "disk";

/** One measurement. `progress` is the part of the run that had passed, from 0 to 1. */
export interface Sample {
  readonly progress: number;
  readonly value: number;
}

/** Fewer samples in a third of the run could all miss the low point of a saw-tooth. */
const SAMPLES_MIN = 20;

/** Which quantile of the samples is a resource's level, and how far that level may rise. */
const RULES = {
  // The median ignores bursts. V8 resizes the heaps of three threads in steps of some MiB.
  memory: { quantile: 0.5, riseMax: (level: number) => level / 10 },
  // A few connections come and go. One leaked descriptor for each kill exceeds this.
  descriptors: { quantile: 0.5, riseMax: () => 4 },
  // WAL files and backups are deleted in large steps, so only the lowest size is steady.
  disk: { quantile: 0, riseMax: (level: number) => level / 5 },
} as const;

/**
 * The levels in the second and the last third of the run; NaN with too few samples. In the first
 * third, caches, the WAL and the backup's retention fill up.
 */
export function levelsOf(resource: Resource, samples: readonly Sample[]): [number, number] {
  const levelIn = (third: number): number => {
    const within = samples.filter(({ progress }) => Math.floor(3 * progress) === third);
    const values = within.map(({ value }) => value).sort((a, b) => a - b);
    if (values.length < SAMPLES_MIN) return Number.NaN;
    return values[Math.floor(values.length * RULES[resource].quantile)]!;
  };
  return [levelIn(1), levelIn(2)];
}

/** The resource has levelled off. */
export function growth(resource: Resource, samples: readonly Sample[]): string[] {
  const [before, after] = levelsOf(resource, samples);
  if (Number.isNaN(before + after)) return ["there are too few samples"];
  const riseMax = RULES[resource].riseMax(before);
  return after - before <= riseMax ? [] : [`the level rose by more than ${riseMax.toFixed(0)}`];
}
