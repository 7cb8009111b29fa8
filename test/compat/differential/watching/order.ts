import { readChange, type WatchReply } from "./watch-reply.ts";

/** Up to where a watcher has received events. */
interface Place {
  revision: bigint;
  /**
   * True when the last message was a fragment, so the next one may continue with the same revision.
   */
  isOpen: boolean;
  /** The revision of the last progress report: all events up to it should have been sent. */
  reported: bigint;
}

/**
 * Checks the promises about the order of events that hold for every Watch call. `check` is to be
 * called for each response in turn.
 */
export class Order {
  readonly #places = new Map<bigint, Place>();

  /** Returns a description of the promise that this response breaks, or null. */
  check({ id, revision, isCreated, isFragment, events }: WatchReply): string | null {
    if (isCreated) this.#places.set(id, { revision: 0n, isOpen: false, reported: 0n });
    const place = this.#places.get(id);
    if (events.length === 0 || place === undefined) return null;
    const first = readChange(events[0]!).revision;
    const last = readChange(events.at(-1)!).revision;
    const before = { ...place };
    place.revision = last;
    place.isOpen = isFragment;
    if (first <= before.reported) {
      return `an event of revision ${first} after progress at ${before.reported}`;
    }
    if (first < before.revision) return `revision ${first} after ${before.revision}`;
    if (first === before.revision && !before.isOpen) return `revision ${first} in two messages`;
    return last > revision ? `revision ${last} told at ${revision}` : null;
  }

  /** Notes a progress report: all watchers have received everything up to `revision`. */
  progress(revision: bigint): void {
    for (const place of this.#places.values()) place.reported = revision;
  }
}
