import { POLL_MS, RETRY_MS } from "../../platform/sched/retry.ts";
import { RoundRobin } from "../../platform/sched/round-robin.ts";
import type { Membership } from "../../state/membership/membership.ts";
import { type PeerResponse, sendRequest } from "../../consensus/transport/http-client.ts";
import { IdleConnections } from "../../consensus/transport/idle-connections.ts";
import type { Platform } from "../../platform/platform.ts";
import {
  decodeLeaseKeepAliveResponse,
  encodeLeaseKeepAliveRequestToBytes,
} from "../../proto/gen/etcdserverpb.ts";
import {
  decodeLeaseInternalResponse,
  encodeLeaseInternalRequestToBytes,
} from "../../proto/gen/leasepb.ts";
import { ProtoError } from "../../proto/wire.ts";
import type { HeadField } from "../../wire/http1/head.ts";
import type { KeeperFailure, LeaseKeeper } from "./lease-keeper.ts";

/**
 * A request is sent again after this time, or after so many election timeouts if that is longer.
 * On a new TLS connection it needs three round trips, which take seconds between distant members.
 * The leader may need another one to confirm its leadership, so a later attempt also gets the time
 * that has already passed. Otherwise no attempt could succeed on such a link. Once the link is
 * known to be slow, the first attempt gets a multiple of the time that the last answer took.
 */
const ANSWER = { msMin: 2000, electionTimeouts: 2, lastAnswers: 3 } as const;
/**
 * Maximum forwarded requests in flight; further ones are queued. Each needs its own connection, and
 * only 256 file descriptors are reserved for uses other than clients.
 */
export const FORWARDED_MAX = 128;

export interface RemoteLeasesOptions {
  readonly platform: Platform;
  readonly membership: Membership;
  /** 0n while unknown. */
  readonly leader: () => bigint;
  readonly memberId: bigint;
  /** True if this member is the primary lessor, which it becomes some time after its election. */
  readonly isPrimary: () => boolean;
  /** The pool in which the transport keeps a connection to member `id` open. */
  readonly poolOf: (id: bigint) => IdleConnections | undefined;
  /** The header fields by which the leader can refuse a member with another history. */
  readonly historyFields: () => readonly HeadField[];
  /** Member `id` has refused a request, or has not answered it. */
  readonly onFailure?: (id: bigint) => void;
  readonly timeoutMs: number;
  readonly electionTimeoutMs: number;
}

/** One attempt of a request to member `to`. It is given up after `waitMs`. */
interface Attempt {
  readonly to: bigint;
  readonly url: string;
  readonly path: string;
  readonly body: Uint8Array;
  readonly waitMs: number;
}

/** A request that waits for the answer of member `to`. */
interface Sending {
  readonly to: bigint;
  /** Gives the request up, and sends it to the current leader. */
  readonly redirect: () => void;
}

/** Forwards renewals and TTL queries to the leader's peer URLs, retrying until the timeout. */
export class RemoteLeases implements LeaseKeeper {
  readonly #options: RemoteLeasesOptions;
  /** This object's own connections, for peer URLs to which the transport has no open connection. */
  readonly #pool: IdleConnections;
  readonly #answerMs: number;
  /** How long the last successful attempt took. */
  #tookMs = 0;
  #tries = 0;
  /** The URL that answered last; empty when it does not any more. */
  #answering = "";
  /** The URL of the last request that got no answer. */
  #failing = "";
  readonly #inFlight = new Set<Sending>();
  #isWatching = false;
  readonly #waiting = new RoundRobin<() => void>();

  constructor(options: RemoteLeasesOptions) {
    this.#options = options;
    this.#answerMs = Math.max(ANSWER.msMin, ANSWER.electionTimeouts * options.electionTimeoutMs);
    this.#pool = new IdleConnections(options.platform.clock);
  }

  /** Closes the idle connections. */
  stop(): void {
    this.#pool.clear();
  }

