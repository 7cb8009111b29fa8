import { trimAscii } from "../../base/text.ts";
import type { Logger } from "../../platform/logger.ts";
import { NO_REFUSALS, type Refusal } from "../../rpc/refusal.ts";
import type { BoltBackend } from "../../storage/bolt/tree/bolt-backend.ts";

/** The remedies for a damaged page of a running member. The one that loses least comes first. */
const REMEDY =
  "Keep this member running, because it may not start on that page. With self-repair and three " +
  "voters, it repairs itself once the others are a healthy majority, and its disk has room for " +
  "a second database. Otherwise write each unreadable key again, and run skeinctl compaction at " +
  "the current revision. That removes a page that has only values above 4 KiB. If the damage " +
  "stays, replace this member. If it is the only one, stop it, run skeinutl recover, and restore " +
  "the result";

const DAMAGED_PAGE: Refusal = {
  name: "DAMAGED_PAGE",
  message: `a page of the database is damaged, so snapshots and reads of it fail. ${REMEDY}`,
  refusesReads: false,
  servesWrites: true,
};

const SPACE_WARNING =
  "space will run out: compactions free nothing behind the damaged page, and when this member " +
  "reaches its quota, the NOSPACE alarm stops the writes of the whole cluster";
const SPACE_REMEDY =
  `Bring back any voter that is down. ${REMEDY}. ` +
  "If the alarm was raised, then run skeinctl alarm disarm";

const BLOCKED_COMPACTION: Refusal = {
  ...DAMAGED_PAGE,
  message: `a page of the database is damaged, and ${SPACE_WARNING}. ${SPACE_REMEDY}`,
};

/** Tells the operator of a damaged page until it is gone, whichever read has found it. */
export class DamageReport {
  readonly #backend: BoltBackend;
  readonly #logger: Logger;
  #wasDamaged = false;
  #hasCompactionFailed = false;

  constructor(backend: BoltBackend, logger: Logger) {
    this.#backend = backend;
    this.#logger = logger;
  }

  /** This member's entry in `Dispatcher.refusals`, if it has damage. */
  refusals(): readonly Refusal[] {
    if (this.#backend.damage === null) return NO_REFUSALS;
    return [this.blocksCompaction ? BLOCKED_COMPACTION : DAMAGED_PAGE];
  }

  /** True if the last compaction has ended at a damaged page, and the damage is still there. */
  get blocksCompaction(): boolean {
    return this.#hasCompactionFailed && this.#backend.damage !== null;
  }

  /** Call at the end of each compaction, with the `damage` that has stopped it, if any. */
  compactionEnded(damage?: Error): void {
    const isNew = damage !== undefined && !this.#hasCompactionFailed;
    this.#hasCompactionFailed = damage !== undefined;
    if (isNew) this.#logger.log("error", SPACE_WARNING, { remedy: SPACE_REMEDY });
  }

  /** Logs the beginning and the end of the damage. Call it once per tick. */
  tick(): void {
    const { damage } = this.#backend;
    if (this.#wasDamaged === (damage !== null)) return;
    this.#wasDamaged = damage !== null;
    if (damage === null) return this.#logger.log("info", "the damaged page is gone");
    const error = trimAscii(damage.message.replace(damage.remedy, ""));
    this.#logger.log("error", "a file of this member is damaged", { error, remedy: REMEDY });
  }
}
