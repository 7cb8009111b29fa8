// Keeps the history of the groups readable while a snapshot, a hash or a split goes through it.
import type { TimerHandle } from "../../platform/clock.ts";
import type { Hold } from "../../proto/gen/shardpb.ts";
import type { KeySpaceHost } from "../../replica/key-space/host.ts";
import type { Link } from "../node/link.ts";

/** Holds are renewed this many times in an election timeout. Groups compact after two. */
const RENEWALS = 2;
/** A change stream that is behind the compaction point renews its hold for this long. */
const CATCH_UP_MS = 30_000;

/**
 * Asks all members not to compact beyond the present compaction point, and not to remove `groups`.
 * Returns the function that ends the hold.
 */
export function holdHistory(host: KeySpaceHost, link: Link, groups: readonly number[]): () => void {
  const { clock } = host.platform;
  const id = newHoldId(host);
  const revision = host.store.compactRevision;
  const tellMembers = (isOver: boolean): void =>
    sendHold(host, link, { id, revision, groups: [...groups], isOver });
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

/**
 * The hold of a change stream. It is never ended but runs out, so that the client has time to
 * continue on another member. A stream that stands still or stays behind does not renew it.
 */
export class StreamHold {
  readonly #host: KeySpaceHost;
  readonly #link: Link;
  readonly #id: number;
  #renewedMs = -Infinity;
  /** When the stream was last at or beyond the compaction point, or began. */
  #aheadMs: number;

  constructor(host: KeySpaceHost, link: Link) {
    this.#host = host;
    this.#link = link;
    this.#id = newHoldId(host);
    this.#aheadMs = host.platform.clock.monotonicMs();
  }

  /** The stream has made progress, and needs only the changes after `revision`. */
  renew(revision: number): void {
    const { platform, config, store } = this.#host;
    const nowMs = platform.clock.monotonicMs();
    if (revision >= store.compactRevision) this.#aheadMs = nowMs;
    if (nowMs - this.#aheadMs > CATCH_UP_MS) return;
    if (nowMs - this.#renewedMs < config.electionTimeoutMs / RENEWALS) return;
    this.#renewedMs = nowMs;
    sendHold(this.#host, this.#link, { id: this.#id, revision, groups: [], isOver: false });
  }
}

function newHoldId({ platform: { random } }: KeySpaceHost): number {
  return random.uint32() * 2 ** 20 + (random.uint32() >>> 12);
}

function sendHold(host: KeySpaceHost, link: Link, value: Hold): void {
  const kind = { case: "hold" as const, value };
  for (const member of host.membership.list()) link.ask(member.id, { group: 0, slots: 0, kind });
}
