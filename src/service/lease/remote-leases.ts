import { Queue } from "../../base/queue.ts";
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
import type { KeeperFailure, LeaseKeeper } from "./lease-keeper.ts";

/** Pause between two attempts, ms (etcd's). */
const RETRY_MS = 50;
const ANSWER_MS = 2000;
/**
 * Questions on their way at a time, each of which has a connection of its own: of ten thousand
 * clients that renew at once others wait a few milliseconds. Clients leave 256 files and sockets.
 */
export const QUESTIONS_MAX = 128;

export interface RemoteLeasesOptions {
  readonly platform: Platform;
  readonly membership: Membership;
  /** 0n while unknown. */
  readonly leader: () => bigint;
  readonly memberId: bigint;
  /**
   * True when this member keeps the time of leases itself, which begins some time after it became
   * the leader.
   */
  readonly isPrimary: () => boolean;
  readonly timeoutMs: number;
}

/** Renews leases, and asks how long they have left, at the leader's peer URLs, until it answers. */
export class RemoteLeases implements LeaseKeeper {
  readonly #options: RemoteLeasesOptions;
  readonly #pool: IdleConnections;
  #tries = 0;
  /** The URL that answered last; empty when it does not any more. */
  #answering = "";
  #inFlight = 0;
  readonly #waiting = new Queue<() => void>();

  constructor(options: RemoteLeasesOptions) {
    this.#options = options;
    this.#pool = new IdleConnections(options.platform.clock);
  }

  /** Closes the connections that wait for a next question. */
  stop(): void {
    this.#pool.clear();
  }

  renew(id: bigint, done: (result: number | KeeperFailure) => void): void {
    const body = encodeLeaseKeepAliveRequestToBytes({ id });
    this.#sendRequest("/leases", body, done, (bytes) => {
      const answer = decodeLeaseKeepAliveResponse(bytes, 0, bytes.length);
      return answer.id === id ? answer.ttl : null;
    });
  }

  secondsLeft(id: bigint, done: (result: number | KeeperFailure) => void): void {
    const leaseTimeToLiveRequest = { id, keys: false };
    const body = encodeLeaseInternalRequestToBytes({ leaseTimeToLiveRequest });
    this.#sendRequest("/leases/internal", body, done, (bytes) => {
      const { leaseTimeToLiveResponse } = decodeLeaseInternalResponse(bytes, 0, bytes.length);
      return leaseTimeToLiveResponse?.id === id ? leaseTimeToLiveResponse.ttl : null;
    });
  }

  #sendRequest(
    path: string,
    body: Uint8Array,
    done: (result: number | KeeperFailure) => void,
    read: (bytes: Uint8Array) => number | null,
  ): void {
    const { platform, membership, leader, memberId, isPrimary, timeoutMs } = this.#options;
    const { clock } = platform;
    const endMs = clock.monotonicMs() + timeoutMs;
    const take = (answer: PeerResponse | null): void => {
      this.#inFlight -= 1;
      // Before the answer is told: who hears it may ask at once for the next of a thousand leases.
      // Some need no answer any more.
      while (this.#inFlight < QUESTIONS_MAX && this.#waiting.size > 0) this.#waiting.shift()!();
      const result = answer?.status === 200 ? numberIn(answer.body, read) : null;
      if (result !== null) done(result);
      else if (answer?.status === 404) done("not found");
      else clock.startTimer(RETRY_MS, attempt);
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
      if (this.#inFlight === QUESTIONS_MAX) {
        this.#waiting.push(attempt);
        return;
      }
      const asked = leader();
      const urls = asked === memberId ? [] : (membership.get(asked)?.peerUrls ?? []);
      // One that leads nowhere would hold up every other question, until leases end.
      const isKnown = urls.includes(this.#answering);
      const url = isKnown ? this.#answering : urls[this.#tries % Math.max(urls.length, 1)];
      this.#tries += 1;
      if (url === undefined) {
        clock.startTimer(RETRY_MS, attempt);
        return;
      }
      this.#inFlight += 1;
      const fields = [["Content-Type", "application/protobuf"]] as const;
      const question = { url, method: "POST", path, fields, body, timeoutMs: ANSWER_MS } as const;
      sendRequest(platform, { ...question, pool: this.#pool }, (answer) => {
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
