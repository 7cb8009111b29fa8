import { RETRY_MS } from "../../platform/sched/retry.ts";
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
 */
const ANSWER = { msMin: 2000, electionTimeouts: 2 } as const;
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
  /** Lets the leader refuse a member with another history. */
  readonly historyFields: () => readonly HeadField[];
  readonly timeoutMs: number;
  readonly electionTimeoutMs: number;
}

/** Forwards renewals and TTL queries to the leader's peer URLs, retrying until the timeout. */
export class RemoteLeases implements LeaseKeeper {
  readonly #options: RemoteLeasesOptions;
  readonly #pool: IdleConnections;
  readonly #answerMs: number;
  #tries = 0;
  /** The URL that answered last; empty when it does not any more. */
  #answering = "";
  #inFlight = 0;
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
    const { platform, membership, leader, memberId, isPrimary, timeoutMs } = this.#options;
    const { clock } = platform;
    const endMs = clock.monotonicMs() + timeoutMs;
    const take = (answer: PeerResponse | null): void => {
      this.#inFlight -= 1;
      // Start queued requests before calling `done`, which may send another request and starve
      // them. This is a loop because a queued request can finish without being sent.
      while (this.#inFlight < FORWARDED_MAX && this.#waiting.size > 0) this.#waiting.take()();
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
      if (this.#inFlight === FORWARDED_MAX) {
        this.#waiting.add([owner, path], attempt);
        return;
      }
      const leaderId = leader();
      const urls = leaderId === memberId ? [] : (membership.get(leaderId)?.peerUrls ?? []);
      // Prefer the URL that responded last. An unreachable one could delay renewals past expiry.
      const isKnown = urls.includes(this.#answering);
      const url = isKnown ? this.#answering : urls[this.#tries % Math.max(urls.length, 1)];
      this.#tries += 1;
      if (url === undefined) {
        clock.startTimer(RETRY_MS.request, attempt);
        return;
      }
      this.#inFlight += 1;
      const fields = [
        ["Content-Type", "application/protobuf"],
        ...this.#options.historyFields(),
      ] as const;
      const request = { url, method: "POST", path, fields, body, pool: this.#pool } as const;
      sendRequest(platform, { ...request, timeoutMs: this.#answerMs }, (answer) => {
        if (answer !== null) this.#answering = url;
        else if (this.#answering === url) this.#answering = "";
        take(answer);
      });
    };
    attempt();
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
