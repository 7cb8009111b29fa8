import type { Group } from "../../consensus/group/group.ts";
import type { ClusterConsensus } from "../../service/consensus.ts";

/** The service's view of the Raft group. `group` is a function because it is created later. */
export function consensusOf(group: () => Group): ClusterConsensus {
  return {
    scope: "cluster",
    propose: (data, hasPriority) => group().propose(data, hasPriority),
    proposeAsLeader: (data) => group().proposeAsLeader(data),
    withdraw: (matches) => group().withdraw(matches),
    readNow: () => group().readNow(),
    readIndex: () => group().readIndex(),
    ledMs: () => group().ledMs(),
    hasLeader: () => group().leader !== 0n,
    appliedTerm: () => group().appliedTerm,
    status: () => {
      const { leader, term, lastIndex, commitIndex, appliedIndex } = group();
      return { leader, term, lastIndex, commitIndex, appliedIndex };
    },
  };
}
