// The members and the ids of the cluster that a restore file creates.

import { randomBytes } from "node:crypto";
import { comparableUrl } from "../../base/address.ts";
import { Exit, ToolError } from "../../base/terminal/exit.ts";
import type { Crypto } from "../../platform/crypto.ts";
import type { Disk, FileId } from "../../platform/disk.ts";
import { changesFiles } from "../../programs/backup/catalog.ts";
import { decodeBatches } from "../../programs/backup/repository.ts";
import { decodeV1 } from "../../raft/conf-change-codec.ts";
import { EntryType } from "../../raft/types.ts";
import { replacesVoter } from "../../replica/repair/replacement-id.ts";
import { authSwitchOf, readV2Effect } from "../../state/apply/v2-entry.ts";
import { applyChange, refusalOfChange } from "../../state/membership/changes.ts";
import { clusterId, memberId } from "../../state/membership/identity.ts";
import { Membership } from "../../state/membership/membership.ts";
import { CountedPages } from "../../storage/restore/counted-pages.ts";
import { ReadOnlyBackend } from "../../storage/restore/read-only-backend.ts";
import { clusterIdFor } from "../../storage/restore/restored-ids.ts";
import { isAuthEnabled } from "../../storage/schema/auth.ts";
import { type MemberRecord, readMembers } from "../../storage/schema/members.ts";
import type { Rebuild } from "../backup/rebuild.ts";
import type { RestorePlan } from "./format.ts";

/** A member before it has an id. The name is empty if the source does not know it. */
export type ListedMember = Pick<MemberRecord, "name" | "peerUrls">;

/** The cluster that a restore replaces. */
export interface OldCluster {
  /** Hexadecimal. Null for a snapshot, which does not hold it. */
  readonly clusterId: string | null;
  readonly members: readonly MemberRecord[];
}

/** What a restore needs to know about a cluster at some time. */
export interface ClusterFacts {
  readonly members: readonly MemberRecord[];
  readonly hasAuth: boolean;
}

/** Reads an open database. @throws BoltError, SchemaError, DiskError */
export function clusterIn(disk: Disk, file: FileId, path: string): ClusterFacts {
  const backend = new ReadOnlyBackend(new CountedPages(disk, file, path));
  return { members: readMembers(backend), hasAuth: isAuthEnabled(backend) };
}

/** The cluster at the end of a backup whose snapshot has `start`. @throws BackupError */
export async function clusterAtEnd(
  { repository, backup }: Pick<Rebuild, "repository" | "backup">,
  start: ClusterFacts,
): Promise<ClusterFacts> {
  // A watch has only keys.
  if (backup.isWatched) return start;
  const membership = new Membership();
  for (const member of start.members) membership.add(member);
  let { hasAuth } = start;
  for await (const [, content] of repository.readEach(changesFiles(backup))) {
    for (const { type, data } of decodeBatches(content).flatMap(({ entries }) => entries)) {
      if (type === EntryType.confChange) {
        const change = decodeV1(data);
        // The log also has the changes that the cluster has refused.
        if (refusalOfChange(membership, change, Infinity) === null) applyChange(membership, change);
      } else if (type === EntryType.normal && data.length > 0) {
        hasAuth = authSwitchOf(data) ?? hasAuth;
        const effect = readV2Effect(data);
        if (effect?.kind === "publish") membership.publish(effect.memberId, effect.name, []);
      }
    }
  }
  return { members: membership.list(), hasAuth };
}

/** True if two members have the same peer URLs, however they spell them. */
export function hasSameUrls(urls: readonly string[], others: readonly string[]): boolean {
  const textOf = (list: readonly string[]): string => list.map(comparableUrl).sort().join();
  return textOf(urls) === textOf(others);
}

/** The members as in `--initial-cluster`. One without a name has only its URL. */
export function membersText(members: readonly ListedMember[]): string {
  const entriesOf = ({ name, peerUrls }: ListedMember): string[] =>
    peerUrls.map((url) => (name === "" ? url : `${name}=${url}`));
  return members.flatMap(entriesOf).sort().join(",");
}

/**
 * The new cluster: `listed`, or else the voters of the old one. A member at the same address keeps
 * its id, and the cluster's id is related to the old one, so that the split-brain guards of both
 * sides recognize each other. @throws ToolError if there is no member.
 */
export function newClusterOf(
  crypto: Crypto,
  old: OldCluster,
  listed: readonly ListedMember[] | null,
): Pick<RestorePlan, "clusterId" | "members"> {
  const voters = old.members.filter(({ isLearner }) => !isLearner);
  const unique = randomBytes(16);
  const members = (listed ?? voters).map(({ name, peerUrls }): MemberRecord => {
    const oldId = old.members.find((member) => hasSameUrls(member.peerUrls, peerUrls))?.id;
    // The id that a member has taken to rejoin tells its peers that it has already run.
    const keepsId = oldId !== undefined && !replacesVoter(oldId);
    const id = keepsId ? oldId : memberId(crypto, peerUrls, unique.toString("hex"));
    return { id, name, peerUrls, clientUrls: [], isLearner: false };
  });
  if (members.length === 0) {
    throw new ToolError(Exit.error, "the data names no members. List them with --members.");
  }
  // This is the id of a snapshot's cluster if that still has its first members.
  const voterIds = voters.map(({ id }) => id);
  const oldId = old.clusterId === null ? clusterId(crypto, voterIds) : BigInt(`0x${old.clusterId}`);
  return {
    clusterId: clusterIdFor(unique, oldId),
    members: members.sort((a, b) => (a.id < b.id ? -1 : 1)),
  };
}