  renew(id: bigint, done: (result: number | KeeperFailure) => void, owner = ""): void {
    const body = encodeLeaseKeepAliveRequestToBytes({ id });
    this.#sendRequest("/leases", owner, body, done, (bytes) => {
      const answer = decodeLeaseKeepAliveResponse(bytes, 0, bytes.length);
      return answer.id === id ? answer.ttl : null;
    });
  }

  secondsLeft(id: bigint, done: (result: number | KeeperFailure) => void, owner = ""): void {
    const leaseTimeToLiveRequest = { id, keys: false };
    const body = encodeLeaseInternalRequestToBytes({ leaseTimeToLiveRequest });
    this.#sendRequest("/leases/internal", owner, body, done, (bytes) => {
      const { leaseTimeToLiveResponse } = decodeLeaseInternalResponse(bytes, 0, bytes.length);
      return leaseTimeToLiveResponse?.id === id ? leaseTimeToLiveResponse.ttl : null;
    });
  }

  #sendRequest(
    path: string,
    owner: string,
    body: Uint8Array,
    done: (result: number | KeeperFailure) => void,
    read: (bytes: Uint8Array) => number | null,
  ): void {
    const { platform, leader, isPrimary, timeoutMs } = this.#options;
    const { clock } = platform;
    const startMs = clock.monotonicMs();
    const endMs = startMs + timeoutMs;
    const take = (answer: PeerResponse | null | "redirected"): void => {
      if (answer === "redirected") return attempt();
      const result = answer?.status === 200 ? numberIn(answer.body, read) : null;
      if (result !== null) done(result);
      else if (answer?.status === 404) done("not found");
      else clock.startTimer(RETRY_MS.request, attempt);
    };
    const attempt = (): void => {
      if (isPrimary()) {
        done("again");
        return;
      }
      if (clock.monotonicMs() >= endMs) {
        done(leader() === 0n ? "noLeader" : "timeout");
        return;
      }
      if (this.#inFlight.size === FORWARDED_MAX) {
        this.#waiting.add([owner, path], attempt);
        return;
      }
      const to = leader();
      const url = this.#urlOf(to);
      const nowMs = clock.monotonicMs();
      const wantedMs = Math.max(
        this.#answerMs + nowMs - startMs,
        ANSWER.lastAnswers * this.#tookMs,
      );
      const waitMs = Math.max(this.#answerMs, Math.min(wantedMs, endMs - nowMs));
      if (url === undefined) clock.startTimer(RETRY_MS.request, attempt);
      else this.#post({ to, url, path, body, waitMs }, take);
    };
    attempt();
  }

  /**
   * Chooses a peer URL of member `id`, preferably one that is known to work. An unreachable URL
   * could delay a renewal until the lease has expired.
   */
  #urlOf(id: bigint): string | undefined {
    const { membership, memberId, poolOf } = this.#options;
    const urls = id === memberId ? [] : (membership.get(id)?.peerUrls ?? []);
    const next = urls[this.#tries % Math.max(urls.length, 1)];
    this.#tries += 1;
    if (urls.includes(this.#answering)) return this.#answering;
    return urls.find((url) => url !== this.#failing && poolOf(id)?.reaches(url)) ?? next;
  }

  #post(
    { to, url, path, body, waitMs }: Attempt,
    done: (answer: PeerResponse | null | "redirected") => void,
  ): void {
    const { platform, historyFields, poolOf } = this.#options;
    const end: typeof done = (answer) => {
      this.#inFlight.delete(sending);
      // Start queued requests before calling `done`, which may send another request and starve
      // them. This is a loop because a queued request can finish without being sent.
      while (this.#inFlight.size < FORWARDED_MAX && this.#waiting.size > 0) this.#waiting.take()();
      done(answer);
    };
    const redirect = (): void => {
      cancel();
      end("redirected");
    };
    const sending = { to, redirect };
    this.#inFlight.add(sending);
    // A new connection may need DNS at both ends, which can fail while Raft's streams stay open.
    const probed = poolOf(to);
    const pool = probed?.reaches(url) === true ? probed : this.#pool;
    const fields = [["Content-Type", "application/protobuf"], ...historyFields()] as const;
    const request = { url, method: "POST", path, fields, body, pool } as const;
    const sentMs = platform.clock.monotonicMs();
    const cancel = sendRequest(platform, { ...request, timeoutMs: waitMs }, (answer) => {
      if (answer?.status === 200) this.#tookMs = platform.clock.monotonicMs() - sentMs;
      else if (answer?.status !== 404) this.#options.onFailure?.(to);
      if (answer === null) this.#failing = url;
      if (answer !== null) this.#answering = url;
      else if (this.#answering === url) this.#answering = "";
      end(answer);
    });
    this.#watchLeader();
  }

  /** Redirects the requests in flight when another member leads. The old leader may be frozen. */
  #watchLeader(): void {
    if (this.#isWatching || this.#inFlight.size === 0) return;
    this.#isWatching = true;
    this.#options.platform.clock.startTimer(POLL_MS.leader, () => {
      this.#isWatching = false;
      const leader = this.#options.leader();
      for (const { to, redirect } of this.#inFlight) if (leader !== 0n && to !== leader) redirect();
      this.#watchLeader();
    });
  }
}

function numberIn(bytes: Uint8Array, read: (bytes: Uint8Array) => number | null): number | null {
  try {
    return read(bytes);
  } catch (error) {
    if (error instanceof ProtoError) return null;
    throw error;
  }
}
