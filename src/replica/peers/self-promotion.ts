import type { Platform } from "../../platform/platform.ts";
import { ConfChangeType } from "../../raft/conf-change.ts";
import type { Service } from "../../service/service.ts";
import { encodePromoteContext, type Membership } from "../../state/membership/membership.ts";
import type { MemberConfig } from "../config.ts";
import { replacesVoter } from "../repair/replacement-id.ts";

export interface SelfPromotionOptions {
  readonly platform: Platform;
  readonly config: MemberConfig;
  readonly memberId: bigint;
  readonly membership: Membership;
  readonly service: () => Service;
}

/**
 * Proposes this learner's own promotion: with --learner-auto-promote, or after a repair has
 * replaced a voter. A learner has caught up if it applies a read index within an election timeout.
 */
export class SelfPromotion {
  readonly #options: SelfPromotionOptions;
  #phase: "idle" | "trying" | "over";

  constructor(options: SelfPromotionOptions) {
    const { config, memberId } = options;
    this.#options = options;
    this.#phase = config.learnerAutoPromote || replacesVoter(memberId) ? "idle" : "over";
  }

  /** To be called once a tick. */
  tick(): void {
    const { membership, memberId } = this.#options;
    // A member that has just joined is unknown until it applies its own addition.
    if (this.#phase !== "idle" || membership.get(memberId) === undefined) return;
    if (this.#isEligible()) return this.#try();
    // A voter becomes a learner only by a demotion, which this member must not undo.
    this.#phase = "over";
  }

  #isEligible(): boolean {
    const own = this.#options.membership.get(this.#options.memberId);
    return own?.isLearner === true && own.isDemoted !== true;
  }

  #try(): void {
    const { platform, config, memberId: nodeId } = this.#options;
    const { clusterReads: reads, proposer } = this.#options.service();
    const endMs = platform.clock.monotonicMs() + config.electionTimeoutMs;
    const done = (): void => void (this.#phase = "idle");
    this.#phase = "trying";
    reads.add(() => {
      if (platform.clock.monotonicMs() > endMs || !this.#isEligible()) return done();
      platform.logger.log("info", "this learner has caught up, and proposes its promotion");
      const context = encodePromoteContext(nodeId);
      proposer.proposeChange({ type: ConfChangeType.addNode, nodeId, context }, done);
    }, done);
  }
}
