import { hasV2Store } from "../../base/old-etcd.ts";
import { type ConfState, NO_CONF_STATE } from "../../raft/types.ts";
import { UNDECIDED_VERSION } from "./emulated-version.ts";

/** One member of the cluster as every member knows it. */
export interface ClusterMember {
  readonly id: bigint;
  readonly name: string;
  /** In the order of the log entry: MemberAdd sorts them, MemberUpdate does not. */
  readonly peerUrls: readonly string[];
  /** Empty until the member published itself. */
  readonly clientUrls: readonly string[];
  readonly isLearner: boolean;
  /** Set for a learner that was a voter. It is never promoted automatically. */
  readonly isDemoted?: true;
}

/** The membership as stored in the backend. */
export interface StoredMembership {
  readonly members: readonly ClusterMember[];
  readonly removed: readonly bigint[];
  readonly clusterVersion: string | null;
}

/**
 * The rules of membership that depend on the key space. Only shards change them
 * (docs/design/shards.md#placement).
 */
export interface MembershipRules {
  /** What a joining member must know about the key space, in one line; empty if nothing. */
  readonly layout: string;
  /** True if the cluster chooses its voters itself. It may demote them, and learners serve all. */
  readonly choosesVoters: boolean;
  /** False if some keys would lose their quorum with member `id`, counting only usable members. */
  canLose(id: bigint, isUsable: (other: bigint) => boolean): boolean;
}

/**
 * The replicated cluster membership.
 *
 * Invariant: after `restore`, only applied entries change it.
 * Invariant: no applied change re-adds a removed id or leaves the cluster without a voter.
 */
export class Membership {
  readonly #members = new Map<bigint, ClusterMember>();
  readonly #removed = new Set<bigint>();
  /** The members whose removal by `--force-new-cluster` was applied since the start. */
  readonly forceRemovedSinceStart = new Set<bigint>();
  /** The new ids that members have named when they removed themselves to rejoin. */
  readonly successors = new Set<bigint>();
  /** Major and minor with patch 0, as `3.7.0`; null before it is decided. */
  clusterVersion: string | null = null;
  /** The target of the enabled downgrade, as `3.6.0`; null if none is enabled. */
  downgradeTarget: string | null = null;
  /** Index of the last entry that changed the membership; 0 when there was none since the start. */
  changeIndex = 0;
  /** The enabled Skein features, which every member must support. Empty in the default mode. */
  features: readonly string[] = [];
  /** Index of the last applied entry that etcd cannot replay; 0 if the recent log has none. */
  unreplayableIndex = 0;
  /** Index of the entry that lowered the cluster version, or a later one; 0 if there is none. */
  downgradeIndex = 0;
  /** Index of the last applied entry that only an old etcd can apply; 0 if none is in memory. */
  oldEntryIndex = 0;
  /**
   * Index of the entry after which this start bumps the revision, or 0. A later start needs no such
   * barrier, because `RecentLog` never offers the first of the applied entries.
   */
  bumpIndex = 0;
  /** True while a federation has another cluster or a witness, and so cannot be disabled. */
  hasOtherClusters = false;
  rules: MembershipRules = { layout: "", choosesVoters: false, canLose: () => true };
  #hasLearners = false;

  /**
   * A follower that lacks this entry needs a Raft snapshot; 0 if there is no such entry. With all
   * features disabled the follower may be etcd, which cannot replay a settings entry.
   * After a downgrade, the older etcd panics on the entry that set the higher cluster version.
   * The bump of a forced start is only in the database.
   */
  get replayBarrier(): number {
    return Math.max(this.etcdBarrier, this.oldEntryIndex, this.bumpIndex);
  }

  /** The database keeps etcd out until a snapshot of the log covers this index, which may be 0. */
  get etcdBarrier(): number {
    return Math.max(this.downgradeIndex, this.features.length === 0 ? this.unreplayableIndex : 0);
  }

  /**
   * True while etcd 3.5 may be a member, or may take over a directory. It refuses a second learner
   * whatever its flags are, also when it replays the log. So all members must refuse that learner.
   */
  get allowsOneLearner(): boolean {
    const { clusterVersion, features, rules } = this;
    if (clusterVersion === null || clusterVersion === UNDECIDED_VERSION) return false;
    return hasV2Store(clusterVersion) && features.length === 0 && !rules.choosesVoters;
  }

  /** True if any member is a learner. Cached, because a lookup by id is too slow per request. */
  get hasLearners(): boolean {
    return this.#hasLearners;
  }

  /** Loads the stored membership at startup. */
  restore({ members, removed, clusterVersion }: StoredMembership): void {
    for (const id of removed) this.remove(id);
    for (const member of members) this.add(member);
    this.clusterVersion = clusterVersion;
  }

