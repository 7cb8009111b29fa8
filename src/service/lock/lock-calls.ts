import type { WatchHub } from "../../state/mvcc/watch/hub.ts";
import type { Clock } from "../../platform/clock.ts";
import type { JobRunner } from "../jobs.ts";
import { ReplyMemory } from "../reply-memory.ts";
import type { Token } from "../../rpc/rpc.ts";
import { Claims, type ClaimsOptions } from "./waiters.ts";
import { ElectionService } from "./election-service.ts";
import { Lines } from "./wait-queues.ts";
import { LockService } from "./lock-service.ts";
import { OwnClient, type OwnClientOptions } from "./in-process-client.ts";
import { ClaimedKeys } from "./waiter-keys.ts";

/** Memory of all callers that wait or observe: some 60,000 of them. etcd has no limit. */
export const LOCK_BYTES_MAX = 64 * 1024 * 1024;

/** Options of `LockCalls`. */
export interface LockCallsOptions
  extends Omit<ClaimsOptions, "client" | "lines" | "keys" | "memory">, OwnClientOptions {
  readonly clock: Clock;
  readonly hub: WatchHub;
  readonly jobs: JobRunner;
}

/** The services Lock and Election. They use keys, leases and watches as a client would. */
export class LockCalls {
  readonly locks: LockService;
  readonly elections: ElectionService;
  readonly claims: Claims;
  readonly lines: Lines;
  readonly keys: ClaimedKeys;
  readonly memory = new ReplyMemory(LOCK_BYTES_MAX);

  constructor(options: LockCallsOptions) {
    const client = new OwnClient(options);
    this.lines = new Lines(options);
    this.keys = new ClaimedKeys({ ...options, client, lines: this.lines });
    const { lines, keys, memory } = this;
    const parts = { ...options, client, lines, keys, memory };
    this.claims = new Claims(parts);
    const shared = { ...parts, claims: this.claims };
    this.locks = new LockService(shared);
    this.elections = new ElectionService(shared);
  }

  /** Once a tick. */
  tick(): void {
    this.keys.tick();
  }

  /** The reader has taken what was sent. */
  writable(token: Token): void {
    this.elections.writable(token);
  }

  /** The call is dead. */
  cancel(token: Token): void {
    this.claims.cancel(token);
    this.elections.cancel(token);
  }

  /** There has been no leader for long; as `StreamCalls.leaderLost`. */
  leaderLost(): void {
    this.elections.leaderLost();
  }

  /** Answers all who wait: the member stops. */
  stop(): void {
    this.keys.stop();
    this.claims.stop();
    this.elections.stop();
    this.lines.stop();
  }
}
