// Stops that a member learns of from another member, and that its own log does not show. Its next
// start might reach nobody, or only members that share its fate. So a mark keeps it down until an
// operator deletes that file. No flag lifts the stop, because a flag may have been forgotten.

import { type Disk, DiskError } from "../../platform/disk.ts";
import type { MemberConfig } from "../config.ts";
import { Marks } from "../repair/marks.ts";
import { RemovedError, StartError } from "../start-error.ts";

/**
 * - `removed`: a peer has answered that this member was removed.
 * - `rival`: this member was forced or restored, and another cluster with its cluster id or
 *   its member id serves too (`rivals.ts`).
 */
export type FinalStop = "removed" | "rival";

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

/** @throws StartError after `noteFinalStop`; DiskError. */
export function refuseFinalStop(disk: Disk, { dataDir }: Place): void {
  const marks = new Marks(disk, dataDir);
  for (const stop of ["removed", "rival"] as const) {
    if (marks.has(stop)) throw errorOf(marks, stop, marks.read(stop));
  }
}

function errorOf(marks: Marks, stop: FinalStop, peer: string): StartError {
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
