import { RequestField } from "../../proto/log-request.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";
import type { Platform } from "../../platform/platform.ts";
import { encodeCompactionRequestToBytes } from "../../proto/gen/etcdserverpb.ts";
import { type AutoCompaction, AutoCompactor, planOf } from "./auto-compactor.ts";
import type { Proposer } from "../../service/propose/proposer.ts";

/** What automatic compaction needs of a member. */
export interface AutoCompactionParts {
  readonly store: KvStore;
  readonly proposer: Proposer;
  readonly isLeader: () => boolean;
}

/** Makes the member's automatic compaction, not started yet. */
export function newAutoCompactor(
  { clock, logger }: Platform,
  config: Exclude<AutoCompaction, { mode: "off" }>,
  { store, proposer, isLeader }: AutoCompactionParts,
): AutoCompactor {
  return new AutoCompactor({
    clock,
    logger,
    plan: planOf(config, clock.monotonicMs()),
    revision: () => store.currentRevision,
    isLeader,
    compact: (revision, done) => {
      const request = encodeCompactionRequestToBytes({ revision, physical: false });
      const refusal = proposer.proposeInternal(RequestField.compaction, request, done);
      if (refusal !== null) done(refusal);
    },
  });
}
