// Keeps a member's groups from being compacted while a snapshot or a hash reads their history.

import type { Clock } from "../../platform/clock.ts";
import type { Hold } from "../../proto/gen/shardpb.ts";

/** A hold ends after this time unless it is renewed, since its coordinator may have died. */
const HOLD_MS = 30_000;

/** The holds that coordinators have asked for. They are not stored: a renewal follows a restart. */
export class CompactionHolds {
  readonly #clock: Clock;
  readonly #holds = new Map<number, Omit<Hold, "id" | "isOver"> & { readonly untilMs: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Begins, renews or ends a hold. */
  update({ id, revision, groups, isOver }: Hold): void {
    if (isOver) this.#holds.delete(id);
    else this.#holds.set(id, { revision, groups, untilMs: this.#clock.monotonicMs() + HOLD_MS });
  }

  /** True if the holder of a hold reads `group`. */
  isRead(group: number): boolean {
    const nowMs = this.#clock.monotonicMs();
    return [...this.#holds.values()].some(
      (hold) => hold.untilMs > nowMs && hold.groups.includes(group),
    );
  }

  /** The highest revision at which a group may be compacted now; Infinity without holds. */
  limit(): number {
    let limit = Infinity;
    for (const [id, { revision, untilMs }] of this.#holds) {
      if (untilMs <= this.#clock.monotonicMs()) this.#holds.delete(id);
      else limit = Math.min(limit, revision);
    }
    return limit;
  }
}
