// Backpressure for requests. A gRPC message starts with its length, so the server can decide
// after the first frame whether it has memory for the rest. See docs/guides/tuning.md#memory.

import { hostOf } from "../../base/address.ts";
import type { Clock, TimerHandle } from "../../platform/clock.ts";
import type { Party } from "../../platform/sched/fair-share.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import type { GrpcCall, CallConnection } from "./call.ts";
import {
  LARGE_REQUEST_BYTES,
  MODEST_CONNECTION_BYTES,
  STREAM_WINDOW_BYTES,
  THROTTLED_WINDOW_BYTES,
} from "./limits.ts";

/**
 * The part of a memory limit that admitted requests may reserve. The rest is for the first frames
 * of waiting requests, for data that was already in flight, and for replies.
 */
const RESERVABLE_FRACTION = 1 / 4;
/**
 * Memory is short above this part of the cap. Receive buffers grow by doubling, so one more read on
 * each connection may double it, and the reservations must still fit.
 */
const PRESSURE_FRACTION = 1 / 3;
/** Interval at which the progress of senders is checked, in ms. */
const CHECK_MS = 100;
/** A sender is slow below this many bytes per check, and stalled below this many per timeout. */
const PROGRESS_BYTES = 64 * 1024;
/** The timeout of 5 s. It is counted in checks, so that a pause of this process does not count. */
const TIMEOUT_CHECKS = 50;

/** A request that needs admission, from its first frame until its call ends. */
interface Upload {
  readonly call: GrpcCall;
  readonly sender: Sender;
  /** Its user, or else its host. */
  readonly client: string;
  /** The announced length. */
  readonly bytes: number;
  /** Its part of the server's reservations: `bytes` or 0. */
  sharedBytes: number;
  /** Checks since the request was dispatched. */
  ageChecks: number;
  /** True once its stream has the extra credit that makes up for a throttled window. */
  isWidened: boolean;
}

/** The uploads of one connection. Invariant: each upload is in exactly one of the three sets. */
class Sender {
  readonly connection: CallConnection;
  readonly waiting = new Set<Upload>();
  readonly receiving = new Set<Upload>();
  readonly dispatched = new Set<Upload>();
  /** The size of the uploads that are not waiting. */
  reservedBytes = 0;
  /** Bytes received since `slowChecks` was reset. */
  progressBytes = 0;
  slowChecks = 0;
  /** Checks at which all its uploads were waiting while another sender was slow. */
  starvedChecks = 0;
  /** True while its stream windows are THROTTLED_WINDOW_BYTES. */
  isThrottled = false;

  constructor(connection: CallConnection) {
    this.connection = connection;
  }
}

export interface AdmissionOptions {
  readonly clock: Clock;
  /** The `connections` account. */
  readonly memory: MemoryAccount;
  readonly connectionMemoryBytes: number;
  /** Must end the call. */
  readonly onStalled: (call: GrpcCall) => void;
  readonly partyOf: (call: GrpcCall) => Party;
}

/**
 * Decides which large requests get flow-control credit: in order within a connection, and round
 * robin over connections. Small requests and the messages of client streams never wait here.
 * Under memory pressure, a request counts as large from THROTTLED_WINDOW_BYTES on.
 *
 * Invariant: an admitted request gets credit until it is complete, so partly received requests
 * cannot deadlock.
 * Invariant: slow senders delay a connection's next request by at most the timeout.
 */
export class Admission {
  readonly #options: AdmissionOptions;
  readonly #uploads = new Map<GrpcCall, Upload>();
  readonly #senders = new Map<CallConnection, Sender>();
  /** Senders with waiting uploads, in the order of their next admission. */
  readonly #queue = new Set<Sender>();
  /** The sum of `sharedBytes`. */
  #reservedBytes = 0;
  /** The same by client. No value is 0. */
  readonly #reservedBy = new Map<string, number>();
  #timer: TimerHandle | null = null;

  constructor(options: AdmissionOptions) {
    this.#options = options;
  }

  /** The size up to which the requests of `connection` need no admission now. */
  exemptBytes(connection: CallConnection): number {
    const isThrottled = this.#senders.get(connection)?.isThrottled ?? false;
    return isThrottled ? THROTTLED_WINDOW_BYTES : LARGE_REQUEST_BYTES;
  }

