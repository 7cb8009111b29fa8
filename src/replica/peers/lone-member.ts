// A member that is the only voter needs nobody's consent to serve. So the operator's decision to
// begin a new cluster on its directory must outlast its process.

import type { Disk } from "../../platform/disk.ts";
import { forgetRestoreSource } from "../../storage/restore/restore-source.ts";
import type { MemberConfig } from "../config.ts";
import { Marks } from "../repair/marks.ts";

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
  forgetRestoreSource(disk, dataDir);
  marks.clear("new-cluster");
  marks.clear("former-members");
}

/** The `term` of `noteNewCluster`; null if it was never called. @throws DiskError. */
export function readFormerTerm(disk: Disk, { dataDir }: Place): number | null {
  const marks = new Marks(disk, dataDir);
  return marks.has("new-cluster") ? Number(marks.read("new-cluster")) : null;
}
