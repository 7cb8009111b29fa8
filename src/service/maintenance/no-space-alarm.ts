import { RequestField } from "../../proto/log-request.ts";
import type { Quota } from "../../state/apply/quota.ts";
import { humanBytes } from "../../base/units.ts";
import { AlarmType, type Alarms } from "../../state/membership/alarms.ts";
import type { Logger } from "../../platform/logger.ts";
import {
  AlarmRequestAlarmAction,
  encodeAlarmRequestToBytes,
} from "../../proto/gen/etcdserverpb.ts";
import { WIRE_ERRORS } from "../../rpc/errors.ts";
import { NO_REFUSALS, type Refusal } from "../../rpc/refusal.ts";
import type { Proposer } from "../propose/proposer.ts";

/** The reason of a member whose disk is almost full. */
export const DISK_FULL: Refusal = {
  name: "DISK_FULL",
  message: WIRE_ERRORS.diskFull.message.replace("skein: ", ""),
  refusesReads: false,
};

export interface NoSpaceAlarmOptions {
  readonly alarms: Alarms;
  readonly memberId: bigint;
  readonly proposer: Proposer;
  readonly logger: Logger;
  readonly quota: Quota;
}

/**
 * Raises this member's NOSPACE alarm through the log. Calls that exceed the quota are refused only
 * afterwards, so that their clients can see the alarm. etcd proposes the alarm for every refused
 * request; here they share one proposal.
 */
export class NoSpaceAlarm {
  readonly #options: NoSpaceAlarmOptions;
  #isProposed = false;
  readonly #refused: (() => void)[] = [];

  constructor(options: NoSpaceAlarmOptions) {
    this.#options = options;
  }

  /** Fails a request that `Quota.admits` refused. Low disk space raises no alarm. */
  refuse(fail: (error: "diskFull" | "noSpace") => void): void {
    if (this.#options.quota.refusesForDisk) return fail("diskFull");
    this.raise();
    if (this.#isProposed) this.#refused.push(() => fail("noSpace"));
    else fail("noSpace");
  }

  /** Reports low disk space, for which there is no alarm. */
  refusals(): readonly Refusal[] {
    return this.#options.quota.disk.isShort ? [DISK_FULL] : NO_REFUSALS;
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

  #warn(): void {
    const { logger, quota } = this.#options;
    logger.log("warn", "message exceeded backend quota; raising alarm", {
      "quota-size-bytes": quota.configuredBytes,
      "quota-size": humanBytes(quota.configuredBytes),
      error: WIRE_ERRORS.noSpace.message,
    });
  }

  /** Runs when the proposal ends. If it failed, the next request over quota proposes it again. */
  readonly #settled = (): void => {
    this.#isProposed = false;
    for (const answer of this.#refused.splice(0)) answer();
  };
}
