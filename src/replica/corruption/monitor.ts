import { AlarmType } from "../../state/membership/alarms.ts";
import {
  AlarmRequestAlarmAction,
  encodeAlarmRequestToBytes,
} from "../../proto/gen/etcdserverpb.ts";
import type { KvHash } from "../../service/maintenance/kv-hashes.ts";
import { RequestField } from "../../service/propose/proposer.ts";
import type { Service } from "../../service/service.ts";
import type { MemberConfig } from "../config.ts";
import { type Asker, requestHashes } from "./peer-hashes.ts";
import { Repeated } from "./repeated.ts";
import { judgeCompaction, suspectOf, WHOLE_CLUSTER } from "./verdicts.ts";

export interface CorruptionMonitorOptions extends Asker {
  readonly config: MemberConfig;
  readonly isLeader: () => boolean;
  readonly service: () => Service;
}

/**
 * The leader's search for members whose keys differ from the others'. Hashes show them; the CORRUPT
 * alarm names them, and stops all writes.
 */
export class CorruptionMonitor {
  readonly #options: CorruptionMonitorOptions;
  readonly #checks: Repeated[] = [];
  /** Revision of the newest compaction after which all members had the same hash. */
  #agreedRevision = 0;

  constructor(options: CorruptionMonitorOptions) {
    this.#options = options;
    const { clock } = options.platform;
    const { corruptCheckTimeMs, compactHashCheckTimeMs, featureGates } = options.config;
    if (corruptCheckTimeMs > 0) {
      this.#checks.push(new Repeated(clock, corruptCheckTimeMs, (done) => this.#compare(done)));
    }
    if (featureGates.CompactHashCheck) {
      const begin = (done: () => void): void => {
        this.#compareCompactions(this.#options.service().hashes.compacted(), done);
      };
      this.#checks.push(new Repeated(clock, compactHashCheckTimeMs, begin));
    }
  }

  /** To be called now and then. */
  tick(): void {
    for (const check of this.#checks) check.tick(this.#options.isLeader());
  }

  /** Compares the newest keys of all members. */
  #compare(done: () => void): void {
    const { memberId, service } = this.#options;
    this.#ownHash(done, (first) => {
      requestHashes(this.#options, first.hashRevision, (peers) => {
        const judge = (second: KvHash): void => {
          const suspect = suspectOf({ memberId, first, second, peers });
          if (suspect !== null) this.#raise(suspect.id, suspect.reason);
          done();
        };
        service().reads.add(() => this.#ownHash(done, judge), done);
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

  /**
   * Compares the hashes that compactions left, the newest first, up to one that all members have.
   */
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
    const { platform, service } = this.#options;
    const member = id === WHOLE_CLUSTER ? "unknown" : id.toString(16);
    platform.logger.log("error", "members differ; raising alarm CORRUPT", { member, reason });
    const alarm = encodeAlarmRequestToBytes({
      action: AlarmRequestAlarmAction.ACTIVATE,
      memberID: id,
      alarm: AlarmType.corrupt,
    });
    // If the alarm is not raised now, the next check does it.
    service().proposer.proposeInternal(RequestField.alarm, alarm, () => {});
  }
}
