import type { HeadField } from "../../wire/http1/head.ts";
import { CAPABILITIES } from "../../proto/features.ts";

/** How a member introduces itself to the others. */
export interface Identity {
  readonly memberId: bigint;
  readonly clusterId: bigint;
  /** The version of etcd that this member speaks, as `3.7.1`. */
  readonly serverVersion: string;
  /** The oldest version that a peer may run. Default: OLDEST_CLUSTER_VERSION. */
  readonly oldestVersion?: string;
  /** The advertised peer URLs. */
  readonly peerUrls: readonly string[];
  /** The terms of its committed log. Its text goes into HISTORY_FIELD. */
  readonly history?: { toString(): string };
  /** The text for VOTERS_FIELD. */
  readonly voters?: () => string;
  /** The text for FAILOVER_FIELD. Without it, the member presents itself as etcd does. */
  readonly runId?: string;
  /** --leader-priority. Default: 0. */
  readonly leaderPriority?: number;
}

/** The oldest version that etcd accepts, whatever its own version. */
const OLDEST_CLUSTER_VERSION = "3.0.0";

/** Announces the features that this binary supports. etcd ignores the field and never sends it. */
export const CAPABILITIES_FIELD: HeadField = ["X-Skein-Capabilities", CAPABILITIES.join(",")];

/** In peer requests: the `TermHistory` of the sender. etcd ignores the field and never sends it. */
export const HISTORY_FIELD = "x-skein-history";

/**
 * Beside HISTORY_FIELD: the members that vote or have voted in the sender's cluster, except removed
 * ones, as hexadecimal ids with commas.
 */
export const VOTERS_FIELD = "x-skein-voters";

/** This keeps VOTERS_FIELD near 1 KiB. Without the field, a peer assumes that it has voted. */
const VOTERS_MAX = 64;

/** The value of VOTERS_FIELD. It needs no removed members: the sender never dials them. */
export function votersText(
  members: readonly { id: bigint; isLearner: boolean; isDemoted?: true }[],
): string {
  const voters = members.filter(({ isLearner, isDemoted }) => !isLearner || isDemoted === true);
  return voters.length > VOTERS_MAX ? "" : voters.map(({ id }) => id.toString(16)).join();
}

/** The ids in VOTERS_FIELD; null if the field is missing, empty or malformed. */
export function readVoters(fields: ReadonlyMap<string, string>): readonly bigint[] | null {
  const ids = (fields.get(VOTERS_FIELD) ?? "").split(",");
  return ids.every((id) => /^[0-9a-f]{1,16}$/u.test(id))
    ? ids.map((id) => BigInt(`0x${id}`))
    : null;
}

/** In peer requests: the sender's --leader-priority. etcd ignores the field and never sends it. */
const LEADER_PRIORITY_FIELD = "x-skein-leader-priority";

/** The number in LEADER_PRIORITY_FIELD; null if the field is missing or malformed. */
export function readLeaderPriority(fields: ReadonlyMap<string, string>): number | null {
  const text = fields.get(LEADER_PRIORITY_FIELD) ?? "";
  return /^-?\d{1,19}$/u.test(text) ? Number(text) : null;
}

/**
 * In peer requests and in the responses that open streams. It announces that the sender supports
 * fail-over: as a leader it takes numbered batches of proposals, and may be replaced early. The
 * value is a random id that changes with each opening of the replica. etcd never sends the field.
 */
export const FAILOVER_FIELD = "x-skein-failover";

/** The header fields that announce the support of fail-over; see FAILOVER_FIELD. */
export function failoverFields({ runId }: Identity): HeadField[] {
  return runId === undefined ? [] : [[FAILOVER_FIELD, runId]];
}

/** In the response to `/members` of a sharded cluster: its layout. */
export const LAYOUT_FIELD = "x-skein-shards";
/** The answer to a peer that would ignore that field. */
export const LAYOUT_REFUSAL = "etcd cannot join a sharded cluster";
/** In the response to `/members`, while `Membership.allowsOneLearner` holds. */
export const ONE_LEARNER_FIELD = "x-skein-one-learner";
/** In the response to `/members`, if the answering member encrypts its files. */
export const ENCRYPTED_FIELD = "x-skein-encrypted";

/** Why a peer that sent these header fields is refused while `features` are enabled, or null. */
export function capabilityRefusal(
  features: readonly string[],
  fields: ReadonlyMap<string, string>,
): string | null {
  if (features.length === 0) return null;
  const announced = fields.get("x-skein-capabilities")?.split(",") ?? [];
  const missing = features.find((name) => !announced.includes(name));
  if (missing === undefined) return null;
  return `feature ${missing} is enabled: every member must run a Skein version that supports it`;
}

/** Header fields that every request between members carries (`X-Etcd-Cluster-ID` and others). */
export function identityFields(identity: Identity): HeadField[] {
  return [
    ["X-Server-From", identity.memberId.toString(16)],
    ["X-Server-Version", identity.serverVersion],
    ["X-Min-Cluster-Version", identity.oldestVersion ?? OLDEST_CLUSTER_VERSION],
    ["X-Etcd-Cluster-ID", identity.clusterId.toString(16)],
    ["X-PeerURLs", identity.peerUrls.join(",")],
    CAPABILITIES_FIELD,
    [HISTORY_FIELD, String(identity.history ?? "")],
    [VOTERS_FIELD, identity.voters?.() ?? ""],
    [LEADER_PRIORITY_FIELD, String(identity.leaderPriority ?? 0)],
    ...failoverFields(identity),
  ];
}

/** The major and minor version; null if malformed. A missing version counts as 2.0.0. */
export function versionOf(text: string | undefined): readonly [number, number] | null {
  const match = /^(\d+)\.(\d+)\.\d+/u.exec(text ?? "2.0.0");
  return match === null ? null : [Number(match[1]), Number(match[2])];
}

/** Whether a caller with these versions may talk to us. */
export function isCompatible(
  { serverVersion: own, oldestVersion = OLDEST_CLUSTER_VERSION }: Identity,
  server: string | undefined,
  oldest: string | undefined,
): boolean {
  const mine = versionOf(own);
  const theirs = versionOf(server);
  const theirOldest = versionOf(oldest);
  const ours = versionOf(oldestVersion)!;
  if (mine === null || theirs === null || theirOldest === null) return false;
  return compare(theirs, ours) >= 0 && compare(theirOldest, mine) <= 0;
}

function compare(a: readonly [number, number], b: readonly [number, number]): number {
  return a[0] === b[0] ? a[1] - b[1] : a[0] - b[0];
}