  /** Call when `bytes` of an incomplete request of `messageBytes` have arrived. */
  received(call: GrpcCall, messageBytes: number, bytes: number): void {
    const { sender } = this.#uploads.get(call) ?? this.#begin(call, messageBytes);
    sender.progressBytes += bytes;
    // A pause could last long enough for the leases of this connection to expire.
    if (sender.connection.livenessCalls > 0) return;
    // Hundreds of connections may each have a full window in flight. Leave that in the kernel.
    if (sender.reservedBytes === 0 && this.#isMemoryShort) sender.connection.suspendInput(true);
  }

  /** Call when the request is complete. Its initial window may have sufficed without admission. */
  dispatched(call: GrpcCall, messageBytes: number): void {
    let upload = this.#uploads.size === 0 ? undefined : this.#uploads.get(call);
    if (upload === undefined) {
      if (messageBytes <= THROTTLED_WINDOW_BYTES || !this.#isUnderPressure(call.connection!))
        return;
      upload = this.#begin(call, messageBytes);
    }
    const { sender } = upload;
    if (sender.waiting.has(upload)) this.#admit(upload);
    sender.receiving.delete(upload);
    sender.dispatched.add(upload);
    this.#share(upload, upload.bytes);
    if (this.#needsThrottle(sender)) setThrottled(sender, true);
  }

  /** Releases the reservation of a call, if it has one. */
  release(call: GrpcCall): void {
    const upload = this.#uploads.size === 0 ? undefined : this.#uploads.get(call);
    if (upload === undefined) return;
    const { sender } = upload;
    this.#uploads.delete(call);
    if (!sender.waiting.delete(upload)) sender.reservedBytes -= upload.bytes;
    sender.receiving.delete(upload);
    sender.dispatched.delete(upload);
    this.#share(upload, 0);
    if (sender.waiting.size === 0) {
      this.#queue.delete(sender);
      sender.connection.suspendInput(false);
    } else if (this.#isMemoryShort && upload.call.clientEnded) {
      // The next request may have used its initial window meanwhile. Finish it first: round robin
      // would leave such a buffer behind on every connection.
      const next = firstOf(sender.waiting);
      if (next.call.chargedBytes > 2 * LARGE_REQUEST_BYTES && sender.reservedBytes === 0)
        this.#admit(next);
    }
    this.#admitWaiting();
    this.#admitLight(sender);
  }

  get #isMemoryShort(): boolean {
    const { usedBytes, capBytes } = this.#options.memory;
    return usedBytes > capBytes * PRESSURE_FRACTION;
  }

  #isUnderPressure({ memoryUsedBytes }: CallConnection): boolean {
    const { connectionMemoryBytes } = this.#options;
    return this.#isMemoryShort || memoryUsedBytes > connectionMemoryBytes * RESERVABLE_FRACTION;
  }

  /** Requests of one frame arrive whole, so only a smaller window can make them wait. */
  #needsThrottle({ waiting, reservedBytes, connection }: Sender): boolean {
    if (waiting.size > 0) return true;
    return reservedBytes > MODEST_CONNECTION_BYTES && this.#isUnderPressure(connection);
  }

  #begin(call: GrpcCall, bytes: number): Upload {
    const connection = call.connection!;
    const sender = this.#senders.get(connection) ?? new Sender(connection);
    const { user, address } = this.#options.partyOf(call);
    const client = user ?? hostOf(address);
    const upload = { call, sender, client, bytes, sharedBytes: 0, ageChecks: 0, isWidened: false };
    this.#senders.set(connection, sender);
    this.#uploads.set(call, upload);
    if (this.#timer === null) this.#timer = this.#options.clock.startTimer(CHECK_MS, this.#check);
    connection.h2.setAutoCredit(call.streamId, false);
    sender.waiting.add(upload);
    this.#queue.add(sender);
    this.#admitWaiting();
    this.#admitLight(sender);
    if (sender.waiting.size > 0) setThrottled(sender, true);
    return upload;
  }

