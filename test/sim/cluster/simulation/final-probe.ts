import {
  decodeHashKVResponse,
  decodeLeaseKeepAliveResponse,
  encodeHashKVRequestToBytes,
  encodeLeaseKeepAliveRequestToBytes,
} from "../../../../src/proto/gen/etcdserverpb.ts";
import type { SimMember } from "../../sim-member.ts";

/** Id of a lease that does not exist. */
const NO_LEASE = 1n << 40n;

/** The answers of a member at the end of a cluster simulation; null while there is none. */
export interface Answers {
  hash: string | null;
  /** Answer to a renewal of the lease that does not exist, in seconds. */
  ttl: number | null;
}

/**
 * Asks a member for its hash, which it knows by itself, and for a renewal, for which it must ask
 * the leader.
 */
export function probeMember(member: SimMember): Answers {
  const answers: Answers = { hash: null, ttl: null };
  const request = encodeHashKVRequestToBytes({ revision: 0 });
  member.call("Maintenance/HashKV", request, (outcome) => {
    answers.hash = outcome.ok
      ? String(decodeHashKVResponse(outcome.message, 0, outcome.message.length).hash)
      : outcome.text;
  });
  // A learner renews no leases.
  if (member.replica.service.cluster.isLearner) return Object.assign(answers, { ttl: 0 });
  const callId = member.open("Lease/LeaseKeepAlive", (bytes) => {
    answers.ttl = decodeLeaseKeepAliveResponse(bytes, 0, bytes.length).ttl;
    member.cancel(callId);
  });
  member.send(callId, encodeLeaseKeepAliveRequestToBytes({ id: NO_LEASE }));
  return answers;
}
