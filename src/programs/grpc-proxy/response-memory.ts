import { type Reservation, Reservations } from "../../platform/sched/reservations.ts";
import type { ProcessPlatform } from "../../platform/sched/resources.ts";
import type { WireError } from "../../rpc/errors.ts";
import { type CallId, Code } from "../../rpc/rpc.ts";
import type { CallTable } from "../../rpc/call-table.ts";
import { PartsSource, SMALL_REPLY_BYTES } from "../../rpc/parts.ts";
import type { Party } from "../../platform/sched/fair-share.ts";

/** One response may take this part of the process's memory limit. */
const PROCESS_FRACTION_MAX = 1 / 3;
/** A response counts for at most this part of the account, so one that is larger fits alone. */
const ACCOUNT_FRACTION_MAX = 3 / 4;

/** Ends a call whose responses have lost their memory. */
export const TOO_SLOW: WireError = {
  code: Code.unavailable,
  message: "skein: the proxy has no memory for responses that the client does not read",
};

/** True for the error of a response that exceeds the proxy's memory or `--max-recv-bytes`. */
export function isTooLarge({ message }: WireError): boolean {
  return /^(?:skein: no memory for a response|grpc: received message larger)/u.test(message);
}

/** Counts large responses for their clients, from their length prefix until they are read. */
export class ResponseMemory {
  readonly reservations: Reservations;
  /** A response that needs more can never be served. */
  readonly bytesMax: number;
  /** Replies that are being read. One that several calls share counts once. */
  readonly #unread = new Map<Uint8Array, { reservation: Reservation; readers: Set<CallId> }>();

  constructor({ memory, clock }: Pick<ProcessPlatform, "memory" | "clock">) {
    this.reservations = new Reservations(memory.account("replies"), clock);
    this.bytesMax = memory.limitBytes * PROCESS_FRACTION_MAX;
  }

  /** Returns null if the client has to wait; see `Reservations.take`. */
  reserve(party: Party, bytes: number, insists: boolean, evict: () => void): Reservation | null {
    const { reservations } = this;
    const reservation = reservations.open(party, evict);
    const counted = Math.min(
      bytes,
      Math.floor(reservations.memory.limitBytes * ACCOUNT_FRACTION_MAX),
    );
    if (reservations.take(reservation, counted, insists)) return reservation;
    reservations.close(reservation);
    return null;
  }

  /** Answers a unary call, as fast as its client reads. */
  reply(calls: CallTable, callId: CallId, message: Uint8Array): void {
    if (message.length <= SMALL_REPLY_BYTES) return calls.reply(callId, message, 0, message.length);
    const call = calls.find(callId);
    if (call === null) return;
    const evict = (): void => {
      for (const reader of [...readers]) calls.pulled.get(reader)?.fail(TOO_SLOW);
    };
    const { reservation, readers } = this.#unread.get(message) ?? {
      reservation: this.reserve(call.caller, message.length, true, evict)!,
      readers: new Set<CallId>(),
    };
    this.#unread.set(message, { reservation, readers: readers.add(callId) });
    const source = new PartsSource([message], () => {
      readers.delete(callId);
      if (readers.size > 0) return;
      this.#unread.delete(message);
      this.reservations.close(reservation);
    });
    calls.replyFrom(callId, message.length, {
      read: (into, at, maxBytes) => {
        this.reservations.take(reservation, 0);
        return source.read(into, at, maxBytes);
      },
      release: () => source.release(),
    });
  }
}
