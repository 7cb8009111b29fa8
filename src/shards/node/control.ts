// What the groups of a member need of its replica of the control group.

import type * as pb from "../../proto/gen/shardpb.ts";
import type { Ledger } from "../protocol/ledger.ts";
import type { Placement } from "../protocol/placement.ts";

/** The local view of the control group. It may be behind, but everything in it is committed. */
export interface Control {
  readonly ledger: Ledger;
  readonly placement: Placement;
  readonly compactRevision: number;
  /** The control group's leader; 0n if none is known. */
  readonly leader: bigint;
  /** True while this member's disk is almost full. */
  readonly isDiskShort: boolean;
  /** Calls `done` when the record was applied here, refused or given up; possibly at once. */
  propose(record: pb.RecordRecord, done?: () => void): void;
  /** Raises the NOSPACE alarm if this member's groups exceed the quota. */
  checkQuota(): void;
}
