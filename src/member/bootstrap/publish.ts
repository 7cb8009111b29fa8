import { BOOTSTRAP_TERM } from "../../consensus/group/term-history.ts";
import { RETRY_MS } from "../../platform/sched/retry.ts";
import {
  encodeClusterMemberAttrSetRequestToBytes,
  encodeClusterVersionSetRequestToBytes,
} from "../../proto/gen/membershippb.ts";
import { RequestField } from "../../proto/log-request.ts";
import { versionText } from "../../storage/schema/version.ts";
import { versionCeiling } from "../../replica/peers/version-monitor.ts";
import type { MemberConfig } from "../../replica/config.ts";
import type { Routine, Steps } from "../../replica/repair/routine.ts";
import type { Replica } from "../../replica/replica.ts";

/**
 * Publishes the member's name and client URLs through the log, as etcd does at each start. Starts
 * over if a Raft snapshot replaces the replica of `host`. `boundUrls` are the client URLs as bound.
 */
export function* publish(
  routine: Routine,
  host: { readonly isOpen: boolean; readonly replica: Replica },
  config: MemberConfig,
  boundUrls: readonly string[],
): Steps<void> {
  const urls = config.advertiseClientUrls;
  // No client can connect to port 0, so the ports that the system chose are advertised instead.
  const isChosen = urls.some(({ address }) => address.kind === "tcp" && address.port === 0);
  const clientUrls = isChosen ? [...boundUrls] : urls.map(({ text }) => text);
  for (;;) {
    yield* routine.until(
      () => host.isOpen && (canPublish(host.replica) || isStranded(host.replica)),
    );
    const { replica } = host;
    if (isStranded(replica)) return;
    const { service, membership, start } = replica;
    const attributes = encodeClusterMemberAttrSetRequestToBytes({
      memberID: start.memberId,
      memberAttributes: { name: config.name, clientUrls },
    });
    yield* propose(routine, replica, RequestField.clusterMemberAttrSet, attributes);
    if (replica.isInstallingSnapshot) continue;
    // In a larger cluster the leader's `VersionMonitor` sets the version.
    if (membership.list().length !== 1 || membership.clusterVersion !== null) return;
    const ver = versionText(versionCeiling(config, null));
    const version = encodeClusterVersionSetRequestToBytes({ ver });
    yield* propose(routine, replica, RequestField.clusterVersionSet, version);
    if (!replica.isInstallingSnapshot) return service.tick(null);
  }
}

/** The member's own log must show that it has run before its peers can say so. */
function canPublish({ isReady, group }: Replica): boolean {
  return isReady && group.appliedTerm > BOOTSTRAP_TERM;
}

/**
 * True if the member has served before, and a fork leaves it without a quorum. It then serves like
 * any member without a leader, so that an operator can read its data and save a snapshot.
 */
function isStranded({ forks, membership, start }: Replica): boolean {
  return forks.isOutnumbered && (membership.get(start.memberId)?.clientUrls.length ?? 0) > 0;
}

/** Retries a proposal until it is applied, or until a Raft snapshot replaces the replica. */
function* propose(
  routine: Routine,
  replica: Replica,
  field: RequestField,
  bytes: Uint8Array,
): Steps<void> {
  let isOver = false;
  const attempt = (): void => {
    if (isOver) return;
    const refusal = replica.service.proposer.proposeInternal(field, bytes, (error) => {
      isOver ||= error === null;
      // A slow disk may take longer than the time limit for clients.
      if (error === "timeout") attempt();
    });
    // A member that is far behind refuses proposals for now.
    if (refusal !== null) replica.clock.startTimer(RETRY_MS.unavailable, attempt);
  };
  attempt();
  try {
    yield* routine.until(() => isOver || replica.isInstallingSnapshot || isStranded(replica));
  } finally {
    isOver = true;
  }
}
