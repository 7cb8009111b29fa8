import { crc32cUpdate } from "../base/crc32c.ts";
import type { Obstacle } from "../consensus/group/availability.ts";
import type { Counter } from "../platform/metrics.ts";
import type { Platform } from "../platform/platform.ts";
import type { CallTable } from "../rpc/call-table.ts";
import type { Call } from "../rpc/call.ts";
import type { WireError } from "../rpc/errors.ts";
import type { MethodPath, RpcMethod } from "../rpc/methods.ts";
import { redirectStatus, type RepeatingClient, repeatingClientOf } from "../rpc/redirect-status.ts";
import type { CallId } from "../rpc/rpc.ts";
import { redirectText } from "../wire/grpc/redirect.ts";
import type { Proposer } from "./propose/proposer.ts";
import type { WatchService } from "./watch/watch-service.ts";

/**
 * A repeated call waits for this long before it is sent elsewhere. Its client may have no member
 * that serves, and the 100 attempts of etcd's Go client must then last for a minute. This wait also
 * paces circling watches.
 */
const HOLD_MS = 700;
/** The wait of a call's first attempts, and of a renewal, whose lease could expire meanwhile. */
const SHORT_HOLD_MS = 100;
/**
 * So many attempts of a request get the short wait. All calls of a Go client share one round robin,
 * so a client of three members can meet the same member several times in a row.
 */
const SHORT_ATTEMPTS = 3;
/** The attempts of at most this many requests are counted, in 3 MB. Others get the long wait. */
const COUNTED_MAX = 100_000;
/** The counts are dropped at this interval, which costs a waiting call `SHORT_ATTEMPTS` again. */
const COUNTED_MS = 60_000;
/** The time in each tick for searching the store on behalf of watch streams. */
const SEARCH_MS = 10;
/**
 * The wait of a Go client's stream that has a token. That client logs in before each new stream,
 * so a short outage would end in a storm of password checks. A renewal times out after as long.
 */
const LOGIN_HOLD_MS = 7000;

const CAUSES: Readonly<Record<Obstacle, string>> = {
  "no-quorum": "this member has no contact with a quorum",
  "own-disk": "this member's disk is too far behind",
  "needed-disk": "this member's disk hangs, and the quorum needs it",
};
const REMEDIES: Readonly<Record<Obstacle, string>> = {
  "no-quorum": "Check that the other members run, and the network between their peer ports.",
  "own-disk": "Check the device and the file system of the data directory.",
  "needed-disk": "Check the device of the data directory, and that all other members run.",
};

/** These calls need the other members in every phase, and a repetition does no harm. */
const ALWAYS_WAITING: ReadonlySet<string> = new Set<MethodPath>([
  "etcdserverpb.Watch/Watch",
  "etcdserverpb.Lease/LeaseTimeToLive",
  "etcdserverpb.Auth/Authenticate",
]);
/** Unlike `Lock`, a write of these services waits for a read index only before its proposal. */
const READ_FIRST_SERVICES: ReadonlySet<string> = new Set(["etcdserverpb.KV", "etcdserverpb.Lease"]);

export interface RedirectsOptions {
  readonly platform: Pick<Platform, "clock" | "logger" | "metrics">;
  readonly calls: CallTable;
  readonly proposer: Pick<Proposer, "withdraw">;
  readonly watch: Pick<WatchService, "prepareResume">;
  /** The calls that wait for a read index, or until it is applied. */
  readonly readers: () => Iterable<CallId>;
  readonly hasEtcdPeer: () => boolean;
}

/** A call that has been held for long enough. */
interface DueCall {
  readonly client: RepeatingClient;
  readonly status: WireError;
}

/**
 * Sends clients to another member while this one cannot serve (docs/design/failover.md#redirects).
 * It ends only calls that wait for the cluster, so the status, snapshots and serializable reads go
 * on.
 *
 * Invariant: a write is sent elsewhere only if it has no proposal yet, or that was withdrawn.
 * Invariant: a watch stream is sent elsewhere only if `Resumption` has found that to be harmless.
 */
export class Redirects {
  readonly #options: RedirectsOptions;
  readonly #count: Counter;
  #obstacle: Obstacle | null = null;
  /** When each call was first seen during the obstacle, in monotonic ms. */
  #seenMs = new Map<CallId, number>();
  /** How often each request has arrived since `#countedSinceMs`, by a checksum of its bytes. */
  readonly #attempts = new Map<number, number>();
  #countedSinceMs = 0;
  /** The calls that have arrived since the last tick, or are held, and get the short wait. */
  #earlyAttempts = new Set<CallId>();

