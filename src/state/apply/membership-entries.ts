import { applyChange, refusalOfChange } from "../membership/changes.ts";
import { decodeMemberContext, type Membership } from "../membership/membership.ts";
import { asV2, type ConfChange, ConfChangeType } from "../../raft/conf-change.ts";
import { decodeV1 } from "../../raft/conf-change-codec.ts";
import { type ConfState, type Entry, EntryType, NONE } from "../../raft/types.ts";
import type { Backend } from "../../storage/backend/backend.ts";
import { writeConfState } from "../../storage/schema/conf-state.ts";
import { removeMember, writeMember, writeSuccessor } from "../../storage/schema/members.ts";
import { compareVersions, parseVersion, type Version } from "../../storage/schema/version.ts";
import type { RequestError } from "../kv/errors.ts";
import { keepEtcdOut } from "./settings-entries.ts";

/** From this cluster version on, the leader checks that a promoted id is a known learner. */
const CHECKS_PROMOTIONS: Version = { major: 3, minor: 6 };

/** The state that membership changes read and write. */
export interface MembershipContext {
  readonly backend: Backend;
  readonly membership: Membership;
  /** Maximum number of learners (`--max-learners`). */
  readonly learnersMax: number;
  /** Reports the change to the Raft core; returns the configuration after it. */
  readonly applyConfChange: (change: ReturnType<typeof asV2>) => ConfState;
}

/**
 * Applies configuration change entries. Every member validates a change against the membership at
 * that log index, so all members reach the same decision.
 *
 * Invariant: every change is reported to the Raft core, a rejected one as a no-op.
 */
export class MembershipEntries {
  readonly #context: MembershipContext;

  constructor(context: MembershipContext) {
    this.#context = context;
  }

  /**
   * Applies one entry. Returns its request id and the reason for rejecting it, if any.
   * @throws Error for a joint change, which etcd never writes, or if the entry shows that this
   * member's membership has diverged from the cluster's.
   */
  apply(entry: Entry): { readonly id: bigint; readonly error: RequestError | null } {
    if (entry.type !== EntryType.confChange) {
      throw new Error(`entry ${entry.index} of the log is a joint change, which etcd never writes`);
    }
    const change = decodeV1(entry.data);
    const { backend, membership, learnersMax, applyConfChange } = this.#context;
    const error = refusalOfChange(membership, change, learnersMax);
    if (error === "memberNotFound") this.#requireKnownLearner(change);
    // etcd would remove the last voter, and panic.
    if (error === "notEnoughStarted") keepEtcdOut(this.#context, entry.index);
    if (error === null) this.#take(change);
    membership.changeIndex = entry.index;
    // A node id of 0 stands for no change.
    const confState = applyConfChange(asV2(error === null ? change : { ...change, nodeId: NONE }));
    writeConfState(backend, confState);
    return { id: change.id, error };
  }

  /**
   * A leader only promotes learners that it knows. If this member does not know the learner, it
   * rejected an addition that the others accepted, and would now compute a different quorum.
   */
  #requireKnownLearner({ nodeId, context }: ConfChange): void {
    const { membership, learnersMax } = this.#context;
    if (membership.isRemoved(nodeId) || decodeMemberContext(context)?.isPromote !== true) return;
    const version = parseVersion(membership.clusterVersion ?? "");
    if (version === null || compareVersions(version, CHECKS_PROMOTIONS) < 0) return;
    throw new Error(
      `the cluster promotes learner ${nodeId.toString(16)}, which this member does not know: ` +
        `its --max-learners (${learnersMax}) is below what the cluster had then. ` +
        "Remove this member, and add it again with the higher value.",
    );
  }

  #take(change: ConfChange): void {
    const { backend, membership } = this.#context;
    const { id, type, nodeId } = change;
    applyChange(membership, change);
    if (type !== ConfChangeType.removeNode) return writeMember(backend, membership.get(nodeId)!);
    // A change without a request id was made by `--force-new-cluster`.
    const isForced = id === 0n;
    removeMember(backend, nodeId, isForced);
    const successor = decodeMemberContext(change.context);
    if (successor !== null) {
      writeSuccessor(backend, nodeId, successor.id);
      membership.successors.add(successor.id);
    }
    if (isForced) membership.forceRemovedSinceStart.add(nodeId);
  }
}
