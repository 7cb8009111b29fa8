import {
  decodeDowngradeRequest,
  DowngradeRequestDowngradeAction as Action,
  encodeDowngradeResponseToBytes,
  type ResponseHeader,
} from "../../proto/gen/etcdserverpb.ts";
import { encodeDowngradeInfoSetRequestToBytes } from "../../proto/gen/membershippb.ts";
import { RequestField } from "../../proto/log-request.ts";
import { WIRE_ERRORS } from "../../rpc/errors.ts";
import type { CallId, ReplySink } from "../../rpc/rpc.ts";
import type { Membership } from "../../state/membership/membership.ts";
import {
  isPreviousMinor,
  OWN_VERSION,
  parseVersion,
  type Version,
  versionText,
} from "../../storage/schema/version.ts";
import type { ClusterConsensus } from "../consensus.ts";
import type { Proposer } from "../propose/proposer.ts";
import type { PendingReads } from "../reads.ts";

type Refusal = keyof typeof WIRE_ERRORS;

export interface DowngradesOptions {
  readonly membership: Membership;
  readonly consensus: Pick<ClusterConsensus, "scope" | "readNow">;
  readonly reads: Pick<PendingReads<"cluster">, "scope" | "add">;
  readonly proposer: Pick<Proposer, "proposeFor">;
  readonly sink: Pick<ReplySink, "reply" | "finish">;
  readonly header: () => ResponseHeader;
}

/**
 * The Downgrade RPC. It only records the target. The leader's version monitor then lowers the
 * cluster version, and each member migrates its own storage version.
 */
export class Downgrades {
  readonly #options: DowngradesOptions;

  constructor(options: DowngradesOptions) {
    this.#options = options;
  }

  /** Validates, enables or cancels a downgrade, after a linearizable read. */
  request(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const { action, version } = decodeDowngradeRequest(bytes, start, end);
    const target = parseVersion(version) ?? parseVersion(`${version}.0`);
    if (action === Action.CANCEL) {
      this.#afterRead(callId, () => {
        // As in etcd, cancelling succeeds even if no downgrade is enabled.
        if (this.#options.membership.downgradeTarget === null) this.#answer(callId, null);
        else this.#propose(callId, "");
      });
    } else if (action !== Action.VALIDATE && action !== Action.ENABLE) {
      this.#answer(callId, "downgradeActionUnknown");
    } else if (target === null) {
      this.#answer(callId, "downgradeVersionFormat");
    } else {
      this.#afterRead(callId, () => {
        const refusal = this.#validate(target);
        if (refusal !== null || action === Action.VALIDATE) this.#answer(callId, refusal);
        else this.#propose(callId, versionText(target));
      });
    }
  }

  #validate(target: Version): Refusal | null {
    const { clusterVersion, downgradeTarget, features } = this.#options.membership;
    const present = parseVersion(clusterVersion ?? "");
    if (present === null) return "clusterVersionUnavailable";
    if (!isPreviousMinor(target, present)) return "downgradeTargetInvalid";
    if (downgradeTarget !== null) return "downgradeInProgress";
    // etcd accepts this target, and its leader then never lowers the cluster version.
    if (!isPreviousMinor(target, OWN_VERSION)) return "downgradeTooFar";
    return features.length > 0 ? "downgradeWithFeatures" : null;
  }

  #propose(callId: CallId, ver: string): void {
    const { proposer } = this.#options;
    const request = encodeDowngradeInfoSetRequestToBytes({ enabled: ver !== "", ver });
    const done = (error: Refusal | null): void => this.#answer(callId, error);
    const refusal = proposer.proposeFor({ callId }, RequestField.downgradeInfoSet, request, done);
    if (refusal !== null) done(refusal);
  }

  #afterRead(callId: CallId, run: () => void): void {
    const { consensus, reads } = this.#options;
    if (consensus.readNow()) run();
    else reads.add(run, () => this.#answer(callId, "timeout"), callId);
  }

  #answer(callId: CallId, refusal: Refusal | null): void {
    const { sink, header, membership } = this.#options;
    if (refusal !== null) {
      sink.finish(callId, WIRE_ERRORS[refusal].code, WIRE_ERRORS[refusal].message);
      return;
    }
    const version = (membership.clusterVersion ?? "").split(".", 2).join(".");
    const response = encodeDowngradeResponseToBytes({ header: header(), version });
    sink.reply(callId, response, 0, response.length);
  }
}
