import type { OfflineState } from "../../state/apply/offline-state.ts";
import type { Base } from "./base.ts";
import type { Evidence } from "./evidence.ts";
import type { Findings } from "./findings.ts";

/** A base that is being checked, and the store that was made from it. */
export interface Trial {
  readonly evidence: Evidence;
  readonly base: Base;
  readonly state: OfflineState;
  readonly findings: Findings;
}
