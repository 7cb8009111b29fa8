import type { Quota } from "../../state/apply/quota.ts";
import { humanBytes } from "../../base/units.ts";
import { AlarmType, type Alarms } from "../../state/membership/alarms.ts";
import type { Logger } from "../../platform/logger.ts";
import {
  AlarmRequestAlarmAction,
  encodeAlarmRequestToBytes,
} from "../../proto/gen/etcdserverpb.ts";
import { WIRE_ERRORS } from "../../rpc/errors.ts";
import { type Proposer, RequestField } from "../propose/proposer.ts";

export interface NoSpaceAlarmOptions {
  readonly alarms: Alarms;
  readonly memberId: bigint;
  readonly proposer: Proposer;
  readonly logger: Logger;
  /** For the log. */
  readonly quota: Quota;
}

/**
 * Raises this member's NOSPACE alarm through the log. Calls that are refused for want of room are
 * answered after that, so that their clients find the alarm. etcd proposes the alarm again for
 * every request that it refuses; here one proposal serves them all.
 */
export class NoSpaceAlarm {
  readonly #options: NoSpaceAlarmOptions;
  #isProposed = false;
  readonly #refused: (() => void)[] = [];

  constructor(options: NoSpaceAlarmOptions) {
    this.#options = options;
  }

  /** Proposes the alarm unless it is raised or on its way. */
  raise(): void {
    const { alarms, memberId, proposer } = this.#options;
    if (this.#isProposed || alarms.has(memberId, AlarmType.noSpace)) return;
    this.#warn();
    const request = encodeAlarmRequestToBytes({
      action: AlarmRequestAlarmAction.ACTIVATE,
      memberID: memberId,
      alarm: AlarmType.noSpace,
    });
    const refusal = proposer.proposeInternal(RequestField.alarm, request, this.#settled);
    this.#isProposed = refusal === null;
  }

  /** If the alarm is being raised, calls `answer` when that is done or given up; else at once. */
  afterRaise(answer: () => void): void {
    if (this.#isProposed) this.#refused.push(answer);
    else answer();
  }

  #warn(): void {
    const { logger, quota } = this.#options;
    const { configuredBytes, disk } = quota;
    const error = WIRE_ERRORS.noSpace.message;
    if (disk.isShort) {
      const { freeBytes } = disk;
      const fields = { "free-bytes": freeBytes, free: humanBytes(freeBytes), error };
      logger.log("warn", "disk is almost full; raising alarm", fields);
    } else {
      const size = humanBytes(configuredBytes);
      const fields = { "quota-size-bytes": configuredBytes, "quota-size": size, error };
      logger.log("warn", "message exceeded backend quota; raising alarm", fields);
    }
  }

  /**
   * To be called at the end of a proposal. If it failed, the next request without room proposes the
   * alarm again.
   */
  readonly #settled = (): void => {
    this.#isProposed = false;
    for (const answer of this.#refused.splice(0)) answer();
  };
}
