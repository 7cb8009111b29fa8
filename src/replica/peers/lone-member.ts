// A member that is the only voter needs nobody's consent to serve. So what it has learnt from other
// members, and what its operator has decided, must outlast its process.

import { type Disk, DiskError } from "../../platform/disk.ts";
import type { MemberConfig } from "../config.ts";
import { Marks } from "../repair/marks.ts";
import { StartError } from "../start-error.ts";

type Place = Pick<MemberConfig, "dataDir">;

/**
 * Records that an operator has begun a new cluster on this directory, by a forced start or a
 * restore. The members of the former cluster then stop it only with a quorum. `term` is the last
 * term that the directory has from the former cluster. @throws DiskError.
 */
export function noteNewCluster(disk: Disk, { dataDir }: Place, term: number): void {
  const marks = new Marks(disk, dataDir);
  marks.set("new-cluster", String(term));
  marks.clear("other-history");
}

/**
 * Call when a member has begun an empty cluster. The operator's decision was about
 * files that are gone, and must not spare what takes their place. @throws DiskError.
 */
export function forgetNewCluster(disk: Disk, { dataDir }: Place): void {
  const marks = new Marks(disk, dataDir);
  for (const mark of ["new-cluster", "former-members"] as const) {
    if (marks.has(mark)) marks.clear(mark);
  }
}

/** The `term` of `noteNewCluster`; null if it was never called. @throws DiskError. */
export function readFormerTerm(disk: Disk, { dataDir }: Place): number | null {
  const marks = new Marks(disk, dataDir);
  return marks.has("new-cluster") ? Number(marks.read("new-cluster")) : null;
}

/** Makes later starts fail, because member `id` has another history. Returns their error. */
export function noteOtherHistory(disk: Disk, { dataDir }: Place, id: bigint): StartError {
  const marks = new Marks(disk, dataDir);
  try {
    marks.set("other-history", id.toString(16));
  } catch (error) {
    // The member stops in any case, and again whenever it hears from the other member.
    if (!(error instanceof DiskError)) throw error;
  }
  return otherHistoryError(marks, id.toString(16));
}

/** @throws StartError after `noteOtherHistory`; DiskError. */
export function refuseOtherHistory(disk: Disk, { dataDir }: Place): void {
  const marks = new Marks(disk, dataDir);
  if (marks.has("other-history")) throw otherHistoryError(marks, marks.read("other-history"));
}

function otherHistoryError(marks: Marks, id: string): StartError {
  return new StartError(
    `this member has run as a cluster of its own, but member ${id} knows it from a cluster ` +
      "with another history",
    "Its data directory was wiped or rolled back, or --data-dir is wrong. To return it to that " +
      "cluster, start it on the right directory, or move this one aside and start it once with " +
      "--rejoin. Keep this directory: only it has the writes that this member took alone. To go " +
      "on with its data instead, stop the other members, and delete the file " +
      marks.pathOf("other-history"),
  );
}
