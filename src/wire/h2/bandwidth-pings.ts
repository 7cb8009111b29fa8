import type { OutputBuffer } from "./output.ts";

/** The payload with which grpc-go measures the bandwidth-delay product. Keepalives have zeros. */
const PAYLOAD = Uint8Array.of(2, 4, 16, 16, 9, 14, 7, 7);
/**
 * grpc-go enlarges its windows if two thirds of their size, at first 64 KiB, arrive between two
 * answers. Well below that amount, the answer changes nothing.
 */
const QUIET_BYTES_MAX = 32 * 1024;

/**
 * Delays the answer to grpc-go's bandwidth ping while a server sends little. That client pings
 * whenever it receives data and has no ping outstanding. With prompt answers, each reply and watch
 * event would cost another wake-up, read and write.
 *
 * Invariant: each ping gets one answer, at the next tick at the latest.
 */
export class BandwidthPings {
  readonly #out: OutputBuffer;
  #isOwed = false;
  /** Output since the last answer. */
  #sentBytes = 0;

  constructor(out: OutputBuffer) {
    this.#out = out;
  }

  /** Takes over the ping whose payload is at `bytes[at]`. False if the caller has to answer it. */
  accept(bytes: Uint8Array, at: number): boolean {
    // Answers keep the order of their pings.
    this.answer();
    for (let i = 0; i < PAYLOAD.length; i++) if (bytes[at + i] !== PAYLOAD[i]) return false;
    this.#isOwed = true;
    this.sending(0);
    return true;
  }

  /** Call before `bytes` of output are taken. */
  sending(bytes: number): void {
    this.#sentBytes = Math.min(this.#sentBytes + bytes, QUIET_BYTES_MAX);
    if (this.#sentBytes === QUIET_BYTES_MAX) this.answer();
  }

  /** Writes the delayed answer, if there is one. */
  answer(): void {
    if (!this.#isOwed) return;
    this.#isOwed = false;
    this.#sentBytes = 0;
    this.#out.pingAck(PAYLOAD, 0);
  }
}
