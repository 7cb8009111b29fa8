// Keeps the cluster's database below its quota, or warns in time.
//
// Invariant: the cluster is compacted only with a retention from the operator, because other
// programs may need its history.

import { Queue } from "../../../base/queue.ts";
import { durationText } from "../../../base/units.ts";
import { type Client, EtcdError } from "../../../client/index.ts";
import { LogThrottle } from "../../../platform/log-throttle.ts";
import type { LogFields, Logger } from "../../../platform/logger.ts";
import { isRefused } from "../../common/tokens.ts";
import { Key } from "./formats.ts";
import { Growth } from "./growth.ts";
import type { StoreLink } from "./link.ts";

/** An instance reads the tree at one revision, which must outlast the load of the largest tree. */
export const RETENTION_MS_MIN = 30_000;
/** The pause between two measurements. */
const SAMPLE_MS = 2000;
/** Each compaction walks all keys, so the history may exceed its retention by this fraction. */
const RETENTION_SLACK = 1 / 5;
/**
 * Space is short when the database would pass this fraction of the quota within this time. The rest
 * is for free pages that are too scattered for large values, which count for the quota too.
 */
const SHORTAGE = { fraction: 2 / 3, withinMs: 30_000 } as const;
/** Space is also short when the file grows beyond this fraction, however little of it is used. */
const FILE_FRACTION_MAX = 3 / 4;
/** While space is short, each compaction keeps this fraction of the history. */
const SHORTAGE_KEPT = 3 / 4;
/** A compaction returns when its pages are free, so that the next measurement shows its effect. */
const COMPACTION_MS = 60_000;
/** etcd's default. Members before version 3.6 do not report their quota. */
const QUOTA_BYTES_ASSUMED = 2 * 1024 ** 3;
/** The writes in flight at the quota add less. A larger file has a higher, unknown quota. */
const OUTGROWN_BYTES = 1.1 * QUOTA_BYTES_ASSUMED;
/** A warning is repeated after this time. */
const REPEAT_MS = 60_000;

/** What the cluster has reported about its space. */
export interface SpaceReport {
  readonly usedBytes: number;
  readonly quotaBytes: number;
  /** Infinity if the database does not grow, or if this program will compact it in time. */
  readonly leftMs: number;
}

export interface SpaceOptions {
  readonly link: StoreLink;
  readonly maintenance: Pick<Client["maintenance"], "status">;
  readonly logger: Logger;
  /** The history to keep; null if this program may not compact. */
  readonly retentionMs: number | null;
}

/** Watches the cluster's space for one instance. Its revisions mean nothing after a restore. */
export class ZkSpace {
  /** Null while the size is not known. */
  report: SpaceReport | null = null;
  readonly #options: SpaceOptions;
  /** Members differ in size, and any of them may answer. */
  readonly #growthByMember = new Map<bigint, Growth>();
  /** The cluster's revisions since the last compaction, with monotonic times. */
  readonly #marks = new Queue<{ readonly atMs: number; readonly revision: number }>();
  readonly #logThrottle = new LogThrottle(REPEAT_MS);
  readonly #logOnce = new LogThrottle(Infinity);
  #hasCompactionFailed = false;

  constructor(options: SpaceOptions) {
    this.#options = options;
  }

  /** Runs until the link ends. @throws the link's reason */
  async run(): Promise<never> {
    const { link, retentionMs } = this.#options;
    // This discards nothing, and shows at once whether the user may compact.
    if (retentionMs !== null) await this.#compactTo(0, retentionMs);
    for (;;) {
      const growth = await this.#measure();
      const isUnderControl = retentionMs !== null && (await this.#compact(retentionMs, growth));
      if (growth !== null) this.#forecast(growth, isUnderControl);
      await link.sleep(SAMPLE_MS);
    }
  }

  get #nowMs(): number {
    return this.#options.link.clock.monotonicMs();
  }

