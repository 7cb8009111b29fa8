import { LogThrottle } from "../../platform/log-throttle.ts";
import { NONE } from "../../raft/types.ts";
import type { GroupOptions } from "./options.ts";

type Options = Pick<GroupOptions, "id" | "clock" | "logger">;

/** An election takes two lines and about a second, so only a flood exceeds this rate. */
const LINES = { periodMs: 10_000, max: 32 } as const;

/** Follows the leader that a member knows. Logs each change in etcd's words, which tools count. */
export class LeaderChanges {
  /** How often the member has learnt of a new leader. */
  count = 0;
  lead = NONE;
  readonly #options: Options;
  readonly #throttle = new LogThrottle(LINES.periodMs, LINES.max);
  #lines = 0;
  /** The latest term in which the member has known a leader. */
  #ledTerm = 0;

  constructor(options: Options) {
    this.#options = options;
  }

  /** The member is in `term`, and knows `lead` as its leader, or NONE. */
  note(lead: bigint, term: number): void {
    // A leader that is heard again after a false alarm is not a new one.
    if (lead !== NONE && term !== this.#ledTerm) {
      this.#ledTerm = term;
      this.count += 1;
    }
    const before = this.lead;
    this.lead = lead;
    if (lead === before) return;
    const { id, clock, logger } = this.#options;
    this.#lines += 1;
    if (!this.#throttle.isDue(clock.monotonicMs(), "", this.#lines)) return;
    logger.info(`raft.node: ${id.toString(16)} ${changeText(before, lead)} at term ${term}`);
  }
}

function changeText(before: bigint, lead: bigint): string {
  if (before === NONE) return `elected leader ${lead.toString(16)}`;
  if (lead === NONE) return `lost leader ${before.toString(16)}`;
  return `changed leader from ${before.toString(16)} to ${lead.toString(16)}`;
}
