import { RequestField } from "../../proto/log-request.ts";
import { AlarmType } from "../../state/membership/alarms.ts";
import {
  AlarmRequestAlarmAction,
  encodeAlarmRequestToBytes,
} from "../../proto/gen/etcdserverpb.ts";
import type { KvHash } from "../../service/maintenance/kv-hashes.ts";
import type { Service } from "../../service/service.ts";
import type { MemberConfig } from "../config.ts";
import { type Requester, requestHashes } from "./peer-hashes.ts";
import { judgeCompaction, suspectOf, WHOLE_CLUSTER } from "./verdicts.ts";
import type { Logger } from "../../platform/logger.ts";
import type { Clock } from "../../platform/clock.ts";

export interface CorruptionMonitorOptions extends Requester {
  readonly config: MemberConfig;
  readonly isLeader: () => boolean;
  readonly service: () => Service;
  /** Called instead of raising the alarm if `--self-repair` is given. */
  readonly onMismatch: () => void;
}

/**
 * The leader's periodic corruption checks. If a member's key hash differs, the leader raises the
 * CORRUPT alarm, which stops all writes.
 */
export class CorruptionMonitor {
  readonly #options: CorruptionMonitorOptions;
  readonly #checks: PeriodicTask[] = [];
  /** Revision of the newest compaction after which all members had the same hash. */
  #agreedRevision = 0;

  constructor(options: CorruptionMonitorOptions) {
    this.#options = options;
    const { clock, logger } = options.platform;
    const { corruptCheckTimeMs, compactHashCheckTimeMs, featureGates } = options.config;
    if (corruptCheckTimeMs > 0) {
      this.#checks.push(new PeriodicTask(clock, corruptCheckTimeMs, (done) => this.#compare(done)));
    }
    if (featureGates.CompactHashCheck) {
      const begin = (done: () => void): void => {
        this.#compareCompactions(this.#options.service().hashes.compacted(), () => {
          logger.log("info", "finished compaction hash check", {
            "agreed-revision": this.#agreedRevision,
          });
          done();
        });
      };
      this.#checks.push(new PeriodicTask(clock, compactHashCheckTimeMs, begin));
    }
  }

  /** Call once per tick. */
  tick(): void {
    for (const check of this.#checks) check.tick(this.#options.isLeader());
  }

  /** Compares the key hashes of all members at this member's newest revision. */
  #compare(done: () => void): void {
    const { memberId, service } = this.#options;
    this.#ownHash(done, (first) => {
      requestHashes(this.#options, first.hashRevision, (peers) => {
        const judge = (second: KvHash): void => {
          const suspect = suspectOf({ memberId, first, second, peers });
          if (suspect !== null) this.#raise(suspect.id, suspect.reason);
          done();
        };
        service().clusterReads.add(() => this.#ownHash(done, judge), done);
      });
    });
  }

  /**
   * Hashes this member's keys at their newest revision; calls `failed` when that is not possible.
   */
  #ownHash(failed: () => void, take: (hash: KvHash) => void): void {
    this.#options.service().hashes.at(0, (result) => {
      if (typeof result === "string") failed();
      else take(result);
    });
  }

  /** Compares compaction hashes, newest first, until one gives a verdict. */
  #compareCompactions([own, ...older]: readonly KvHash[], done: () => void): void {
    if (own === undefined || own.hashRevision <= this.#agreedRevision) {
      done();
      return;
    }
    const { memberId } = this.#options;
    requestHashes(this.#options, own.hashRevision, (peers) => {
      const verdict = judgeCompaction(memberId, own, peers);
      if (verdict === "incomplete") {
        this.#compareCompactions(older, done);
        return;
      }
      if (verdict === "agreed") this.#agreedRevision = own.hashRevision;
      else for (const id of verdict) this.#raise(id, "a compaction left other keys there");
      done();
    });
  }

  #raise(id: bigint, reason: string): void {
    const { platform, config, service, onMismatch } = this.#options;
    if (config.selfRepair === "on") onMismatch();
    else raiseCorrupt(platform.logger, service(), id, reason);
  }
}

/** Proposes the CORRUPT alarm for member `id`, or for WHOLE_CLUSTER. */
export function raiseCorrupt(
  logger: Logger,
  service: Pick<Service, "proposer">,
  id: bigint,
  reason: string,
): void {
  const member = id === WHOLE_CLUSTER ? "unknown" : id.toString(16);
  logger.log("error", "members differ; raising alarm CORRUPT", { member, reason });
  const alarm = encodeAlarmRequestToBytes({
    action: AlarmRequestAlarmAction.ACTIVATE,
    memberID: id,
    alarm: AlarmType.corrupt,
  });
  // If this proposal fails, the next check proposes the alarm again.
  service.proposer.proposeInternal(RequestField.alarm, alarm, () => {});
}

/** A periodic task whose runs never overlap. */
class PeriodicTask {
  readonly #clock: Clock;
  readonly #intervalMs: number;
  readonly #begin: (done: () => void) => void;
  #lastMs: number;
  #isRunning = false;

  constructor(clock: Clock, intervalMs: number, begin: (done: () => void) => void) {
    this.#clock = clock;
    this.#intervalMs = intervalMs;
    this.#begin = begin;
    this.#lastMs = clock.monotonicMs();
  }

  /** Starts a run if one is due. If `isWanted` is false, that run is skipped. */
  tick(isWanted: boolean): void {
    const nowMs = this.#clock.monotonicMs();
    if (this.#isRunning || nowMs - this.#lastMs < this.#intervalMs) return;
    this.#lastMs = nowMs;
    if (!isWanted) return;
    this.#isRunning = true;
    this.#begin(() => {
      this.#isRunning = false;
    });
  }
}
