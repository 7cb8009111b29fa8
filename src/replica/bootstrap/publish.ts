import type { Clock } from "../../platform/clock.ts";
import {
  encodeClusterMemberAttrSetRequestToBytes,
  encodeClusterVersionSetRequestToBytes,
} from "../../proto/gen/membershippb.ts";
import { type Proposer, RequestField } from "../../service/propose/proposer.ts";
import { versionText } from "../../storage/schema/version.ts";
import { versionCeiling } from "../peers/version-monitor.ts";
import type { MemberConfig } from "../config.ts";
import type { Replica } from "../replica.ts";

/** How long a proposal that was refused waits before it is repeated. */
const PROPOSE_AGAIN_MS = 100;

/** How the start of a member waits. */
export interface Waiting {
  readonly clock: Clock;
  /** Resolves with true when the condition holds, or with false if the replica is replaced. */
  readonly until: (condition: () => boolean) => Promise<boolean>;
}

/** Publishes the member's name and client URLs through the log, as etcd does at each start. */
export async function publish(
  { service, membership, start }: Replica,
  config: MemberConfig,
  clientUrls: readonly string[],
  waiting: Waiting,
): Promise<void> {
  const attributes = encodeClusterMemberAttrSetRequestToBytes({
    memberID: start.memberId,
    memberAttributes: { name: config.name, clientUrls: [...clientUrls] },
  });
  const { proposer } = service;
  const { clusterMemberAttrSet, clusterVersionSet } = RequestField;
  if (!(await propose(proposer, clusterMemberAttrSet, attributes, waiting))) return;
  // In a larger cluster the leader's `VersionMonitor` sets the version.
  const isAlone = membership.list().length === 1;
  if (!isAlone || membership.clusterVersion !== null) return;
  const ver = versionText(versionCeiling(config, null));
  const version = encodeClusterVersionSetRequestToBytes({ ver });
  await propose(proposer, clusterVersionSet, version, waiting);
  service.tick();
}

/** Retries a proposal until it is applied. Returns false if the replica is replaced first. */
async function propose(
  proposer: Proposer,
  field: RequestField,
  bytes: Uint8Array,
  { clock, until }: Waiting,
): Promise<boolean> {
  let isOver = false;
  const attempt = (): void => {
    if (isOver) return;
    const refusal = proposer.proposeInternal(field, bytes, (error) => {
      isOver ||= error === null;
      // A slow disk may take longer than the time limit for clients.
      if (error === "timeout") attempt();
    });
    // A member that is far behind refuses proposals for now.
    if (refusal !== null) clock.startTimer(PROPOSE_AGAIN_MS, attempt);
  };
  attempt();
  try {
    return await until(() => isOver);
  } finally {
    isOver = true;
  }
}
