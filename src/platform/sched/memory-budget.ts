// Bounds the memory that load can make a process hold. See docs/guides/tuning.md#memory.

import { BufferPool } from "../../base/buffer-pool.ts";
import type { MetricsRegistry } from "../../base/metrics/registry.ts";
import { ClientTable } from "./client-table.ts";
import type { Party } from "./fair-share.ts";
import { LimitLog } from "./limit-log.ts";

const MIB = 1024 * 1024;
/** What Node, our code and the young generation of the heap take before there is any data. */
const RUNTIME_BYTES = 96 * MIB;
/** The budget's part of the rest. The other part is for the key index and uncollected garbage. */
const BUDGET_FRACTION = 0.5;
/** The smallest budget: enough for a few requests of the default maximum size. */
const TOTAL_BYTES_MIN = 16 * MIB;
/** The largest budget. Longer queues would add latency and no throughput. */
const TOTAL_BYTES_MAX = 1024 * MIB;
/** An account can use this part of its cap even if other accounts have used up the total. */
const GUARANTEED_FRACTION = 1 / 8;
/** Beside the accounts, the buffer pool may keep this part of the budget for a few seconds. */
const POOLED_FRACTION = 1 / 8;
/** The part of the memory limit for one reply. Its chunks can take half as much again. */
const REPLY_FRACTION = 1 / 4;
/** Client connections: more than etcd's tests of scale use. */
const CONNECTIONS_MAX = 40_000;
/** Of the memory limit. An idle connection takes a fifth of this, outside the budget. */
const LIMIT_BYTES_PER_CONNECTION = 64 * 1024;

/**
 * The cap of each account in MiB: `max` with the largest budget, proportionally less with a smaller
 * one, and at least `min`. The caps add up to more than the total, as few are full at once.
 */
const ACCOUNTS = {
  /** Client connections: calls, their requests, and replies that are not sent yet. */
  connections: { max: 224, min: 16 },
  /** HTTP/1.1 connections: request heads, unparsed input and unread output. */
  http: { max: 128, min: 16 },
  /** JSON request bodies, and stream messages that are being converted. */
  gateway: { max: 192, min: 16 },
  /** Requests of the v2 API and of tools: bodies, listings and events that are not sent yet. */
  v2: { max: 256, min: 16 },
  /** Streams without a login while authentication is enabled, such as health watches: 16,384. */
  anonymousStreams: { max: 16, min: 4 },
  /** Calls that wait for a password to be checked or hashed: some 15,000. */
  passwordChecks: { max: 32, min: 8 },
  /** JWTs that wait for their signature to be checked: some 6,000. */
  tokenChecks: { max: 16, min: 8 },
  /** Incomplete HTTP/2 header blocks. */
  headers: { max: 64, min: 2 },
  /** Linearizable reads that wait for a read index. */
  pendingReads: { max: 64, min: 2 },
  /** Calls that wait while a replica opens, and half-sent watch responses kept for them. */
  waitingCalls: { max: 128, min: 4 },
  /** Lease renewals that wait behind another one of their stream: a million. */
  keepAlives: { max: 16, min: 1 },
  /** Large ranges in progress: four million entries to sort or filter. */
  ranges: { max: 256, min: 4 },
  /** Large values that range replies cache while they are sent. */
  rangeValues: { max: 32, min: 2 },
  /** The unread parts of large messages whose revision is being compacted. */
  replyBuffers: { max: 128, min: 4 },
  /** Other large replies: transactions, deleted ranges, lease lists. */
  replies: { max: 256, min: 4 },
  /** Some 700,000 watchers. */
  watchers: { max: 512, min: 8 },
  /** Some 60,000 lock waiters and election observers. */
  locks: { max: 64, min: 2 },
  /** Audit records that are not written yet: some 80,000. */
  audit: { max: 32, min: 4 },
  /** Proposals that are not committed yet. */
  proposals: { max: 128, min: 16 },
  /** Raft entries that are kept in memory for slow followers. */
  raftLog: { max: 32, min: 2 },
  /** The logs and the unanswered requests of the Raft groups of shards. */
  multiRaft: { max: 96, min: 24 },
  /** Answers and events of shards on their way. No call owns them, so none can be evicted. */
  replicaAnswers: { max: 256, min: 4 },
  /** Requests that wait for the synchronous standby, and copies on their way to a standby's log. */
  federation: { max: 16, min: 8 },
  /** Messages queued for other members; see `peerQueueBytesMax`. */
  peerQueues: { max: 64, min: 16 },
  /** WAL records that are not durable yet: a tenth of a second of writing. */
  wal: { max: 16, min: 4 },
  /** Changes to the database that are not committed yet. */
  backendBatch: { max: 64, min: 4 },
  /** Cached database pages. */
  pageCache: { max: 64, min: 4 },
} as const;

/** Below this limit, the runtime and the smallest budget may not fit. */
export const MEMORY_LIMIT_ADVISED_BYTES = 256 * MIB;