  /** Adds `member`, or replaces the member with the same id. */
  add(member: ClusterMember): void {
    this.#members.set(member.id, member);
    this.#updateHasLearners();
  }

  /** Removes a member. Its id can never be used again. */
  remove(id: bigint): void {
    this.#members.delete(id);
    this.#removed.add(id);
    this.#updateHasLearners();
  }

  #updateHasLearners(): void {
    this.#hasLearners = [...this.#members.values()].some(({ isLearner }) => isLearner);
  }

  isRemoved(id: bigint): boolean {
    return this.#removed.has(id);
  }

  /** Ids of removed members, ascending. */
  get removed(): readonly bigint[] {
    return [...this.#removed].sort((a, b) => (a < b ? -1 : 1));
  }

  /** Sets the attributes that a member has published; unknown ids are ignored. */
  publish(id: bigint, name: string, clientUrls: readonly string[]): void {
    const member = this.#members.get(id);
    if (member !== undefined) this.#members.set(id, { ...member, name, clientUrls });
  }

  get(id: bigint): ClusterMember | undefined {
    return this.#members.get(id);
  }

  /** True when the cluster would have no voter without member `id`. */
  isOnlyVoter(id: bigint): boolean {
    const { voters } = this.confState();
    return voters.length === 1 && voters[0] === id;
  }

  /** The Raft configuration. It is never joint, because etcd changes one member at a time. */
  confState(): ConfState {
    const ids = (isLearner: boolean): bigint[] =>
      this.list()
        .filter((member) => member.isLearner === isLearner)
        .map(({ id }) => id);
    return { ...NO_CONF_STATE, voters: ids(false), learners: ids(true) };
  }

  /** All members, by id ascending. */
  list(): ClusterMember[] {
    return [...this.#members.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
  }
}

/** The member, as the entry of a configuration change describes it. */
export interface MemberContext extends ClusterMember {
  /** Promotes the learner with this id. The other fields are then ignored. */
  readonly isPromote: boolean;
  /**
   * Demotes the voter with this id. The other fields are then ignored. The limit is that of the
   * proposer, so that members with different flags cannot disagree about the voters.
   */
  readonly demotion?: { readonly learnersMax: number };
}

/**
 * Encodes the context of a configuration change as etcd does: JSON that omits empty fields except
 * the peer URLs. The id is formatted by hand because it can exceed 2^53.
 */
export function encodeMemberContext(member: ClusterMember): Uint8Array {
  const rest = JSON.stringify({
    peerURLs: member.peerUrls,
    isLearner: member.isLearner || undefined,
    isDemoted: member.isDemoted,
    name: member.name || undefined,
    clientURLs: member.clientUrls.length > 0 ? member.clientUrls : undefined,
  });
  return new TextEncoder().encode(`{"id":${member.id},${escapeAsGo(rest.slice(1))}`);
}

/** The context of the change that makes the learner `id` a voter. */
export function encodePromoteContext(id: bigint): Uint8Array {
  return new TextEncoder().encode(`{"id":${id},"peerURLs":null,"isPromote":true}`);
}

/** The context of the change that makes the voter `id` a learner. */
export function encodeDemoteContext(id: bigint, learnersMax: number): Uint8Array {
  const demotion = JSON.stringify({ learnersMax });
  return new TextEncoder().encode(`{"id":${id},"peerURLs":null,"demotion":${demotion}}`);
}

/** Go's JSON encoder escapes these three in strings, and they occur nowhere else. */
function escapeAsGo(json: string): string {
  return json.replace(/[<>&]/gu, (c) => `\\u00${c.charCodeAt(0).toString(16)}`);
}

/** Reads a member context; null when it is not one. */
export function decodeMemberContext(context: Uint8Array): MemberContext | null {
  const text = new TextDecoder().decode(context);
  const id = /"id"[ \t\r\n]*:[ \t\r\n]*(\d+)/u.exec(text)?.[1];
  if (id === undefined) return null;
  try {
    const parsed = JSON.parse(text.replace(/("id"[ \t\r\n]*:[ \t\r\n]*)\d+/u, "$10")) as {
      peerURLs?: string[] | null;
      name?: string;
      isLearner?: boolean;
      clientURLs?: string[];
      isPromote?: boolean;
      isDemoted?: boolean;
      demotion?: MemberContext["demotion"] | null;
    };
    return {
      id: BigInt(id),
      name: parsed.name ?? "",
      peerUrls: parsed.peerURLs ?? [],
      clientUrls: parsed.clientURLs ?? [],
      isLearner: parsed.isLearner ?? false,
      isPromote: parsed.isPromote ?? false,
      ...(parsed.isDemoted === true && { isDemoted: true }),
      ...(parsed.demotion && { demotion: parsed.demotion }),
    };
  } catch {
    return null;
  }
}
