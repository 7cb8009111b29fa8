// Stops that a member learns of from another member, and that its own log does not show. Its next
// start might reach nobody, or only members that share its fate. So a mark keeps it down until an
// operator deletes that file. A flag may have been forgotten, so none lifts the stop, except that
// `--force-new-cluster` lifts `other-history`.

import { type Disk, DiskError } from "../../platform/disk.ts";
import type { MemberConfig } from "../config.ts";
import { Marks } from "../repair/marks.ts";
import { RemovedError, StartError } from "../start-error.ts";

/**
 * - `removed`: a peer has answered that this member was removed.
 * - `rival`: the verdict `superseded` of `peer-verdict.ts`.
 * - `other-history`: the verdict `stale-sole-voter`.
 *
 * Each is also the name of the mark's file.
 */
export type FinalStop = "removed" | "rival" | "other-history";

type Place = Pick<MemberConfig, "dataDir">;

/** Makes later starts fail, on the word of member `peer`. Returns their error. */
export function noteFinalStop(disk: Disk, place: Place, stop: FinalStop, peer: bigint): StartError {
  const marks = new Marks(disk, place.dataDir);
  try {
    marks.set(stop, peer.toString(16));
  } catch (error) {
    // The member stops in any case, and again whenever it hears from that peer.
    if (!(error instanceof DiskError)) throw error;
  }
  return errorOf(marks, stop, peer.toString(16));
}

/** @throws StartError after `noteFinalStop` with one of `stops`; DiskError. */
export function refuseFinalStop(disk: Disk, { dataDir }: Place, stops: FinalStop[]): void {
  const marks = new Marks(disk, dataDir);
  for (const stop of stops) {
    if (marks.has(stop)) throw errorOf(marks, stop, marks.read(stop));
  }
}

function errorOf(marks: Marks, stop: FinalStop, peer: string): StartError {
  if (stop === "other-history") {
    return new StartError(
      `this member has run as a cluster of its own, but member ${peer} knows it from a cluster ` +
        "with another history",
      "Its data directory was wiped or rolled back, or --data-dir is wrong. To return it to that " +
        "cluster, start it on the right directory, or move this one aside and start it once with " +
        "--rejoin. Keep this directory: only it has the writes that this member took alone. To " +
        "go on with its data instead, stop the other members, and delete the file " +
        marks.pathOf(stop),
    );
  }
  const remedy =
    "Keep this data directory: it may have writes that the other cluster lacks. To join that " +
    "cluster, move the directory aside, and add this member to it with skeinctl member add; if " +
    "it still lists this peer URL, start with --rejoin instead. To go on with this data, stop " +
    `all members of that cluster for good, and delete the file ${marks.pathOf(stop)}`;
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
