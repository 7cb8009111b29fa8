// Appends the entries of one instance to the log.
//
// Invariant: batch N is written only if the instance's key has version N - 1. So a batch can be
// sent again safely, batches keep their order, and an instance without its lease cannot write.
// With a new lease the versions start again, and N counts from there.

import { Queue } from "../../../base/queue.ts";
import { compare, EtcdError, ops, type TxnParts } from "../../../client/index.ts";
import { RETRY_MS } from "../../../platform/sched/retry.ts";
import { FollowError, HistoryError, isWriteStop, RESTORED } from "../../common/follow/failure.ts";
import { BACKGROUND_CALL_MS } from "../../common/follow/link.ts";
import { Code } from "../protocol/codes.ts";
import type { Answer } from "../protocol/replies.ts";
import { type Command, RULES_VERSION } from "../state/machine.ts";
import { BatchEncoder, batchName, type EncodedRequest, Key } from "./formats.ts";
import type { ZkLease } from "./lease.ts";
import { checkWritable, isTooLarge } from "./limits.ts";
import type { StoreLink } from "./link.ts";
import type { StoredBatch, ZkLog } from "./log.ts";

/** A batch may be lost with a leader. It is sent again after this time, which then doubles. */
const FIRST_ATTEMPT_MS = 1000;
/** A batch that takes longer is reported as a problem. An election takes less. */
const HUNG_MS = 3000;
/** The errors of the cluster that a retry does not cure, with the code that clients get. */
const REFUSALS: Partial<Record<EtcdError["code"], number>> = {
  NoSpace: Code.quotaExceeded,
  PrefixQuotaExceeded: Code.quotaExceeded,
  PermissionDenied: Code.systemError,
};

/** An entry on its way through the log. */
export interface Proposal {
  /** The proposer may set it to null, which withdraws an entry that has not been sent yet. */
  entry: Command | EncodedRequest | null;
  /** Is called right after the entry was applied, or when it is certain that it never will be. */
  done(answer: Answer): void;
}

/** What an appender needs of its instance. */
export interface Writer {
  readonly id: string;
  readonly lease: ZkLease;
  /** Resolves when all batches that are in the log now are applied. */
  catchUp(): Promise<void>;
}

interface Flight {
  readonly name: string;
  readonly value: Buffer;
  readonly proposals: readonly Proposal[];
  readonly startMs: number;
  /** When the cluster has said that it has the batch; Infinity until then. */
  storedMs: number;
}

/** Has one batch in flight. The proposals that arrive meanwhile form the next one. */
export class ZkAppender {
  /** Why the cluster has refused the last write; null if it has not. */
  refusal: EtcdError | null = null;
  readonly #link: StoreLink;
  readonly #log: ZkLog;
  readonly #instance: string;
  readonly #writer: Writer;
  /** No queue is empty. They take turns, so that a busy host does not delay the others. */
  readonly #byHost = new Map<string, Queue<Proposal>>();
  #flight: Flight | null = null;
  #number = 1;
  /** The number of the first batch with the current lease. */
  #firstNumber = 1;

  constructor(link: StoreLink, log: ZkLog, writer: Writer) {
    this.#link = link;
    this.#log = log;
    this.#instance = writer.id;
    this.#writer = writer;
  }

  /** True if the batch in flight is overdue. */
  get isHung(): boolean {
    return this.#flight !== null && this.#link.clock.monotonicMs() - this.#flight.startMs > HUNG_MS;
  }

  /** Queues an entry. The entries of one client host enter the log in the order of these calls. */
  propose(proposal: Proposal, host = ""): void {
    const queue = this.#byHost.get(host) ?? new Queue<Proposal>();
    queue.push(proposal);
    if (queue.size > 1) return;
    this.#byHost.set(host, queue);
    this.#link.wake();
  }

  /** Returns the proposals of a batch that is about to be applied; none if it is another's. */
  take({ name, value }: StoredBatch): readonly Proposal[] {
    if (!name.startsWith(`${this.#instance}/`)) return [];
    const flight = this.#flight;
    if (flight?.name !== name || !flight.value.equals(value)) {
      throw new FollowError(`the log has a batch ${name} that this instance is not writing`);
    }
    this.#flight = null;
    return flight.proposals;
  }

