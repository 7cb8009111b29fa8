import type { ReplyBuffers } from "../reply-buffers.ts";
import type { WatcherHub } from "../../state/mvcc/watch/hub.ts";
import type { Clock } from "../../platform/clock.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import type { Scheduler } from "../../platform/sched/scheduler.ts";
import type { InProcessFrontEnd } from "../../rpc/in-process.ts";
import { Waiters, type WaitersOptions } from "./waiters.ts";
import { ElectionService } from "./election-service.ts";
import { WaitQueues } from "./wait-queues.ts";
import { LockService } from "./lock-service.ts";
import { InProcessClient } from "./in-process-client.ts";
import { WaiterKeys } from "./waiter-keys.ts";

export interface LockCallsOptions extends Omit<WaitersOptions, "client" | "queues" | "keys"> {
  readonly inProcess: InProcessFrontEnd;
  readonly clock: Clock;
  readonly buffers: ReplyBuffers;
  readonly hub: WatcherHub;
  readonly scheduler: Scheduler;
}

/** The services Lock and Election. They use keys, leases and watches as a client would. */
export class LockCalls {
  readonly locks: LockService;
  readonly elections: ElectionService;
  readonly waiters: Waiters;
  readonly queues: WaitQueues;
  readonly keys: WaiterKeys;
  readonly memory: MemoryAccount;

  constructor(options: LockCallsOptions) {
    const { store, lockStore, header, consensus, reads, sink, access, memory, scheduler } = options;
    this.memory = memory;
    const client = new InProcessClient(options.inProcess);
    const queues = (this.queues = new WaitQueues(options));
    const keys = (this.keys = new WaiterKeys({
      lockStore,
      consensus,
      scheduler,
      client,
      queues,
      hasEtcdPeer: options.hasEtcdPeer,
    }));
    const waiters = (this.waiters = new Waiters({
      store,
      lockStore,
      header,
      consensus,
      reads,
      sink,
      access,
      memory,
      client,
      queues,
      keys,
      alarms: options.alarms,
      maxRequestBytes: options.maxRequestBytes,
      hasEtcdPeer: options.hasEtcdPeer,
    }));
    this.locks = new LockService({ client, header, store, sink, waiters });
    this.elections = new ElectionService({
      store,
      lockStore,
      header,
      consensus,
      reads,
      sink,
      access,
      memory,
      client,
      queues,
      waiters,
      clock: options.clock,
      buffers: options.buffers,
      hub: options.hub,
    });
  }

  /** Call once per tick. */
  tick(): void {
    this.keys.tick();
  }

  /** Begins a graceful shutdown: ends all waiting calls, and starts to delete their keys. */
  endCalls(): void {
    this.waiters.cancelAll();
    this.elections.stop();
  }

  /** True if no call waits, and no key of an ended call is still to be put or deleted. */
  get isIdle(): boolean {
    // An ended call keeps its memory while its put is in flight.
    return this.memory.heldBytes === 0 && this.keys.size === 0;
  }

  /** Ends all waiting calls, and deletes no more keys. */
  stop(): void {
    this.keys.stop();
    this.waiters.stop();
    this.elections.stop();
    this.queues.stop();
  }
}
