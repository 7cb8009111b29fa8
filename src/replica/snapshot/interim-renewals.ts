// Renews leases while a Raft snapshot is installed, which can outlast a lease on a slow disk. A
// follower only forwards renewals, so it needs neither its files nor its Raft group for them.

import {
  type ProcessPlatform,
  releaseResources,
  scopeResources,
} from "../../platform/sched/resources.ts";
import type { InterimRenewals } from "../../rpc/call.ts";
import { KeepAlives } from "../../service/lease/keep-alives.ts";
import { LeadershipCheck } from "../../service/lease/leadership-check.ts";
import { RemoteLeases } from "../../service/lease/remote-leases.ts";
import { proposalTimeoutMs } from "../../service/propose/proposer.ts";
import { isPageDamage } from "../../storage/bolt/pages/error.ts";
import type { MemberConfig } from "../config.ts";
import type { Replica } from "../replica.ts";

/**
 * Serves keep-alive streams from the memory of a `replica` that has stopped for an install. Its
 * last users and keys decide about permissions, as on any follower that lags. Returns null if the
 * streams have to wait for the next replica.
 */
export function interimRenewals(
  platform: ProcessPlatform,
  config: MemberConfig,
  replica: Replica,
): InterimRenewals | null {
  if (!canForward(replica) || !freezeUsers(replica)) return null;
  const { lessor, store } = replica;
  const { access, header, sink, proposer, keyReads, keyConsensus } = replica.service.shared;
  const { clock } = platform;
  const { electionTimeoutMs } = config;
  // A deposed leader may get a Raft snapshot before any other message of the new term.
  lessor.demote();
  const keeper = newKeeper(platform, config, replica);
  const resources = scopeResources(platform);
  const handler = new KeepAlives({
    clock,
    store,
    header,
    lessor,
    sink,
    access,
    proposer,
    keeper,
    memory: resources.memory.account("keepAlives"),
    scheduler: resources.scheduler,
    consensus: keyConsensus,
    reads: keyReads,
    leadership: new LeadershipCheck({ clock, lessor, consensus: keyConsensus, electionTimeoutMs }),
  });
  return {
    handler,
    admit: (call, bytes, start, end) => access.admit(call, bytes, start, end),
    stop: () => {
      keeper.stop();
      releaseResources(resources);
    },
  };
}

/** False if this member refuses renewals, or needs more than its cluster's leader for them. */
function canForward({ keySpace, service, authStore }: Replica): boolean {
  // A cluster that may not compact follows another one, whose leader keeps the leases.
  if (service.cluster.isRestricted || !keySpace.mayCompact) return false;
  return keySpace.storage.renewalCheck === null || !authStore.isEnabled;
}

/** Returns false if the users cannot be read. The install replaces such a database anyway. */
function freezeUsers({ authStore }: Replica): boolean {
  try {
    if (authStore.isEnabled) authStore.freeze();
    return true;
  } catch (error) {
    if (isPageDamage(error)) return false;
    throw error;
  }
}

/** The member hears of no election meanwhile, so it tries the next member after each failure. */
function newKeeper(
  platform: ProcessPlatform,
  { electionTimeoutMs }: MemberConfig,
  { membership, group, forks, start: { memberId } }: Replica,
): RemoteLeases {
  const others = membership
    .list()
    .map(({ id }) => id)
    .filter((id) => id !== memberId);
  let at = Math.max(0, others.indexOf(group.leader));
  return new RemoteLeases({
    platform,
    membership,
    memberId,
    electionTimeoutMs,
    timeoutMs: proposalTimeoutMs(electionTimeoutMs),
    leader: () => others[at] ?? 0n,
    onFailure: (id) => {
      if (id === others[at]) at = (at + 1) % others.length;
    },
    isPrimary: () => false,
    poolOf: () => undefined,
    historyFields: () => forks.historyFields(),
  });
}