  /**
   * Call it when all batches are applied that the log had at `confirmedMs`.
   * @throws HistoryError if the cluster has lost a batch that it had stored, as in a fail-over.
   */
  checkApplied(confirmedMs: number): void {
    if (this.#flight !== null && this.#flight.storedMs < confirmedMs)
      throw new HistoryError(RESTORED);
  }

  /** Writes batches until the link ends. @throws Error if the instance can write no more. */
  async run(): Promise<never> {
    // An instance without a key never waits, because it may be the one that has to trim the log.
    const hasSpace = (): boolean =>
      this.#log.fullness < 1 || this.#number === 1 || this.#writer.lease.isLost;
    for (;;) {
      await this.#link.until(() => this.#flight === null && this.#byHost.size > 0 && hasSpace());
      await this.#link.nextIteration();
      const flight = this.#nextFlight();
      if (flight.proposals.length === 0) continue;
      this.#flight = flight;
      this.refusal = await this.#send(flight);
      if (this.refusal === null) {
        flight.storedMs = this.#link.clock.monotonicMs();
        this.#number++;
        continue;
      }
      if (this.#number === 1) throw this.refusal;
      this.#flight = null;
      const code = REFUSALS[this.refusal.code] ?? Code.systemError;
      for (const proposal of flight.proposals) proposal.done(code);
    }
  }

  /** Updates `refusal` without a change to the cluster. */
  async probe(): Promise<void> {
    try {
      await checkWritable(this.#link);
      this.refusal = null;
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      // An outage is reported by the confirmations, which also notice its end at once.
      if (error.code in REFUSALS || isWriteStop(error)) this.refusal = error;
    }
  }

  #nextFlight(): Flight {
    const { clock } = this.#link;
    const encoder = new BatchEncoder(this.#log.machine.settings.rules, clock.wallMs());
    const proposals: Proposal[] = [];
    // The loop also visits each queue that it moves to the end of the map.
    for (const [host, queue] of this.#byHost) {
      const { entry } = queue.peek()!;
      if (entry !== null && !encoder.add(entry)) break;
      const proposal = queue.shift()!;
      if (entry !== null) proposals.push(proposal);
      this.#byHost.delete(host);
      if (queue.size > 0) this.#byHost.set(host, queue);
    }
    const name = batchName(this.#instance, this.#number);
    return {
      name,
      value: encoder.finish(),
      proposals,
      startMs: clock.monotonicMs(),
      storedMs: Infinity,
    };
  }

  /** Returns null once the batch is in the log, or an error if it can never get there. */
  async #send(flight: Flight): Promise<EtcdError | null> {
    const link = this.#link;
    const { kv } = link.store;
    const key = Key.instances + this.#instance;
    const { term } = this.#writer.lease;
    const record = JSON.stringify({ batch: this.#number, rules: RULES_VERSION, term });
    let isInDoubt = false;
    for (let attempt = 0; this.#flight === flight; attempt++) {
      const txn = this.#txnOf(flight, key, record);
      const limits = link.limits(Math.min(FIRST_ATTEMPT_MS * 2 ** attempt, BACKGROUND_CALL_MS));
      try {
        const result = await kv.runTxn(txn, limits).catch((error: EtcdError) => {
          if (error.code in REFUSALS || isTooLarge(error)) return (this.refusal = error);
          if (error.code === "LeaseNotFound") return null;
          isInDoubt ||= error.mayHaveApplied;
          throw error;
        });
        const isRefused = result instanceof EtcdError;
        if (!isRefused && result?.succeeded) break;
        // An earlier attempt may have succeeded, and etcd applies the write that exceeds its quota.
        const stored = (await kv.range(key, limits)).kvs.at(0);
        if (stored?.text() === record) break;
        if (result === null || (stored === undefined && this.#number > this.#firstNumber)) {
          await this.#replaceLease(flight);
          continue;
        }
        if (!isRefused) throw new FollowError("the instance's key or the log was replaced");
        if (!isInDoubt) return result;
      } catch (error) {
        if (!(error instanceof EtcdError)) throw error;
      }
      await link.sleep(RETRY_MS.unavailable);
    }
    return null;
  }

  /** Once the old lease is gone, the log shows for certain whether it has `flight`. */
  async #replaceLease(flight: Flight): Promise<void> {
    const { lease } = this.#writer;
    await lease.revoke();
    await this.#writer.catchUp();
    await lease.grant();
    this.#firstNumber = this.#flight === flight ? this.#number : this.#number + 1;
  }

  #txnOf({ name, value }: Flight, key: string, record: string): TxnParts {
    return {
      compare: [
        compare.version(key, "=", this.#number - this.#firstNumber),
        // A restored cluster may have the instance's key, but not all batches that it has applied.
        compare.version(Key.head, ">", this.#log.position.batches - 1),
      ],
      success: [
        ops.put(key, record, { lease: this.#writer.lease.id }),
        ops.put(Key.head, name),
        ops.put(Key.log + name, value),
      ],
    };
  }
}