/** What all accounts together may hold in a process with this memory limit. */
export function budgetBytesOf(limitBytes: number): number {
  const availableBytes = Math.floor((limitBytes - RUNTIME_BYTES) * BUDGET_FRACTION);
  return Math.min(Math.max(availableBytes, TOTAL_BYTES_MIN), TOTAL_BYTES_MAX);
}

/** What memory is used for. */
export type AccountName = keyof typeof ACCOUNTS;

/** The counter of an account, or of the whole budget. */
export interface Balance {
  /** The name under which the log reports that `capBytes` was reached. */
  readonly name: string;
  readonly capBytes: number;
  usedBytes: number;
  /** The part of `usedBytes` that belongs to single calls, by call id. No value is 0. */
  readonly byCall: Map<number, number>;
}

/** Ends the calls of heavy clients to make space for a call; see `FairShare.reclaim`. */
export interface Reclaimer {
  reclaim(balance: Balance, callId: number, bytes: number, excessBytes: number): boolean;
}

/** The balance of the whole budget. */
interface Total extends Balance {
  reclaimer?: Reclaimer;
  readonly limitLog: LimitLog;
}

function newBalance(name: string, capBytes: number, usedBytes = 0): Balance {
  return { name, capBytes, usedBytes, byCall: new Map() };
}

function addTo(byCall: Map<number, number>, callId: number, bytes: number): void {
  const sum = (byCall.get(callId) ?? 0) + bytes;
  if (sum === 0) byCall.delete(callId);
  else byCall.set(callId, sum);
}

/** One component's handle on an account. All handles of the same name share the account's cap. */
export class MemoryAccount {
  /** See `MemoryBudget.buffers`. */
  readonly buffers: BufferPool;
  #account: Balance;
  #total: Total;
  #heldBytes = 0;
  readonly #byCall = new Map<number, number>();

  /** Use `MemoryBudget.account`. */
  constructor(account: Balance, total: Total, buffers: BufferPool) {
    this.buffers = buffers;
    this.#account = account;
    this.#total = total;
  }

  /** The account's fixed upper bound. */
  get capBytes(): number {
    return this.#account.capBytes;
  }

  /** What the account may hold now: its cap, or less while other accounts use up the total. */
  get limitBytes(): number {
    const { capBytes, usedBytes } = this.#account;
    const leftByOthers = this.#total.capBytes - this.#total.usedBytes + usedBytes;
    return Math.min(capBytes, Math.max(leftByOthers, capBytes * GUARANTEED_FRACTION));
  }

  /** What all handles of the account hold. */
  get usedBytes(): number {
    return this.#account.usedBytes;
  }

  /** What this handle holds. */
  get heldBytes(): number {
    return this.#heldBytes;
  }

  /**
   * Takes `bytes` for a request that holds `ownBytes` already, or returns false. A request that is
   * alone in the account always succeeds, whatever its size.
   */
  tryTake(bytes: number, ownBytes = 0): boolean {
    if (!this.hasSpace(bytes, ownBytes)) return false;
    this.take(bytes);
    return true;
  }

  /** Whether `tryTake` would succeed. */
  hasSpace(bytes: number, ownBytes = 0): boolean {
    const { usedBytes } = this.#account;
    return usedBytes <= ownBytes || usedBytes + bytes <= this.limitBytes;
  }

  /** Counts memory that cannot be refused, even beyond the limit. */
  take(bytes: number): void {
    this.#heldBytes += bytes;
    this.#account.usedBytes += bytes;
    this.#total.usedBytes += bytes;
  }

  release(bytes: number): void {
    this.take(-bytes);
  }

