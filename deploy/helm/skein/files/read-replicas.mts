/**
 * What the chart decides about read replicas: learners that serve reads, and are never promoted.
 *
 * Invariant: every member has the same `--max-learners`, whatever the number of read replicas is.
 */
import type { Member } from "./member.mts";

/**
 * The `--max-learners` of every member, also without read replicas. It has room for the most read
 * replicas that the chart allows (50), and for all of its voters (9) to rejoin beside them.
 *
 * It must never fall. A member with a lower limit does not start while the learners exist. Even
 * after they have left, it would reject their additions when it replays the log.
 */
export const LEARNERS_MAX = 64;

/** The server's flags about learners. Without read replicas, the operator may set the limit. */
export function learnerFlags(isReadReplica: boolean, env: NodeJS.ProcessEnv): string[] {
  // A later flag overrides this one, but the server refuses a flag beside its variable.
  const limit = "ETCD_MAX_LEARNERS" in env ? [] : [`--max-learners=${LEARNERS_MAX}`];
  return isReadReplica ? [...limit, "--learner-reads"] : limit;
}

/**
 * The voters that may reject a further learner which the others accept, and so would disagree with
 * them about the members.
 * @param metricsOf Returns the text of a pod's `/metrics`, or null if it does not answer.
 */
export async function votersWithoutRoom(
  members: readonly Member[],
  metricsOf: (pod: string) => Promise<string | null>,
): Promise<string[]> {
  // The first read replica has checked all voters, so an absent voter holds up no later one.
  const wereChecked = members.some(({ role }) => role === "read replica");
  const voters = members.filter(({ role }) => role === "voter").map(({ pod }) => pod);
  const answers = await Promise.all(voters.map(metricsOf));
  const hasRoom = (metrics: string | null): boolean =>
    metrics === null
      ? wereChecked
      : metrics.split("\n").includes(`skein_server_max_learners ${LEARNERS_MAX}`);
  return voters.filter((_, at) => !hasRoom(answers[at]!)).toSorted();
}

/** The read replicas whose pods are not among `wanted`. */
export function surplusReplicas(members: readonly Member[], wanted: readonly string[]): Member[] {
  return members.filter(({ role, pod }) => role === "read replica" && !wanted.includes(pod));
}

/** The members that a scale-down to the voters `kept` removes. Read replicas are never among them. */
export function surplusVoters(members: readonly Member[], kept: readonly string[]): Member[] {
  return members.filter(({ role, pod }) => role !== "read replica" && !kept.includes(pod));
}