  #admitWaiting(): void {
    const { memory, connectionMemoryBytes } = this.#options;
    // `#admit` moves a sender to the end of the set, where this loop reaches it again.
    for (const sender of this.#queue) {
      const upload = firstOf(sender.waiting);
      if (!fits(upload, sender.reservedBytes, connectionMemoryBytes)) continue;
      if (!fits(upload, this.#reservedBytes, memory.limitBytes)) return;
      this.#admit(upload);
    }
  }

  /** A client without a reservation does not queue behind the many connections of another one. */
  #admitLight({ waiting, reservedBytes }: Sender): void {
    if (waiting.size === 0 || reservedBytes > 0) return;
    const upload = firstOf(waiting);
    if (this.#reservedBy.has(upload.client)) return;
    // Requests that arrived whole can take one client beyond its reservable part.
    const isOnlyRival = this.#reservedBy.size === 1;
    const { limitBytes } = this.#options.memory;
    if (isOnlyRival || fits(upload, this.#reservedBytes, 2 * limitBytes)) this.#admit(upload);
  }

  #admit(upload: Upload): void {
    const { sender } = upload;
    const { connection } = sender;
    sender.waiting.delete(upload);
    sender.receiving.add(upload);
    sender.reservedBytes += upload.bytes;
    sender.starvedChecks = 0;
    this.#share(upload, upload.bytes);
    this.#queue.delete(sender);
    if (sender.waiting.size > 0) this.#queue.add(sender);
    connection.h2.setAutoCredit(upload.call.streamId, true);
    if (sender.isThrottled) restoreWindow(upload);
    connection.suspendInput(false);
    connection.scheduleFlush();
  }

  #share(upload: Upload, bytes: number): void {
    this.#reservedBytes += bytes - upload.sharedBytes;
    const ofClient = (this.#reservedBy.get(upload.client) ?? 0) + bytes - upload.sharedBytes;
    if (ofClient === 0) this.#reservedBy.delete(upload.client);
    else this.#reservedBy.set(upload.client, ofClient);
    upload.sharedBytes = bytes;
  }

  readonly #check = (): void => {
    let isAnySlow = false;
    for (const sender of this.#senders.values()) {
      this.#checkProgress(sender);
      isAnySlow ||= sender.slowChecks > 1;
    }
    for (const sender of this.#senders.values()) {
      // A call that stays open, such as a campaign, must not block later requests.
      for (const upload of sender.dispatched) {
        if (++upload.ageChecks >= TIMEOUT_CHECKS) this.release(upload.call);
      }
      if (!this.#needsThrottle(sender)) setThrottled(sender, false);
      if (sender.reservedBytes > 0) continue;
      if (sender.waiting.size === 0) this.#senders.delete(sender.connection);
      else if (isAnySlow && ++sender.starvedChecks >= TIMEOUT_CHECKS)
        this.#admit(firstOf(sender.waiting));
    }
    this.#admitWaiting();
    const { clock } = this.#options;
    this.#timer = this.#senders.size === 0 ? null : clock.startTimer(CHECK_MS, this.#check);
  };

  #checkProgress(sender: Sender): void {
    if (sender.receiving.size === 0 || sender.progressBytes >= PROGRESS_BYTES) {
      sender.progressBytes = 0;
      sender.slowChecks = 0;
      return;
    }
    // The first check may come right after an admission.
    if (++sender.slowChecks === 1) return;
    // Announcing a request costs nothing, so a slow sender's reservations delay only itself.
    for (const upload of sender.receiving) this.#share(upload, 0);
    if (sender.slowChecks < TIMEOUT_CHECKS) return;
    if (sender.waiting.size === 0 && !this.#isMemoryShort) return;
    for (const { call } of [...sender.waiting, ...sender.receiving]) this.#options.onStalled(call);
  }
}

function firstOf(uploads: ReadonlySet<Upload>): Upload {
  return uploads.values().next().value!;
}

/** A request that is alone always fits. */
function fits({ bytes }: Upload, reservedBytes: number, limitBytes: number): boolean {
  return reservedBytes === 0 || reservedBytes + bytes <= limitBytes * RESERVABLE_FRACTION;
}

/** Withholding credit is not enough: every new stream could still send a full initial window. */
function setThrottled(sender: Sender, isThrottled: boolean): void {
  if (sender.isThrottled === isThrottled) return;
  sender.isThrottled = isThrottled;
  const { connection } = sender;
  connection.h2.announceStreamWindow(isThrottled ? THROTTLED_WINDOW_BYTES : STREAM_WINDOW_BYTES);
  if (isThrottled) for (const upload of sender.receiving) restoreWindow(upload);
  connection.scheduleFlush();
}

/** Lets an admitted request continue at full speed on a throttled connection. */
function restoreWindow(upload: Upload): void {
  // The stream keeps the credit when the throttling ends, so a second grant would add to it.
  if (upload.isWidened) return;
  upload.isWidened = true;
  const { sender, call } = upload;
  const bytes = STREAM_WINDOW_BYTES - THROTTLED_WINDOW_BYTES;
  sender.connection.h2.widenStreamWindow(call.streamId, bytes);
}
