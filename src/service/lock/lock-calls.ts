import type { WatchHub } from "../../state/mvcc/watch/hub.ts";
import type { Clock } from "../../platform/clock.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import type { Scheduler } from "../../platform/sched/scheduler.ts";
import type { InProcessFrontEnd } from "../../rpc/in-process.ts";
import { Claims, type WaitersOptions } from "./waiters.ts";
import { ElectionService } from "./election-service.ts";
import { Lines } from "./wait-queues.ts";
import { LockService } from "./lock-service.ts";
import { InProcessClient } from "./in-process-client.ts";
import { WaiterKeys } from "./waiter-keys.ts";

export interface LockCallsOptions extends Omit<WaitersOptions, "client" | "lines" | "keys"> {
  readonly inProcess: InProcessFrontEnd;
  readonly clock: Clock;
  readonly hub: WatchHub;
  readonly scheduler: Scheduler;
}

/** The services Lock and Election. They use keys, leases and watches as a client would. */
export class LockCalls {
  readonly locks: LockService;
  readonly elections: ElectionService;
  readonly claims: Claims;
  readonly lines: Lines;
  readonly keys: WaiterKeys;
  readonly memory: MemoryAccount;

  constructor(options: LockCallsOptions) {
    this.memory = options.memory;
    const client = new InProcessClient(options.inProcess);
    this.lines = new Lines(options);
    this.keys = new WaiterKeys({ ...options, client, lines: this.lines });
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

  /** Answers all who wait: the member stops. */
  stop(): void {
    this.keys.stop();
    this.claims.stop();
    this.elections.stop();
    this.lines.stop();
  }
}
