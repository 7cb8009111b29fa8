import { VIEW_IDLE_MAX_MS, VIEW_PROGRESS_BYTES } from "../state/mvcc/store/store.ts";
import { type ByteSource, Code } from "../rpc/rpc.ts";

/**
 * Bytes that all large ranges together may hold, for their requests and the entries of those that
 * sort or filter: four million entries. One that is alone may be larger.
 */
const HELD_BYTES_MAX = 256 * 1024 * 1024;

/** Counts the memory of large ranges and replies, so that many at once do not use up all of it. */
export class ReplyMemory {
  #takenBytes = 0;
  readonly #bytesMax: number;
  readonly #unread = new Set<HeldReply>();

  constructor(bytesMax = HELD_BYTES_MAX) {
    this.#bytesMax = bytesMax;
  }

  get takenBytes(): number {
    return this.#takenBytes;
  }

  /**
   * Takes `bytes` for a caller that has `heldBytes` already; false, with nothing taken, when others
   * hold too much.
   */
  take(bytes: number, heldBytes: number): boolean {
    const others = this.#takenBytes - heldBytes;
    if (others > 0 && this.#takenBytes + bytes > this.#bytesMax) return false;
    this.#takenBytes += bytes;
    return true;
  }

  give(bytes: number): void {
    this.#takenBytes -= bytes;
  }

  /**
   * The reply `source`, which gives back what it took of this memory when it is released. It is
   * given up when others may need that and its reader stopped for as long as a view would wait;
   * `onGivenUp` is called then.
   */
  untilRead(source: ByteSource, onGivenUp?: () => void): ByteSource {
    const reply = new HeldReply({ source, onGivenUp }, this.#unread);
    this.#unread.add(reply);
    return reply;
  }

  /** Once a tick: when half is taken, replies that nobody reads are given up. */
  expire(nowMs: number): void {
    if (this.#takenBytes <= this.#bytesMax / 2) return;
    for (const reply of this.#unread) if (reply.isIdle(nowMs)) reply.giveUp();
  }
}

const GIVEN_UP = {
  code: Code.aborted,
  message: "skein: the reply was given up, nobody read it for 30 s",
};

/** What a reply holds until it is released. */
interface Held {
  readonly source: ByteSource;
  readonly onGivenUp: (() => void) | undefined;
}

/** A reply that holds memory. */
class HeldReply implements ByteSource {
  /** Null once it is released: the call of a reply that was given up may stay for ever. */
  #held: Held | null;
  readonly #unread: Set<HeldReply>;
  /** Why it failed, once it is released. */
  #failure: ByteSource["failure"];
  /** Since when less was taken than counts; null: since it was looked at last. */
  #sinceMs: number | null = null;
  #takenBytes = 0;

  constructor(held: Held, unread: Set<HeldReply>) {
    this.#held = held;
    this.#unread = unread;
  }

  get failure(): NonNullable<ByteSource["failure"]> {
    return this.#held?.source.failure ?? this.#failure ?? GIVEN_UP;
  }

  read(into: Uint8Array, at: number, maxBytes: number): number {
    if (this.#held === null) return -1;
    const count = this.#held.source.read(into, at, maxBytes);
    this.#takenBytes += Math.max(0, count);
    return count;
  }

  release(): void {
    if (this.#held === null) return;
    const { source } = this.#held;
    this.#held = null;
    this.#failure = source.failure;
    this.#unread.delete(this);
    source.release();
  }

  /** Its reader is told when it wants more. */
  giveUp(): void {
    const onGivenUp = this.#held?.onGivenUp;
    this.release();
    this.#failure = GIVEN_UP;
    onGivenUp?.();
  }

  /** To be asked again and again. */
  isIdle(nowMs: number): boolean {
    if (this.#sinceMs === null || this.#takenBytes >= VIEW_PROGRESS_BYTES) {
      this.#sinceMs = nowMs;
      this.#takenBytes = 0;
    }
    return nowMs - this.#sinceMs > VIEW_IDLE_MAX_MS;
  }
}
