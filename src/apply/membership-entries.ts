import { assert } from "../base/assert.ts";
import { changedMember, decodeMemberContext, type Membership } from "../cluster/membership.ts";
import { asV2, type ConfChange, ConfChangeType } from "../raft/conf-change.ts";
import { decodeV1 } from "../raft/conf-change-codec.ts";
import { type ConfState, type Entry, EntryType, NONE } from "../raft/types.ts";
import type { Backend } from "../storage/backend/backend.ts";
import { writeConfState } from "../storage/schema/conf-state.ts";
import { removeMember, writeMember } from "../storage/schema/members.ts";
import type { RequestError } from "./errors.ts";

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
   * @throws Error for an entry that no etcd writes.
   */
  apply(entry: Entry): { readonly id: bigint; readonly error: RequestError | null } {
    if (entry.type !== EntryType.confChange) {
      throw new Error(`entry ${entry.index} of the log is a joint change, which etcd has not`);
    }
    const change = decodeV1(entry.data);
    const { backend, membership, applyConfChange } = this.#context;
    const error = this.#refusalOf(change);
    if (error === null) this.#take(change);
    membership.changeIndex = entry.index;
    // A node id of 0 stands for no change.
    const confState = applyConfChange(asV2(error === null ? change : { ...change, nodeId: NONE }));
    writeConfState(backend, confState);
    return { id: change.id, error };
  }

  #refusalOf({ type, nodeId, context }: ConfChange): RequestError | null {
    const { membership, learnersMax } = this.#context;
    if (membership.isRemoved(nodeId)) return "memberNotFound";
    const present = membership.get(nodeId);
    if (type === ConfChangeType.removeNode) {
      if (present === undefined) return "memberNotFound";
      // Two removals may have passed their checks at once. etcd would stop here, at every start.
      return membership.isOnlyVoter(nodeId) ? "notEnoughStarted" : null;
    }
    const wanted = decodeMemberContext(context);
    assert(wanted !== null && wanted.id === nodeId, "a change of membership names another member");
    if (wanted.isPromote) {
      if (present === undefined) return "memberNotFound";
      return present.isLearner ? null : "memberNotLearner";
    }
    const isUpdate = type === ConfChangeType.updateNode;
    if (isUpdate && present === undefined) return "memberNotFound";
    if (!isUpdate && present !== undefined) return "memberExists";
    const others = membership.list().filter(({ id }) => id !== nodeId);
    const taken = new Set(others.flatMap(({ peerUrls }) => peerUrls));
    if (wanted.peerUrls.some((url) => taken.has(url))) return "peerUrlExists";
    const learners = others.filter(({ isLearner }) => isLearner).length;
    return wanted.isLearner && !isUpdate && learners >= learnersMax ? "tooManyLearners" : null;
  }

  #take({ id, type, nodeId, context }: ConfChange): void {
    const { backend, membership } = this.#context;
    if (type === ConfChangeType.removeNode) {
      membership.remove(nodeId);
      // A change without a request id was made by `--force-new-cluster`.
      removeMember(backend, nodeId, id === 0n);
      return;
    }
    membership.add(changedMember(membership.get(nodeId), decodeMemberContext(context)!));
    writeMember(backend, membership.get(nodeId)!);
  }
}
