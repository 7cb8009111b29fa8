import { RequestField } from "../../proto/log-request.ts";
import type { RequestError } from "../../state/kv/errors.ts";
import type { DueCheckpoint, Lessor } from "../../state/lease/lessor.ts";
import type { Clock } from "../../platform/clock.ts";
import { encodeLeaseCheckpointRequestToBytes } from "../../proto/gen/etcdserverpb.ts";
import type { KeyConsensus } from "../consensus.ts";
import type { Proposer } from "../propose/proposer.ts";

/** Leases in one entry (etcd). */
const ENTRY_LEASES_MAX = 1000;
/** Entries proposed per tick, so that 100,000 leases take about a second. */
const ENTRIES_MAX = 16;

export interface CheckpointsOptions {
  readonly clock: Clock;
  readonly lessor: Lessor;
  readonly consensus: KeyConsensus;
  readonly proposer: Proposer;
}

/**
 * Writes the remaining time of long leases into the log, so that a new leader goes on from there
 * (etcd's feature gate LeaseCheckpoint). What fails is done again at the next interval.
 */
export class Checkpoints {
  readonly #options: CheckpointsOptions;

  constructor(options: CheckpointsOptions) {
    this.#options = options;
  }

  tick(): void {
    const { lessor, clock } = this.#options;
    const nowMs = clock.monotonicMs();
    for (let entries = 0; entries < ENTRIES_MAX; entries += 1) {
      const due: DueCheckpoint[] = [];
      lessor.takeCheckpoints(nowMs, ENTRY_LEASES_MAX, due);
      if (due.length > 0) this.#propose(due);
      if (due.length < ENTRY_LEASES_MAX) return;
    }
  }

  #propose(taken: readonly DueCheckpoint[]): void {
    const { proposer, lessor, consensus } = this.#options;
    const ending = consensus.pendingRevocations();
    lessor.dropCheckpoints(taken.filter(({ id }) => ending.has(id)));
    const due = taken.filter(({ id }) => !ending.has(id));
    if (due.length === 0) return;
    const checkpoints = due.map(({ id, remaining }) => ({ id, remainingTTL: remaining }));
    const request = encodeLeaseCheckpointRequestToBytes({ checkpoints });
    const refusal = proposer.proposeAsLeader(RequestField.leaseCheckpoint, request, () => {});
    if (refusal !== null) lessor.dropCheckpoints(due);
  }
}

/**
 * Clears the checkpoint of lease `id`, through the log. That comes before a renewal: otherwise a
 * restart would go on from the old checkpoint, and end the lease too early. `done` gets null, or
 * why it failed.
 */
export function clearCheckpoint(
  proposer: Proposer,
  id: bigint,
  done: (error: RequestError | null) => void,
): void {
  const checkpoints = [{ id, remainingTTL: 0 }];
  const request = encodeLeaseCheckpointRequestToBytes({ checkpoints });
  const refusal = proposer.proposeUrgent(RequestField.leaseCheckpoint, request, done);
  if (refusal !== null) done(refusal);
}
