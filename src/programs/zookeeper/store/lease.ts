// Manages the lease of an instance's key. If an instance loses its lease, the other instances end
// its sessions.
//
// An election gives every lease its full time again, so frequent elections would keep the lease of
// a dead instance for ever. Therefore each instance writes a batch in every new Raft term, and the
// others revoke the lease of one that does not. That is safe: a live instance takes a new lease.

import { ignoreLeaseNotFound } from "../../../client/errors.ts";
import type { InstanceRecord } from "./formats.ts";
import type { StoreLink } from "./link.ts";

/** The TTL of the lease. The sessions of a killed instance outlive their timeouts by this time. */
export const LEASE_SECONDS = 5;

/** An instance whose key has a lease. */
export interface LeaseHolder {
  readonly id: string;
  readonly lease: bigint;
  readonly record: InstanceRecord;
}

/** The current lease of one instance. */
export class ZkLease {
  /** The id of the lease. It is 0 before the first `grant`. */
  id = 0n;
  /** The newest Raft term that the instance has seen. */
  term = 0;
  /**
   * True if the instance's key was missing in the latest `Confirmation` read from the store. The
   * lease has then ended, or the key is not written yet.
   */
  isLost = false;
  readonly #link: StoreLink;
  /**
   * The instances that have not written in the current term, by id. Each entry has the number of
   * the instance's last batch, and for how long the instance has been seen without a newer batch.
   */
  #laggards = new Map<string, { batch: number; silentMs: number }>();

  constructor(link: StoreLink) {
    this.#link = link;
  }

  /** @throws EtcdError */
  async grant(): Promise<void> {
    const link = this.#link;
    const { id, header } = await link.store.lease.grant(LEASE_SECONDS, link.limits());
    this.id = id;
    this.term = header.raftTerm;
  }

  /** Revokes the lease. Afterwards, no write with this lease can succeed. @throws EtcdError */
  async revoke(): Promise<void> {
    await this.#link.store.lease.revoke(this.id, this.#link.limits()).catch(ignoreLeaseNotFound);
  }

  /** Sends a keep-alive and does not wait. The next confirmation shows if the lease has ended. */
  renew(): void {
    this.#link.store.lease.keepAliveOnce(this.id, this.#link.limits()).catch(() => {});
  }

  /**
   * Revokes the leases of the instances that have not written in this term for a lease's time.
   * `passedMs` is the time since the last call in which they could have written.
   */
  revokeSilent(holders: readonly LeaseHolder[], passedMs: number): void {
    const link = this.#link;
    const before = this.#laggards;
    this.#laggards = new Map();
    for (const { id, lease, record } of holders) {
      if (record.term === undefined || record.term >= this.term) continue;
      const known = before.get(id);
      const silentMs = known?.batch === record.batch ? known.silentMs + passedMs : 0;
      this.#laggards.set(id, { batch: record.batch, silentMs });
      if (silentMs < LEASE_SECONDS * 1000) continue;
      // After a failure, the next confirmation tries again.
      link.store.lease.revoke(lease, link.limits()).catch(() => {});
    }
  }
}
