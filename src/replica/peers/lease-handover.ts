// Keeps repeated leadership transfers from prolonging a dead client's lease for ever.
//
// A new leader restarts all leases. The old leader then tells it how much time was left to the idle
// ones, which nobody has renewed during its whole term. So a lease restarts once after its last
// renewal, as in etcd, and continues from there after each further transfer:
//
//   term 2   leader a   the last renewal of a lease of 10 s
//   term 3   leader b   it restarts with 11 s, and 4 s pass
//   term 4   leader c   it restarts with 11 s, until b reports that 7 s were left
//
// Invariant: a report comes from the leader of the previous term, so no leader has renewed between.
// Invariant: its sender has applied the new term's first entry, so an id names the same lease.

import type { Group } from "../../consensus/group/group.ts";
import type { Platform } from "../../platform/platform.ts";
import {
  encodeLeaseCheckpointRequestToBytes,
  type LeaseCheckpoint,
} from "../../proto/gen/etcdserverpb.ts";
import { IDLE_LEASES_PATH } from "../../service/lease/peer-leases.ts";
import type { IdleLease, Lessor } from "../../state/lease/lessor.ts";
import type { Membership } from "../../state/membership/membership.ts";
import type { HeadField } from "../../wire/http1/head.ts";
import { tryUrls } from "../bootstrap/try-urls.ts";

/** So many leases fit into the 64 KiB of a request. */
const REPORT_LEASES_MAX = 2048;
/** A report that is lost only lets its leases restart once more. */
const REPORT_TIMEOUT_MS = 5000;

export interface LeaseHandoverOptions {
  readonly platform: Pick<Platform, "clock" | "network">;
  readonly lessor: Lessor;
  readonly membership: Pick<Membership, "get">;
  readonly group: () => Pick<Group, "leader" | "term">;
  readonly historyFields: () => HeadField[];
  /** The last term whose election was caused by a transfer. */
  readonly handedOverTerm: () => number;
}

/** Sends and receives the reports of idle leases. */
export class LeaseHandover {
  readonly #options: LeaseHandoverOptions;
  /** The last term whose first entry this member has applied. */
  #term = 0;
  /** The idle leases at the end of `#term`, if this member has led in it. */
  #idle: IteratorObject<IdleLease> | null = null;

  constructor(options: LeaseHandoverOptions) {
    this.#options = options;
  }

  /** Call before the lessor is demoted. */
  ceasedToLead(): void {
    const { lessor, platform } = this.#options;
    if (lessor.isPrimary) this.#idle = lessor.idleLeases(platform.clock.monotonicMs());
  }

  /** Call for each empty entry, after the key space has had the chance to promote the lessor. */
  termBegun(term: number): void {
    if (term === this.#term) return;
    const idle = term === this.#term + 1 ? this.#idle : null;
    this.#term = term;
    this.#idle = null;
    if (this.#options.lessor.isPrimary) this.#options.lessor.markIdle();
    else if (idle !== null) this.#report(term, idle);
  }

  /** Takes a report, whose times are in ms. After a failover, clients keep their full TTL. */
  receive(term: number, leases: readonly LeaseCheckpoint[]): void {
    const { lessor, platform, handedOverTerm } = this.#options;
    if (term !== this.#term || term !== handedOverTerm()) return;
    const nowMs = platform.clock.monotonicMs();
    for (const { id, remainingTTL } of leases) lessor.shortenIfIdle(id, remainingTTL, nowMs);
  }

  #report(term: number, idle: IteratorObject<IdleLease>): void {
    const { platform, membership, group, historyFields } = this.#options;
    if (group().term !== term) return;
    const checkpoints: LeaseCheckpoint[] = [];
    // A loop with `of` would close the iterator when it is left early.
    while (checkpoints.length < REPORT_LEASES_MAX) {
      const next = idle.next();
      if (next.done === true) break;
      checkpoints.push({ id: next.value.id, remainingTTL: next.value.leftMs });
    }
    if (checkpoints.length === 0) return;
    const request = {
      urls: membership.get(group().leader)?.peerUrls ?? [],
      method: "POST",
      path: `${IDLE_LEASES_PATH}?term=${term}`,
      fields: historyFields(),
      body: encodeLeaseCheckpointRequestToBytes({ checkpoints }),
      timeoutMs: REPORT_TIMEOUT_MS,
    } as const;
    tryUrls(
      platform,
      request,
      ({ status }) => status,
      (status) => {
        if (status === 204) this.#report(term, idle);
      },
    );
  }
}
