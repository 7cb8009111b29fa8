// Keeps the history of the groups readable while a snapshot, a hash or a split goes through it.
import type { TimerHandle } from "../../platform/clock.ts";
import type { KeySpaceHost } from "../../replica/key-space/host.ts";
import type { Link } from "../node/link.ts";

/** Holds are renewed this many times in an election timeout. Groups compact after two. */
const RENEWALS = 2;

/**
 * Asks all members not to compact beyond the present compaction point, and not to remove `groups`.
 * Returns the function that ends the hold.
 */
export function holdHistory(host: KeySpaceHost, link: Link, groups: readonly number[]): () => void {
  const { clock, random } = host.platform;
  const id = random.uint32() * 2 ** 20 + (random.uint32() >>> 12);
  const revision = host.store.compactRevision;
  const tellMembers = (isOver: boolean): void => {
    const kind = { case: "hold" as const, value: { id, revision, groups: [...groups], isOver } };
    for (const member of host.membership.list()) link.ask(member.id, { group: 0, slots: 0, kind });
  };
  let timer: TimerHandle = 0;
  const renew = (): void => {
    tellMembers(false);
    timer = clock.startTimer(host.config.electionTimeoutMs / RENEWALS, renew);
  };
  renew();
  return () => {
    clock.cancelTimer(timer);
    tellMembers(true);
  };
}