  /**
   * Like `tryTake`, for memory that is released when a call ends. If the account is full, the calls
   * of a much heavier client are ended to make space. Return the memory with `releaseFor`.
   */
  tryTakeFor(callId: number, bytes: number, ownBytes = 0): boolean {
    const { usedBytes, capBytes } = this.#account;
    const excessBytes = usedBytes - this.limitBytes;
    if (usedBytes > ownBytes && excessBytes + bytes > 0) {
      const full = usedBytes + bytes > capBytes ? this.#account : this.#total;
      if (this.#total.reclaimer?.reclaim(full, callId, bytes, excessBytes) !== true) return false;
    }
    this.takeFor(callId, bytes);
    return true;
  }

  /** Like `take`, for memory that is released when a call ends. */
  takeFor(callId: number, bytes: number): void {
    this.take(bytes);
    this.#attribute(callId, bytes);
  }

  releaseFor(callId: number, bytes: number): void {
    this.takeFor(callId, -bytes);
  }

  /** Logs that a client was refused or evicted because this account is full. */
  logFull(party: Party): void {
    this.#total.limitLog.reached(this.#account.name, party);
  }

  /** Sets what this handle holds, for a component that keeps its own count. */
  set(bytes: number): void {
    this.take(bytes - this.#heldBytes);
  }

  /** Returns what this handle holds to the budget. Late calls no longer affect the budget. */
  close(): void {
    const usedBytes = this.#heldBytes;
    this.#account.usedBytes -= usedBytes;
    this.#total.usedBytes -= usedBytes;
    for (const [callId, bytes] of this.#byCall) this.#attribute(callId, -bytes);
    this.#account = newBalance(this.#account.name, this.#account.capBytes, usedBytes);
    const { name, capBytes, limitLog } = this.#total;
    this.#total = { ...newBalance(name, capBytes, usedBytes), limitLog };
  }

  #attribute(callId: number, bytes: number): void {
    addTo(this.#byCall, callId, bytes);
    addTo(this.#account.byCall, callId, bytes);
    addTo(this.#total.byCall, callId, bytes);
  }
}

/** The memory budget of a process, or a scope of it. */
export class MemoryBudget {
  /** The memory limit of the process, from which the budget is derived. */
  readonly limitBytes: number;
  #total: Total;
  #clients: ClientTable;
  #buffers: BufferPool;
  #accounts = new Map<AccountName, Balance>();
  readonly #handles: MemoryAccount[] = [];

  /**
   * `caps` replaces the caps of single accounts, in bytes, for tests. `reservedBytes` of the limit
   * are taken by I/O threads.
   */
  constructor(
    limitBytes = Infinity,
    caps: Partial<Record<AccountName, number>> = {},
    reservedBytes = 0,
  ) {
    this.limitBytes = limitBytes;
    const totalBytes = budgetBytesOf(limitBytes - reservedBytes);
    this.#total = { ...newBalance("memory budget", totalBytes), limitLog: new LimitLog() };
    this.#buffers = new BufferPool(totalBytes * POOLED_FRACTION);
    const connectionsMax = Math.ceil(limitBytes / LIMIT_BYTES_PER_CONNECTION);
    this.#clients = new ClientTable(Math.min(CONNECTIONS_MAX, connectionsMax), this.limitLog);
    for (const name of Object.keys(ACCOUNTS) as AccountName[]) {
      const { min, max } = ACCOUNTS[name];
      const capBytes = Math.max(min, Math.floor((max * totalBytes) / TOTAL_BYTES_MAX)) * MIB;
      this.#accounts.set(name, newBalance(`memory for ${name}`, caps[name] ?? capBytes));
    }
  }

  /** The client connections of the process. The memory limit bounds their number. */
  get clients(): ClientTable {
    return this.#clients;
  }

  /** The log of all limits of the process, also of those that are not about memory. */
  get limitLog(): LimitLog {
    return this.#total.limitLog;
  }

  /** The buffer pool of the process. A buffer that is in use counts in its owner's account. */
  get buffers(): BufferPool {
    return this.#buffers;
  }

  /** Sets what `MemoryAccount.tryTakeFor` asks when an account is full, in all scopes. */
  reclaimWith(reclaimer: Reclaimer): void {
    this.#total.reclaimer = reclaimer;
  }

  /** What all accounts together may hold. */
  get totalBytes(): number {
    return this.#total.capBytes;
  }

  /** What all accounts together hold, in all scopes. */
  get usedBytes(): number {
    return this.#total.usedBytes;
  }

  /** What may be queued for one peer: a slow one must leave space for the other three of five. */
  get peerQueueBytesMax(): number {
    return this.capBytes("peerQueues") / 4;
  }

  /**
   * The largest reply that is built in memory, even if it is alone in its account. Transactions and
   * deletions have such replies, and the database may be many times larger than the memory.
   */
  get replyBytesMax(): number {
    return Math.max(this.limitBytes, MEMORY_LIMIT_ADVISED_BYTES) * REPLY_FRACTION;
  }

  /** The fixed upper bound of an account. */
  capBytes(name: AccountName): number {
    return this.#accounts.get(name)!.capBytes;
  }

  /** Opens a handle that lives as long as this scope: one per component, not per request. */
  account(name: AccountName): MemoryAccount {
    const handle = new MemoryAccount(this.#accounts.get(name)!, this.#total, this.#buffers);
    this.#handles.push(handle);
    return handle;
  }

  /** A view of the same budget that can be closed by itself, as for one replica. */
  scope(): MemoryBudget {
    const child = new MemoryBudget(this.limitBytes);
    child.#total = this.#total;
    child.#accounts = this.#accounts;
    child.#clients = this.#clients;
    child.#buffers = this.#buffers;
    return child;
  }

  /** Returns everything that the handles of this scope hold. */
  close(): void {
    for (const handle of this.#handles.splice(0)) handle.close();
  }

  /** Registers the `skein_memory_*` metrics. */
  registerMetrics(metrics: MetricsRegistry): void {
    const single = (name: string, help: string, bytes: number): void =>
      metrics.gauge({ name, help }).set(bytes);
    const byAccount = (name: string, help: string, field: "capBytes" | "usedBytes"): void =>
      metrics.collected({ name, help, type: "gauge", labels: ["account"] }, (emit) => {
        for (const [account, balance] of this.#accounts) emit(balance[field], [account]);
      });
    single("skein_memory_limit_bytes", "The memory limit of the process.", this.limitBytes);
    single("skein_memory_budget_bytes", "Memory that all accounts share.", this.totalBytes);
    byAccount("skein_memory_cap_bytes", "Memory that an account may hold.", "capBytes");
    byAccount("skein_memory_used_bytes", "Memory that an account holds.", "usedBytes");
  }
}