  async #measure(): Promise<Growth | null> {
    const { link, maintenance } = this.#options;
    const status = await maintenance.status(link.limits()).catch(onlyEtcdError);
    if (status instanceof EtcdError) {
      this.report = null;
      if (isRefused(status)) this.#warnOfUnknownSize(status);
      return null;
    }
    const { header, dbSize, dbSizeInUse, dbSizeQuota } = status;
    const growth = this.#growthByMember.get(header.memberId) ?? new Growth();
    this.#growthByMember.set(header.memberId, growth);
    const assumedBytes = dbSize > OUTGROWN_BYTES ? Infinity : QUOTA_BYTES_ASSUMED;
    const quotaBytes = dbSizeQuota < 0 ? Infinity : dbSizeQuota || assumedBytes;
    growth.add({ atMs: this.#nowMs, usedBytes: dbSizeInUse, fileBytes: dbSize, quotaBytes });
    return growth;
  }

  /** Compacts if that is due. Returns false if compactions cannot be relied on to make space. */
  async #compact(retentionMs: number, growth: Growth | null): Promise<boolean> {
    const { link } = this.#options;
    const marks = this.#marks;
    const read = await link.store.kv.range(Key.head, link.limits()).catch(onlyEtcdError);
    if (read instanceof EtcdError) return !this.#hasCompactionFailed;
    const nowMs = this.#nowMs;
    marks.push({ atMs: nowMs, revision: read.header.revision });
    const historyMs = nowMs - marks.peek()!.atMs;
    const isShort = growth !== null && isShortOfSpace(growth);
    const keptMs = isShort
      ? Math.min(Math.max(SHORTAGE_KEPT * historyMs, RETENTION_MS_MIN), retentionMs)
      : retentionMs;
    if (historyMs >= keptMs * (1 + RETENTION_SLACK)) {
      let revision = 0;
      while (marks.peek()!.atMs <= nowMs - keptMs) revision = marks.shift()!.revision;
      // No instance leaves this to another one, which may lack the flag or the permission.
      await this.#compactTo(revision, keptMs);
    }
    return !this.#hasCompactionFailed && !(isShort && keptMs === RETENTION_MS_MIN);
  }

  async #compactTo(revision: number, keptMs: number): Promise<void> {
    const { link, retentionMs } = this.#options;
    const options = { physical: true, ...link.limits(COMPACTION_MS) };
    const result = await link.store.kv.compact(revision, options).catch(onlyEtcdError);
    link.signal.throwIfAborted();
    // `Compacted` means that the members or another program have been faster.
    const failure = result instanceof EtcdError && result.code !== "Compacted" ? result : null;
    this.#hasCompactionFailed = failure !== null;
    if (failure !== null) {
      this.#warn("cannot compact the cluster", {
        error: failure.message,
        remedy: isRefused(failure)
          ? "Give the role root to --user, or start the members with --auto-compaction-retention."
          : "Check the members with `skeinctl doctor`.",
      });
    } else if (keptMs < retentionMs!) {
      this.#warn("the cluster is short of space, so it keeps less history than it should", {
        kept: roundedText(keptMs),
        remedy: "Raise the members' --quota-backend-bytes, or lower --compaction-retention.",
      });
    }
  }

  #forecast(growth: Growth, isUnderControl: boolean): void {
    const { usedBytes, quotaBytes } = growth.last;
    const leftMs = isUnderControl ? Infinity : growth.leftMs;
    this.report = { usedBytes, quotaBytes, leftMs };
    if (isUnderControl || !growth.isAlarming) return;
    const remedy =
      this.#options.retentionMs === null || this.#hasCompactionFailed
        ? "Let this program compact it with --compaction-retention 5m, shorten the members' " +
          "--auto-compaction-retention, or raise their --quota-backend-bytes."
        : "Raise the members' --quota-backend-bytes, or write less.";
    this.#warn("at this rate the cluster runs out of space, and then refuses all writes", {
      timeLeft: roundedText(leftMs),
      usedBytes,
      quotaBytes,
      remedy,
    });
  }

  #warnOfUnknownSize({ message }: EtcdError): void {
    const fields = {
      error: message,
      remedy: "Give the role root to --user, or watch the size of the members' databases yourself.",
    };
    this.#warn(
      "cannot read the cluster's size, so no warning precedes NOSPACE",
      fields,
      this.#logOnce,
    );
  }

  #warn(message: string, fields: LogFields, throttle = this.#logThrottle): void {
    if (!throttle.isDue(this.#nowMs, message)) return;
    this.#options.logger.log("warn", message, fields);
  }
}

function isShortOfSpace({ last, rate, hasFileGrown }: Growth): boolean {
  if (hasFileGrown && last.fileBytes > FILE_FRACTION_MAX * last.quotaBytes) return true;
  return last.usedBytes + rate * SHORTAGE.withinMs > SHORTAGE.fraction * last.quotaBytes;
}

function roundedText(durationMs: number): string {
  return durationText(1000 * Math.floor(durationMs / 1000));
}

function onlyEtcdError(error: unknown): EtcdError {
  if (error instanceof EtcdError) return error;
  throw error;
}
