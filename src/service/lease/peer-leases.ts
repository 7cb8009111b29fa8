import { ByteWriter } from "../../base/byte-writer.ts";
import type { Scheduler } from "../../platform/sched/scheduler.ts";
import { newLeaseId, splitLeaseId } from "../../state/lease/lease-id.ts";
import { NO_SLOT } from "../../state/lease/lease-table.ts";
import { type Lessor, Renewal } from "../../state/lease/lessor.ts";
import type { Proposer } from "../propose/proposer.ts";
import type { RangeContext } from "../range/range-service.ts";
import type { PendingReads } from "../reads.ts";
import { clearCheckpoint } from "./checkpoints.ts";
import { LeaseTag, writeIdField, writeNumberField } from "./lease-fields.ts";
import { writeKeys } from "./list-bodies.ts";
import type { LeadershipCheck } from "./leadership-check.ts";

/** The peer route for the reports of `LeaseHandover`. etcd answers 404. */
export const IDLE_LEASES_PATH = "/skein/idle-leases";

/** Why a forwarded request failed. After "not now" the peer should retry. */
export type NoLease = "not found" | "not now";

export interface PeerLeasesOptions extends Pick<RangeContext, "clock" | "store"> {
  readonly lessor: Lessor;
  readonly scheduler: Scheduler;
  readonly reads: PendingReads<"keys">;
  readonly proposer: Proposer;
  readonly leadership: LeadershipCheck;
  /** The gate FastLeaseKeepAlive is off: a renewal waits until committed entries are applied. */
  readonly renewsAfterApply?: boolean;
}

/** A renewal that waits for a confirmation of leadership. */
interface Unconfirmed {
  readonly id: bigint;
  readonly done: (ttl: number | NoLease) => void;
  readonly requestedMs: number;
}

/** Handles lease requests that followers forward, because only the leader tracks expiry. */
export class PeerLeases {
  readonly #options: PeerLeasesOptions;
  readonly #id = newLeaseId();
  /** Oldest first. Each also has a pending read, which limits its wait. */
  readonly #unconfirmed = new Set<Unconfirmed>();

  constructor(options: PeerLeasesOptions) {
    this.#options = options;
  }

  /** Keeps lease `id` alive; `done` gets its TTL in seconds. */
  renew(
    id: bigint,
    done: (ttl: number | NoLease) => void,
    isCurrent = false,
    requestedMs = this.#options.clock.monotonicMs(),
  ): void {
    const { lessor, clock, leadership, reads } = this.#options;
    const nowMs = clock.monotonicMs();
    splitLeaseId(id, this.#id);
    if (lessor.isPrimary && !leadership.isSure(requestedMs)) {
      lessor.extend(this.#id.high, this.#id.low, nowMs);
      const renewal = { id, done, requestedMs };
      this.#unconfirmed.add(renewal);
      reads.add(
        () => {
          if (this.#unconfirmed.delete(renewal)) this.renew(id, done, true, requestedMs);
        },
        () => {
          if (this.#unconfirmed.delete(renewal)) done("not now");
        },
      );
      return;
    }
    if (this.#options.renewsAfterApply && lessor.isPrimary && !isCurrent) {
      this.#whenApplied((isApplied) => (isApplied ? this.renew(id, done, true) : done("not now")));
      return;
    }
    const ttl = lessor.renew(this.#id.high, this.#id.low, nowMs);
    if (ttl >= 0) done(ttl);
    else if (ttl === Renewal.unknown) {
      // It may have been granted by an entry that is not applied yet.
      this.#whenApplied((isApplied) => {
        if (!isApplied) done("not now");
        else if (lessor.has(id)) this.renew(id, done);
        else done("not found");
      });
    } else if (ttl === Renewal.checkpointed) {
      clearCheckpoint(this.#options.proposer, id, (error) => {
        if (error === null) this.renew(id, done);
        else done("not now");
      });
    } else done("not now");
  }

  /**
   * Like `renew`, for an etcd member. It forwards a stream's renewals one at a time, so their waits
   * for a confirmation would add up until its client has lost leases. The answer therefore promises
   * only the part of the TTL that the last confirmation covers, if that is at least half of it.
   */
  renewForEtcd(id: bigint, done: (ttl: number | NoLease) => void): void {
    const { lessor, clock, leadership, renewsAfterApply } = this.#options;
    const nowMs = clock.monotonicMs();
    const unsureS = leadership.unsureSeconds(nowMs);
    const slot = lessor.find(id);
    if (!renewsAfterApply && slot !== NO_SLOT && 2 * unsureS <= lessor.ttlOf(slot)) {
      splitLeaseId(id, this.#id);
      const ttl = lessor.renew(this.#id.high, this.#id.low, nowMs);
      if (ttl >= 0) return done(ttl - unsureS);
    }
    this.renew(id, done);
  }

  /**
   * Call once per tick. Answers the renewals that an earlier read round than their own has
   * confirmed. A follower's streams wait behind these renewals.
   */
  tick(): void {
    for (const renewal of this.#unconfirmed) {
      if (!this.#options.leadership.isSure(renewal.requestedMs)) return;
      this.#unconfirmed.delete(renewal);
      this.renew(renewal.id, renewal.done, false, renewal.requestedMs);
    }
  }

  /** `done` gets the bytes of a LeaseTimeToLiveResponse with an empty header. */
  timeToLive(id: bigint, withKeys: boolean, done: (answer: Uint8Array | NoLease) => void): void {
    this.#whenApplied((isApplied) => {
      const { lessor, clock, scheduler } = this.#options;
      const slot = lessor.find(id);
      if (!isApplied || !lessor.isPrimary) return done("not now");
      if (slot === NO_SLOT) return done("not found");
      const out = new ByteWriter();
      out.byte(0x0a);
      out.byte(0);
      splitLeaseId(id, this.#id);
      writeIdField(out, LeaseTag.id, this.#id.high, this.#id.low);
      const leftS = lessor.secondsLeft(slot, clock.monotonicMs());
      writeNumberField(out, LeaseTag.ttl, leftS);
      writeNumberField(out, LeaseTag.grantedTtl, lessor.ttlOf(slot));
      if (!withKeys) return done(out.bytes.slice(0, out.length));
      const lease = { slot, life: lessor.lifeOf(slot) };
      const steps = writeKeys(this.#options, lease, { out, workBytes: 0 });
      scheduler.add({
        step: () => {
          if (steps.next().done !== true) return "again";
          done(out.bytes.slice(0, out.length));
          return "done";
        },
      });
    });
  }

  #whenApplied(done: (isApplied: boolean) => void): void {
    this.#options.reads.add(
      () => done(true),
      () => done(false),
    );
  }
}
