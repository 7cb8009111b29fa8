import { applyChange, refusalOfChange } from "../membership/changes.ts";
import { decodeMemberContext, type Membership } from "../membership/membership.ts";
import { asV2, type ConfChange, ConfChangeType } from "../../raft/conf-change.ts";
import { decodeV1 } from "../../raft/conf-change-codec.ts";
import { type ConfState, type Entry, EntryType, NONE } from "../../raft/types.ts";
import type { Backend } from "../../storage/backend/backend.ts";
import { writeConfState } from "../../storage/schema/conf-state.ts";
import { removeMember, writeMember } from "../../storage/schema/members.ts";
import { compareVersions, parseVersion, type Version } from "../../storage/schema/version.ts";
import type { RequestError } from "../kv/errors.ts";

/** Before this version, some releases of etcd propose the promotion of any id. */
const CHECKS_PROMOTIONS: Version = { major: 3, minor: 6 };

/** What changes of membership need. */
export interface MembershipContext {
  readonly backend: Backend;
  readonly membership: Membership;
  /** Most learners that a cluster may have. */
  readonly learnersMax: number;
  /** Reports the change to the Raft core; returns the configuration after it. */
  readonly applyConfChange: (change: ReturnType<typeof asV2>) => ConfState;
}

/**
 * Configuration entries. Each member judges them by the membership at that point of the log, so all
 * decide alike. A refused one changes nothing, and the Raft core is told that it is done with.
 */
export class MembershipEntries {
  readonly #context: MembershipContext;

  constructor(context: MembershipContext) {
    this.#context = context;
  }

  /**
   * Applies the change of a configuration entry: the id of its request, and why it was refused.
   * @throws Error for an entry that no etcd writes, or that shows the others to have other members.
   */
  apply(entry: Entry): { readonly id: bigint; readonly error: RequestError | null } {
    if (entry.type !== EntryType.confChange) {
      throw new Error(`entry ${entry.index} of the log is a joint change, which etcd has not`);
    }
    const change = decodeV1(entry.data);
    const { backend, membership, learnersMax, applyConfChange } = this.#context;
    const error = refusalOfChange(membership, change, learnersMax);
    if (error === "memberNotFound") this.#requireKnownLearner(change);
    if (error === null) this.#take(change);
    membership.changeIndex = entry.index;
    // A node id of 0 stands for no change.
    const confState = applyConfChange(asV2(error === null ? change : { ...change, nodeId: NONE }));
    writeConfState(backend, confState);
    return { id: change.id, error };
  }

  /**
   * A leader promotes only learners that it knows. So if this member never had that one, it has
   * refused what the others took, and from now on would count another majority than they do.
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
    // A change without a request id was made by `--force-new-cluster`.
    if (type === ConfChangeType.removeNode) removeMember(backend, nodeId, id === 0n);
    else writeMember(backend, membership.get(nodeId)!);
  }
}
