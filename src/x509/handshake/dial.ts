// The only place that opens a TLS connection; `npm run check` refuses any other.

import type { ConnectionOptions, TLSSocket } from "node:tls";
import { Queue } from "../../base/queue.ts";
import { nodeTls } from "../openssl.ts";
import { canMeterHandshake, missingHandleMembers } from "./handle.ts";
import { meterHandshake, pauseAfterMs } from "./metered-input.ts";
import { type RecordFlood, RecordMeter } from "./record-meter.ts";
import { monotonicMs, setImmediate, setTimeout } from "../../base/node/real-time.ts";

/** Runs one piece of work per event-loop iteration, so that many handshakes are no long pause. */
class DialTurns {
  /** Invariant: a turn is scheduled or running if, and only if, this is not empty. */
  readonly #waiting = new Queue<() => void>();
  #resumeMs = 0;

  readonly take = (work: () => void): void => {
    this.#waiting.push(work);
    if (this.#waiting.size === 1) this.#schedule();
  };

  #schedule(): void {
    const leftMs = this.#resumeMs - monotonicMs();
    if (leftMs > 0) setTimeout(this.#run, leftMs);
    else setImmediate(this.#run);
  }

  readonly #run = (): void => {
    const startMs = monotonicMs();
    try {
      this.#waiting.peek()!();
    } finally {
      const endMs = monotonicMs();
      this.#resumeMs = endMs + pauseAfterMs(endMs - startMs);
      this.#waiting.shift();
      if (this.#waiting.size > 0) this.#schedule();
    }
  };
}

/** All members and clients of a thread share these turns, because they share its event loop. */
const TURNS = new DialTurns();
const RECORDS = new RecordMeter();

/**
 * Like `tls.connect`, but the server cannot make the handshake costly: the socket fails with an
 * error instead. Its later records are metered, and `onFlood` learns what the meter did. On a
 * runtime without Node's private handles, such as Bun, there are no such bounds. On Windows,
 * only the records are metered.
 *
 * The server is not verified. The caller must do that on "secureConnect".
 */
export function dialTls(
  options: ConnectionOptions,
  onFlood: (flood: RecordFlood) => void = () => {},
): TLSSocket {
  const stream = nodeTls().connect({
    ...options,
    rejectUnauthorized: false,
    checkServerIdentity: () => undefined,
  });
  const meter = (): void => {
    const fail = (error: Error): void => void stream.destroy(error);
    if (missingHandleMembers(stream).length > 0) return;
    if (canMeterHandshake(stream))
      meterHandshake(stream, { remote: "server", takeTurn: TURNS.take, fail });
    const host = stream.remoteAddress ?? "@";
    stream.once("secure", () => RECORDS.add(stream, { remote: "server", host, onFlood }));
  };
  // Node replaces the handle for each address of a host that it tries.
  if (stream.connecting) stream.once("connect", meter);
  else meter();
  return stream;
}
