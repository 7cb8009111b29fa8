/** Asks the running members which features they support. */
import type { PeerResponse } from "../../consensus/transport/http-client.ts";
import { CAPABILITIES } from "../../proto/features.ts";
import {
  createMemberReport,
  decodeMemberReport,
  type MemberReport,
} from "../../proto/gen/skeinpb.ts";
import { ProtoError } from "../../proto/wire.ts";
import type { Membership } from "../../state/membership/membership.ts";
import { pollPeers } from "../cluster/peer-poll.ts";

/** The peer route that returns a member's own report. etcd answers 404. */
export const FEATURES_PATH = "/skein/features";

/** The report of the local member `id`. For `keepsEtcdOut`, see `Replica.keepsEtcdOut`. */
export function ownReport(id: bigint, membership: Membership, keepsEtcdOut = true): MemberReport {
  return {
    id,
    name: membership.get(id)?.name ?? "",
    reachable: true,
    capabilities: [...CAPABILITIES],
    enabled: [...membership.features],
    keepsEtcdOut,
  };
}

/**
 * Collects a report for every member, learners included, in id order. Nothing is cached, because a
 * member can be restarted with another binary at any time. `done` may be called synchronously.
 */
export function pollMembers(
  platform: Parameters<typeof pollPeers>[0],
  ownId: bigint,
  membership: Membership,
  done: (reports: MemberReport[]) => void,
  keepsEtcdOut = true,
): void {
  const members = membership.list();
  const reports = members.map(({ id, name }) =>
    id === ownId ? ownReport(id, membership, keepsEtcdOut) : { ...createMemberReport(), id, name },
  );
  const onResponse = (at: number, response: PeerResponse | null): void => {
    reports[at] = updatedReport(reports[at]!, response);
  };
  const path = FEATURES_PATH;
  pollPeers(platform, { path, members, ownId, onResponse, done: () => done(reports) });
}

function updatedReport(known: MemberReport, response: PeerResponse | null): MemberReport {
  if (response?.status === 404) return { ...known, reachable: true };
  if (response?.status !== 200) return known;
  try {
    const report = decodeMemberReport(response.body, 0, response.body.length);
    // Another member may be listening at this URL.
    return report.id === known.id ? report : known;
  } catch (error) {
    if (error instanceof ProtoError) return known;
    throw error;
  }
}
