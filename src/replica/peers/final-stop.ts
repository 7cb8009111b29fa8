// Stops that a running member learns of from another member, and that its own log does not show.
// Its next start might reach nobody, or only members that share its fate. So a mark keeps it down
// until `judgeStart` sees an operator's action.

import { type Disk, DiskError } from "../../platform/disk.ts";
import type { MemberConfig } from "../config.ts";
import { markPath, Marks } from "../../storage/marks.ts";
import { OLDER_DATA_REMEDY, RemovedError, StartError } from "../start-error.ts";

/**
 * - `removed`: a peer has answered that this member was removed.
 * - `rival`: the verdict `superseded` of `peer-verdict.ts`.
 * - `other-history`: the verdict `stale-sole-voter`.
 * - `outdated`: the leader knows that this member has acknowledged entries that its log lacks.
 *
 * Each is also the name of the mark's file, which holds the peer's id in hexadecimal.
 */
export type FinalStop = "removed" | "rival" | "other-history" | "outdated";

type Flags = Pick<MemberConfig, "dataDir" | "forceNewCluster">;

/** Makes later starts fail, on the word of member `peer`. Returns their error. */
export function noteFinalStop(disk: Disk, flags: Flags, stop: FinalStop, peer: bigint): StartError {
  const marks = new Marks(disk, flags.dataDir);
  try {
    // The next start must not take a flag that is set now for the operator's answer to this stop.
    if (flags.forceNewCluster) marks.set("forced");
    marks.set(stop, peer.toString(16));
  } catch (error) {
    // The member stops in any case, and again whenever it hears from that peer.
    if (!(error instanceof DiskError)) throw error;
  }
  return finalStopError(flags, stop, peer.toString(16));
}

/** The error of a member that has stopped on the word of the member with the id `peer`. */
export function finalStopError({ dataDir }: Flags, stop: FinalStop, peer: string): StartError {
  const file = markPath(dataDir, stop);
  if (stop === "outdated") {
    return new StartError(
      `this member has acknowledged entries to member ${peer}, and its log ends before them`,
      `${OLDER_DATA_REMEDY} If all members were taken back to older data, delete the file ${file}`,
    );
  }
  if (stop === "other-history") {
    return new StartError(
      `this member has run as a cluster of its own, but member ${peer} knows it from a cluster ` +
        "with another history",
      "Its data directory was wiped or rolled back, or --data-dir is wrong. To return it to that " +
        "cluster, start it on the right directory, or move this one aside and start it once with " +
        "--rejoin. Keep this directory: only it has the writes that this member took alone. To " +
        `continue with its data instead, stop the other members, and delete the file ${file}`,
    );
  }
  const remedy =
    "Keep this data directory: it may have writes that the other cluster lacks. To join that " +
    "cluster, move the directory aside, and add this member to it with skeinctl member add, or " +
    "member provision for a cluster folder; if it still lists this peer URL, start with --rejoin " +
    "instead. To continue with this data, stop all members of that cluster for good, and delete " +
    `the file ${file}`;
  if (stop === "removed") {
    return new RemovedError(
      `Member ${peer} says so: its cluster has removed this member, or has left it behind with ` +
        `--force-new-cluster. ${remedy}`,
    );
  }
  // Not etcd's text for a removal, after which some start scripts delete the data.
  return new StartError(
    `this member was restored or has run with --force-new-cluster, but member ${peer} belongs ` +
      "to another cluster with the same id or with this member, which has a quorum too",
    remedy,
  );
}
