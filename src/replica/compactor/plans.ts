import { durationText } from "../../base/units.ts";
import type { LogFields } from "../../platform/logger.ts";

/** Decides when to compact, and up to which revision. */
export interface CompactionPlan {
  /** Time between two checks, in ms. */
  readonly intervalMs: number;
  /** The name of the mode in the log, as etcd has it. */
  readonly name: string;
  readonly fields: LogFields;
  /** Called at startup and after each check, with the store's current revision. */
  sample?(revision: number): void;
  /** The revision to compact to now; 0 for none. */
  due(nowMs: number, revision: number): number;
  /** A compaction to `revision` took place. */
  compacted(nowMs: number, revision: number): void;
}

/** The longest time between two compactions, even if the retention period is longer. */
const INTERVAL_MS_MAX = 3_600_000;
/** Samples, and attempts, in one interval. */
const SAMPLES_PER_INTERVAL = 10;
/** etcd computes in nanoseconds, with integer division. */
const NS_PER_MS = 1e6;
/** A timer cannot be finer; etcd with a period below 10 ns does not start. */
const INTERVAL_MS_MIN = 1;

/**
 * Retains one period of history. It samples the revision ten times per interval, and compacts to
 * the sample that is one period old. The first compaction is after one period, and later ones
 * follow each interval (the period, at most an hour). A failure is retried at the next sample.
 */
export class PeriodicPlan implements CompactionPlan {
  readonly name = "periodic";
  readonly intervalMs: number;
  readonly fields: LogFields;
  readonly #samplesMax: number;
  /** Oldest first. When the list is full, the first sample is one period old. */
  readonly #samples: number[] = [];
  /** How long after the last successful compaction the next one is due. */
  #waitMs: number;
  readonly #compactEveryMs: number;
  #lastMs: number;
  #lastRevision = 0;

  constructor(periodMs: number, nowMs: number) {
    this.#waitMs = periodMs;
    this.#compactEveryMs = Math.min(periodMs, INTERVAL_MS_MAX);
    const periodNs = Math.round(periodMs * NS_PER_MS);
    const everyNs = Math.min(periodNs, INTERVAL_MS_MAX * NS_PER_MS);
    const sampleNs = Math.max(Math.floor(everyNs / SAMPLES_PER_INTERVAL), 1);
    this.intervalMs = Math.max(sampleNs / NS_PER_MS, INTERVAL_MS_MIN);
    this.#samplesMax = Math.floor(periodNs / sampleNs) + 1;
    this.#lastMs = nowMs;
    this.fields = { "compact-period": durationText(periodMs) };
  }

  sample(revision: number): void {
    this.#samples.push(revision);
    if (this.#samples.length > this.#samplesMax) this.#samples.shift();
  }

  due(nowMs: number): number {
    const oldest = this.#samples[0]!;
    if (nowMs - this.#lastMs < this.#waitMs || oldest === this.#lastRevision) return 0;
    // The full period is waited for once, whether or not the compaction then succeeds.
    this.#waitMs = this.#compactEveryMs;
    return oldest;
  }

  compacted(nowMs: number, revision: number): void {
    this.#lastMs = nowMs;
    this.#lastRevision = revision;
  }
}

/** Fixed, as in etcd. */
const REVISION_INTERVAL_MS = 300_000;

/** Keeps the newest revisions: every five minutes compacts to `retention` below the newest. */
export class RevisionPlan implements CompactionPlan {
  readonly name = "revision";
  readonly intervalMs = REVISION_INTERVAL_MS;
  readonly fields: LogFields;
  readonly #retention: number;
  #lastRevision = 0;

  constructor(retention: number) {
    this.#retention = retention;
    this.fields = { "revision-compaction-retention": retention };
  }

  due(_nowMs: number, revision: number): number {
    const wanted = revision - this.#retention;
    return wanted <= 0 || wanted === this.#lastRevision ? 0 : wanted;
  }

  compacted(_nowMs: number, revision: number): void {
    this.#lastRevision = revision;
  }
}
