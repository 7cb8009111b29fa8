import { nonEmpty, positive } from "../arguments.ts";
import { ignoreLeaseNotFound, NotOwnerError } from "../errors.ts";
import { retry } from "../concurrency/retry.ts";
import { type Session, type TtlOptions, withOwnSession } from "../concurrency/session.ts";
import { Lease } from "../lease/lease.ts";
import { compare, ops } from "../ops.ts";
import type { CallOptions } from "../transport/channel.ts";
import type { KeyValue } from "../types.ts";
import type { ClientView } from "../view.ts";
import { follow, keysUnder } from "./follow.ts";
import { checkLimitOptions, checkOptions, TTL_OPTIONS } from "../transport/options.ts";

const HEX = 16;
const WAITERS = "waiters/";
const RELEASED = "released";

/**
 * Holds callers back until `parties` of them are waiting, then releases exactly those. It can be
 * used again at once. A waiter whose lease has expired no longer counts.
 *
 * Invariant: a waiter is released if its key's create revision is at most the value of
 * `NAME/released`. That value only rises, so a slow waiter cannot miss its release.
 */
export class Barrier {
  readonly #client: ClientView;
  readonly #name: string;
  readonly #parties: number;
  readonly #options: TtlOptions;

  /** All keys under `NAME/` belong to the barrier. One of them remains after use. */
  constructor(client: ClientView, name: string, parties: number, options: TtlOptions = {}) {
    this.#client = client;
    this.#name = nonEmpty(name, "name");
    this.#parties = positive(parties, "parties");
    this.#options = checkOptions(options, TTL_OPTIONS);
  }

  /**
   * Waits for the other parties; there is no default timeout. Rejects like `Mutex.lock`, and with
   * RangeError if an earlier waiter expects a different number of parties.
   * After a lost lease or a timeout, the other parties may have continued.
   */
  async wait(options: CallOptions = {}): Promise<void> {
    const subject = { call: "Barrier", key: this.#name, what: "the barrier" };
    const limits = { ...this.#options, ...checkLimitOptions(options, TTL_OPTIONS) };
    await withOwnSession(this.#client, subject, limits, async (session, signal) => {
      await this.#wait(session, signal);
      // Nothing is held afterwards, so the session is closed.
      return null;
    });
  }

  async #wait(session: Session, signal: AbortSignal): Promise<void> {
    const { kv, lease, platform } = this.#client;
    // The key of an earlier wait that has timed out would count this party twice.
    for (const id of [...Lease.abandonedOf(lease)]) {
      await retry(platform, signal, (attempt) =>
        lease.revoke(id, { signal: attempt }).catch(ignoreLeaseNotFound),
      );
    }
    const prefix = `${this.#name}/`;
    const ownName = WAITERS + session.id.toString(HEX);
    await retry(platform, signal, (attempt) =>
      kv.put(prefix + ownName, this.#parties, { lease: session, signal: attempt }),
    );
    for await (const { state } of follow(this.#client, keysUnder(this.#client, prefix), signal)) {
      const own = state.get(ownName);
      if (own === undefined) throw new NotOwnerError(`${prefix}${ownName} was deleted`);
      const marker = state.get(RELEASED);
      const released = releasedBy(marker);
      if (own.createRevision <= released) return;
      const waiting = [...state.values()]
        .filter((each) => each !== marker && each.createRevision > released)
        .sort((one, other) => one.createRevision - other.createRevision);
      const expected = waiting[0]!.number();
      if (expected !== this.#parties) {
        throw new RangeError(
          `parties is ${this.#parties}, but the barrier "${this.#name}" waits for ${expected}`,
        );
      }
      // Only the last of a group writes. If it dies first, a later waiter completes the group.
      if (waiting.filter((each) => each.number() === expected)[expected - 1] !== own) continue;
      const parts = {
        compare: [compare.modRevision(prefix + RELEASED, "=", marker?.modRevision ?? 0)],
        success: [ops.put(prefix + RELEASED, own.createRevision)],
      };
      await retry(platform, signal, (attempt) => kv.runTxn(parts, { signal: attempt }));
    }
  }
}

/**
 * A marker that names a revision beyond its own was copied from another cluster, and counts as 0.
 */
function releasedBy(marker: KeyValue | undefined): number {
  return marker !== undefined && marker.number() < marker.modRevision ? marker.number() : 0;
}
