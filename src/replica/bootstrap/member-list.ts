import type { ClusterMember } from "../../state/membership/membership.ts";

/** What a member may say of another one; ids are texts by then. */
interface Told {
  readonly id?: unknown;
  readonly name?: unknown;
  readonly peerURLs?: unknown;
  readonly clientURLs?: unknown;
  readonly isLearner?: unknown;
}

/** Reads the JSON that `/members` answers; null for anything else. */
export function readMemberList(text: string): readonly ClusterMember[] | null {
  let list: unknown;
  try {
    // Ids go beyond 2^53.
    list = JSON.parse(text.replaceAll(/("id"\s*:\s*)(\d+)/gu, '$1"$2"'));
  } catch {
    return null;
  }
  if (!Array.isArray(list)) return null;
  const members = list.map((each) => memberOf(each as Told | null));
  return members.includes(null) ? null : (members as ClusterMember[]);
}

function memberOf(told: Told | null): ClusterMember | null {
  const id = told?.id;
  const peerUrls = textsOf(told?.peerURLs);
  if (typeof id !== "string" || !/^\d{1,20}$/u.test(id) || peerUrls.length === 0) return null;
  return {
    id: BigInt(id),
    name: typeof told?.name === "string" ? told.name : "",
    peerUrls: peerUrls.sort(),
    clientUrls: textsOf(told?.clientURLs),
    isLearner: told?.isLearner === true,
  };
}

function textsOf(value: unknown): string[] {
  return Array.isArray(value) ? value.filter((each) => typeof each === "string") : [];
}
