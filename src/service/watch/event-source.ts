import { DiskWait } from "../../platform/disk-reads.ts";
import type { EventScan } from "../../state/mvcc/watch/event-scan.ts";
import { type ByteSource, Code } from "../../rpc/rpc.ts";

export interface EventSourceOptions {
  /** What comes before the events. */
  readonly head: Uint8Array;
  /** Positioned before the first event. */
  readonly scan: EventScan;
  readonly events: number;
  readonly eventBytes: number;
  /** False when the history may have been compacted away. */
  readonly isHeld: () => boolean;
  readonly onTaken: (bytes: number) => void;
  readonly onRelease: () => void;
}

/**
 * One message: a head, then a number of events from a scan. Its length was promised before, so it
 * fails if the events turn out to have another size.
 */
export class EventSource implements ByteSource {
  // The client will resume its watch, and then receive the compaction error.
  readonly failure = {
    code: Code.unavailable,
    message: "skein: the events were compacted before they were read, watch again",
  };
  readonly #options: EventSourceOptions;
  #headAt = 0;
  #eventsLeft: number;
  /** Bytes of the events that are not begun. */
  #bytesLeft: number;
  /** How much of the present event is copied, and its size. */
  #eventAt = 0;
  #eventBytes = 0;
  /** Moves the scan back to the first event; null until that is begun. */
  #rewindScan: (() => void) | null = null;
  #isRepeatDue = false;

  constructor(options: EventSourceOptions) {
    this.#options = options;
    this.#eventsLeft = options.events;
    this.#bytesLeft = options.eventBytes;
  }

  repeat(): void {
    this.#isRepeatDue = true;
  }

  read(into: Uint8Array, at: number, maxBytes: number): number {
    try {
      return this.#read(into, at, maxBytes);
    } finally {
      this.#options.scan.pause();
    }
  }

  #read(into: Uint8Array, at: number, maxBytes: number): number {
    const { head, scan, isHeld, onTaken } = this.#options;
    if (!isHeld()) return -1;
    const isAtEnd = this.#eventsLeft === 0 && this.#eventAt === this.#eventBytes;
    if (isAtEnd && this.#isRepeatDue) this.#rewind();
    const fromHead = Math.min(head.length - this.#headAt, maxBytes);
    into.set(head.subarray(this.#headAt, this.#headAt + fromHead), at);
    this.#headAt += fromHead;
    let done = fromHead;
    if (this.#eventAt < this.#eventBytes && !this.#again()) return -1;
    while (done < maxBytes) {
      if (this.#eventAt === this.#eventBytes) {
        // The front end read past the end of the message.
        if (this.#eventsLeft === 0) return done === 0 ? -1 : done;
        const state = this.#next(done > 0);
        if (state === "paused") break;
        if (state === "end" || !this.#beginEvent()) return -1;
      }
      const target = { into, at: at + done, maxBytes: maxBytes - done };
      const copied = scan.copyPart(this.#eventAt, target);
      if (copied === 0) return -1;
      this.#eventAt += copied;
      done += copied;
    }
    onTaken(done);
    return done;
  }

  release(): void {
    this.#options.onRelease();
  }

  #rewind(): void {
    const { events, eventBytes } = this.#options;
    this.#rewindScan!();
    this.#isRepeatDue = false;
    this.#headAt = 0;
    this.#eventsLeft = events;
    this.#bytesLeft = eventBytes;
  }

  /** A read that has written bytes must report them, so it pauses instead of giving up. */
  #next(hasWritten: boolean): ReturnType<EventScan["next"]> {
    try {
      return this.#options.scan.next();
    } catch (error) {
      if (error instanceof DiskWait && hasWritten) return "paused";
      throw error;
    }
  }

  /** Finds the partly copied event again in a later event-loop iteration. */
  #again(): boolean {
    const { scan } = this.#options;
    return scan.again() && scan.size() === this.#eventBytes;
  }

  /** Begins the next event; false when it does not fit into the promised length. */
  #beginEvent(): boolean {
    const { scan } = this.#options;
    const bytes = scan.size();
    this.#rewindScan ??= scan.mark();
    this.#eventsLeft -= 1;
    this.#bytesLeft -= bytes;
    this.#eventAt = 0;
    this.#eventBytes = bytes;
    return this.#eventsLeft === 0 ? this.#bytesLeft === 0 : this.#bytesLeft > 0;
  }
}
