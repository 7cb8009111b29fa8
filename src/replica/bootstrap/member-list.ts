import type { PeerResponse } from "../../consensus/transport/http-client.ts";
import { ENCRYPTED_FIELD, LAYOUT_FIELD } from "../../consensus/transport/identity.ts";
import type { ClusterMember } from "../../state/membership/membership.ts";

/** An unvalidated element of `/members`, with its id converted to a string. */
interface MemberJson {
  readonly id?: unknown;
  readonly name?: unknown;
  readonly peerURLs?: unknown;
  readonly clientURLs?: unknown;
  readonly isLearner?: unknown;
  readonly isDemoted?: unknown;
}

/** A peer's answer to `/members`. */
export interface ReportedCluster {
  readonly clusterId: bigint;
  readonly members: readonly ClusterMember[];
  /** See `MembershipRules.layout`; empty without shards. */
  readonly layout: string;
  /** True if the answering member encrypts its files. */
  readonly isEncrypted: boolean;
}

/** Parses the answer to `/members`; null if it is malformed. */
export function readCluster({ fields, body }: PeerResponse): ReportedCluster | null {
  const id = fields.get("x-etcd-cluster-id") ?? "";
  const members = readMemberList(new TextDecoder().decode(body));
  if (members === null || !/^[0-9a-f]{1,16}$/u.test(id)) return null;
  const layout = fields.get(LAYOUT_FIELD) ?? "";
  return {
    clusterId: BigInt(`0x${id}`),
    members,
    layout,
    isEncrypted: fields.has(ENCRYPTED_FIELD),
  };
}

/** Parses the JSON response of `/members`; null if it is malformed. */
export function readMemberList(text: string): readonly ClusterMember[] | null {
  let list: unknown;
  try {
    // Ids go beyond 2^53.
    list = JSON.parse(text.replaceAll(/("id"[ \t\r\n]*:[ \t\r\n]*)(\d+)/gu, '$1"$2"'));
  } catch {
    return null;
  }
  if (!Array.isArray(list)) return null;
  const members = list.map((each) => memberOf(each as MemberJson | null));
  return members.includes(null) ? null : (members as ClusterMember[]);
}

function memberOf(reported: MemberJson | null): ClusterMember | null {
  const id = reported?.id;
  const peerUrls = textsOf(reported?.peerURLs);
  if (typeof id !== "string" || !/^\d{1,20}$/u.test(id) || peerUrls.length === 0) return null;
  return {
    id: BigInt(id),
    name: typeof reported?.name === "string" ? reported.name : "",
    peerUrls: peerUrls.sort(),
    clientUrls: textsOf(reported?.clientURLs),
    isLearner: reported?.isLearner === true,
    ...(reported?.isDemoted === true && { isDemoted: true }),
  };
}

function textsOf(value: unknown): string[] {
  return Array.isArray(value) ? value.filter((each) => typeof each === "string") : [];
}