  constructor(options: RedirectsOptions) {
    this.#options = options;
    const { metrics } = options.platform;
    this.#count = metrics.counter({
      name: "skein_server_redirected_calls_total",
      help: "Calls that this member has sent to another member, because it could not serve them.",
    });
    metrics.sampled(
      {
        name: "skein_server_redirecting",
        help: "1 while this member cannot serve, and sends its clients to other members.",
        type: "gauge",
      },
      () => Number(this.#obstacle !== null),
    );
  }

  /**
   * Call for each request that the service gets. No client numbers its attempts, but a repeated
   * request has the same bytes. Equal requests of different callers merely wait for longer.
   */
  arrived({ id, method }: Call, bytes: Uint8Array, start: number, end: number): void {
    if (this.#obstacle === null || method.kind !== "unary") return;
    const checksum = crc32cUpdate(method.id, bytes, start, end);
    const attempts = this.#attempts.get(checksum) ?? 0;
    if (attempts === SHORT_ATTEMPTS || this.#attempts.size === COUNTED_MAX) return;
    this.#attempts.set(checksum, attempts + 1);
    this.#earlyAttempts.add(id);
  }

  /** Call once per tick, with `Availability.lasting`. */
  tick(obstacle: Obstacle | null): void {
    const isFirst = this.#obstacle === null;
    if (obstacle !== this.#obstacle) this.#changeTo(obstacle);
    if (obstacle === null) return;
    const { calls, proposer, watch, readers, platform } = this.#options;
    const nowMs = platform.clock.monotonicMs();
    if (nowMs - this.#countedSinceMs >= COUNTED_MS) {
      this.#countedSinceMs = nowMs;
      this.#attempts.clear();
    }
    const due = this.#dueCalls(obstacle, isFirst);
    if (due.size === 0) return;
    const reading = new Set(readers());
    const withdrawn = new Set(proposer.withdraw((callId) => due.has(callId)));
    for (const [callId, { client, status }] of due) {
      const call = calls.find(callId);
      if (call === null) continue;
      if (!withdrawn.has(callId) && !waitsWithoutEffect(call, obstacle, reading)) continue;
      if (!watch.prepareResume(callId, client, nowMs + SEARCH_MS)) {
        // The stream's client may catch up, or cancel the watcher that holds the stream here.
        this.#seenMs.set(callId, nowMs);
        continue;
      }
      this.#count.add(1);
      calls.sendBack(callId, status);
    }
  }

  #changeTo(obstacle: Obstacle | null): void {
    const { logger } = this.#options.platform;
    this.#obstacle = obstacle;
    this.#seenMs.clear();
    this.#attempts.clear();
    this.#earlyAttempts.clear();
    if (obstacle === null) return logger.log("info", "this member serves its clients again");
    logger.log("warn", "this member cannot serve, and sends its clients to other members", {
      reason: CAUSES[obstacle],
      remedy: REMEDIES[obstacle],
    });
  }

  /** The calls of repeating clients that were held for long enough. */
  #dueCalls(obstacle: Obstacle, isFirst: boolean): Map<CallId, DueCall> {
    const { calls, platform } = this.#options;
    const nowMs = platform.clock.monotonicMs();
    const hasEtcdPeer = this.#options.hasEtcdPeer();
    const message = redirectText(CAUSES[obstacle]);
    const seenMs = new Map<CallId, number>();
    const earlyAttempts = new Set<CallId>();
    const due = new Map<CallId, DueCall>();
    for (const callId of calls.select(({ handler }) => handler !== null)) {
      const { method } = calls.find(callId)!;
      const client = repeatingClientOf(calls, callId);
      const status = client && redirectStatus(client, method, message);
      if (client === null || status === null) continue;
      const sinceMs = this.#seenMs.get(callId) ?? nowMs;
      seenMs.set(callId, sinceMs);
      const logsIn = client !== "skein" && calls.metadata(callId, "token") !== undefined;
      const isEarly = this.#earlyAttempts.has(callId);
      if (isEarly) earlyAttempts.add(callId);
      const holdMs = holdMsOf(method, obstacle, { logsIn, isEarly, isFirst, hasEtcdPeer });
      if (nowMs - sinceMs >= holdMs) due.set(callId, { client, status });
    }
    this.#earlyAttempts = earlyAttempts;
    this.#seenMs = seenMs;
    return due;
  }
}

interface Circumstances {
  /** True if the client logs in before it opens another stream. */
  readonly logsIn: boolean;
  /** True for one of the first `SHORT_ATTEMPTS` of a unary call. */
  readonly isEarly: boolean;
  /** True at the first tick of a lasting obstacle. */
  readonly isFirst: boolean;
  readonly hasEtcdPeer: boolean;
}

/** How long a call waits at this member before it is sent elsewhere, in ms; Infinity for never. */
export function holdMsOf(
  { kind, effect }: Pick<RpcMethod, "kind" | "effect">,
  obstacle: Obstacle,
  { logsIn, isEarly, isFirst, hasEtcdPeer }: Circumstances,
): number {
  // Streams are served here as well as elsewhere, and the login for a new one would need a commit.
  if (kind !== "unary" && obstacle === "needed-disk") return Infinity;
  if (logsIn && kind !== "unary" && obstacle === "no-quorum") {
    // Without a quorum, etcd fails the login with a time-out, which ends the watch for good.
    return hasEtcdPeer ? Infinity : LOGIN_HOLD_MS;
  }
  // The calls of the first tick have been waiting while the obstacle became a lasting one.
  if (isFirst) return 0;
  return isEarly || effect === "renewal" ? SHORT_HOLD_MS : HOLD_MS;
}

function waitsWithoutEffect(
  { id, method }: Call,
  obstacle: Obstacle,
  reading: ReadonlySet<CallId>,
): boolean {
  // The leader renews a lease, so a renewal needs this member's disk only if it waits for apply.
  if (method.effect === "renewal") return obstacle === "no-quorum" || reading.has(id);
  if (ALWAYS_WAITING.has(method.path)) return true;
  return reading.has(id) && (method.effect === "read" || READ_FIRST_SERVICES.has(method.service));
}
