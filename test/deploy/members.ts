/** Member lists for the tests of the chart's decisions. */
import type { Member, Role } from "../../deploy/helm/skein/files/member.mts";

const ROLES: Record<string, Role> = { v: "voter", r: "read replica" };

/** A member that has started. The pod `v0` is a voter's, `r0` a read replica's, others foreign. */
export function memberOf(pod: string, state: Partial<Member> = {}): Member {
  const role = ROLES[pod[0]!] ?? "foreign";
  const isLearner = role === "read replica";
  return { id: pod, peerUrl: `http://${pod}`, pod, role, isLearner, hasStarted: true, ...state };
}
