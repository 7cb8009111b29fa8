// A member that is the only voter needs nobody's consent to serve. So the operator's decision to
// begin a new cluster on its directory must outlast its process.

import type { Disk } from "../../platform/disk.ts";
import type { MemberConfig } from "../config.ts";
import { Marks } from "../../storage/marks.ts";

type Place = Pick<MemberConfig, "dataDir">;

/**
 * Records that an operator has begun a new cluster on this directory, by a forced start or a
 * restore. The members of the former cluster then stop it only with a quorum. `term` is the last
 * term that the directory has from the former cluster. @throws DiskError.
 */
export function noteNewCluster(disk: Disk, { dataDir }: Place, term: number): void {
  new Marks(disk, dataDir).set("new-cluster", String(term));
}

/** The `term` of `noteNewCluster`; null if it was never called. @throws DiskError. */
export function readFormerTerm(disk: Disk, { dataDir }: Place): number | null {
  const marks = new Marks(disk, dataDir);
  return marks.has("new-cluster") ? Number(marks.read("new-cluster")) : null;
}
